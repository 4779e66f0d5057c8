// Decodes a file that has a token, a password, a certificate or a key, as people save it: Notepad
// can add a byte-order mark, and `>` in Windows PowerShell writes UTF-16.

const BOMS: readonly (readonly [encoding: string, bom: readonly number[]])[] = [
  ["utf-8", [0xef, 0xbb, 0xbf]],
  ["utf-16le", [0xff, 0xfe]],
  ["utf-16be", [0xfe, 0xff]],
];

/**
 * Returns the contents as UTF-8 without a byte-order mark. A file without one stays as it is,
 * because a password of Redis can have any bytes.
 */
export function secretBytes(file: Uint8Array): Uint8Array {
  const [encoding] = BOMS.find(([, bom]) => bom.every((byte, index) => file[index] === byte)) ?? [];
  return encoding === undefined ? file : new TextEncoder().encode(new TextDecoder(encoding).decode(file));
}

export function secretText(file: Uint8Array): string {
  return new TextDecoder().decode(secretBytes(file));
}
