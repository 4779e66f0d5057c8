// Files in the encodings that users have. The bytes are spelt out, so that the library that decodes
// them is not its own oracle.

export interface Sample {
  /** For --encoding. */
  readonly label: string;
  /** Has no comma, quote or line end. */
  readonly word: string;
  /** Encodes ASCII, with the word in it any number of times. */
  readonly encode: (text: string) => Buffer;
  /** Bytes that are no text in this encoding. None if each byte has a meaning. */
  readonly invalid?: Buffer;
}

const hex = (digits: string): Buffer => Buffer.from(digits, "hex");

function legacy(label: string, word: string, digits: string, invalid?: string): Sample {
  const encode = (text: string): Buffer => Buffer.from(text.replaceAll(word, hex(digits).toString("latin1")), "latin1");
  return { label, word, encode, ...(invalid !== undefined && { invalid: hex(invalid) }) };
}

/** In UTF-16, the first two have the bytes of a line feed and of a carriage return. */
const UNICODE = "上不é😀";

export const UTF_8: Sample = { label: "utf-8", word: UNICODE, encode: (text) => Buffer.from(text), invalid: hex("e9") };
export const UTF_16: readonly Sample[] = [
  { label: "utf-16le", word: UNICODE, encode: (text) => Buffer.from(text, "utf16le"), invalid: hex("00d8") },
  { label: "utf-16be", word: UNICODE, encode: (text) => Buffer.from(text, "utf16le").swap16(), invalid: hex("dc00") },
];
export const CYRILLIC = legacy("windows-1251", "Привет", "cff0e8e2e5f2");
export const WESTERN = legacy("windows-1252", "é€", "e980");
/** The second byte of the first character is that of a backslash. */
export const JAPANESE = legacy("shift_jis", "表示", "955c8ea6", "81");
/** Its decoder has a state that outlasts a character. Two escapes in a row would be invalid. */
const ESCAPED = legacy("iso-2022-jp", "表示.", "1b2442493d3c281b28422e", "80");

export const SAMPLES: readonly Sample[] = [UTF_8, ...UTF_16, CYRILLIC, WESTERN, JAPANESE, ESCAPED];
