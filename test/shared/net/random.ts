// Random input for the fuzz tests of shared/net.

const INTERESTING = Buffer.from('{}[]":,\\u\\ud80null0\n\r \t"\xff\xc3\xed\xa0', "latin1");

/** Up to `bytesMax` bytes. Half of them are bytes that often occur in JSON. */
export function randomBytes(random: () => number, bytesMax: number): Buffer {
  const bytes = Buffer.alloc(Math.floor(random() * (bytesMax + 1)));
  for (let index = 0; index < bytes.length; index++) {
    const interesting = INTERESTING[Math.floor(random() * INTERESTING.length)] ?? 0;
    bytes[index] = random() < 0.5 ? interesting : Math.floor(random() * 256);
  }
  return bytes;
}
