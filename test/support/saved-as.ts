// The encodings in which programs on Windows save a text.

const marked = (text: string): string => `\uFEFF${text.replaceAll("\n", "\r\n")}`;

export const SAVED_AS: readonly (readonly [name: string, encode: (text: string) => Buffer])[] = [
  ["UTF-8 with a byte-order mark", (text) => Buffer.from(marked(text))],
  ["UTF-16LE", (text) => Buffer.from(marked(text), "utf16le")],
  ["UTF-16BE", (text) => Buffer.from(marked(text), "utf16le").swap16()],
];
