// Turns the bytes of a user's file or request body into text, as the Encoding Standard says: a
// byte-order mark decides the encoding, and is no part of the text. Without one, the bytes are
// UTF-8, unless the user has named another encoding. Bytes that do not fit are an error.
//
// A stored value keeps its bytes, so it does not come here (model/value.ts).
//
// The library takes tens of milliseconds to load, so the shell imports this file lazily. The
// client must not import it, because its package has no dependencies.

import { getBOMEncoding, labelToName, TextDecoder } from "@exodus/bytes/encoding.js";

export type Decoder = InstanceType<typeof TextDecoder>;

/** @param start At least three bytes, if there are that many. */
export function decoderFor(start: Uint8Array, encoding = "utf-8"): Decoder {
  return new TextDecoder(getBOMEncoding(start) ?? encoding, { fatal: true });
}

/** Undefined if the bytes do not fit. */
export function decode(bytes: Uint8Array): string | undefined {
  try {
    return decoderFor(bytes).decode(bytes);
  } catch {
    return undefined;
  }
}

export function hasMark(start: Uint8Array): boolean {
  return getBOMEncoding(start) !== null;
}

/** Such as `Shift_JIS` for `sjis`. Undefined if there is no decoder for this label. */
export function encodingName(label: string): string | undefined {
  const name = labelToName(label);
  // The standard has this name for encodings that it refuses to read, such as ISO-2022-KR.
  return name === null || name === "replacement" ? undefined : name;
}
