// Encodes what subscribers receive: an array in RESP2, a push in RESP3.
//
// A message is encoded once for all subscribers of a port. A large one becomes a buffer that their
// sockets share, so 1,000 subscribers do not need 1,000 copies.
import { encode, type ProtocolVersion, type Reply } from "../resp.ts";

/** Smaller frames are cheaper to copy into one write. */
const SHARED_BYTES_MIN = 16 * 1024;

export interface Frame {
  /** A binary string, or a shared buffer. */
  readonly data: string | Buffer;
  /** How many connections send it. */
  receivers: number;
}

export function frameOf(items: readonly Reply[], version: ProtocolVersion): Frame {
  const text = `${version === 3 ? ">" : "*"}${items.length}\r\n${items.map((item) => encode(item, version)).join("")}`;
  return { data: text.length < SHARED_BYTES_MIN ? text : Buffer.from(text, "latin1"), receivers: 1 };
}

/** The frames of the latest message. All its receivers ask for them before the next one arrives. */
export class MessageFrames {
  #channel = "";
  #payload = "";
  readonly #byPattern = { 2: new Map<string | undefined, Frame>(), 3: new Map<string | undefined, Frame>() };

  /** @param pattern The pattern that matched, or undefined for a subscriber of the channel. */
  get(channel: string, payload: string, pattern: string | undefined, version: ProtocolVersion): Frame {
    if (channel !== this.#channel || payload !== this.#payload) this.#clear();
    // Also if they are equal, because comparing a string with itself takes no time.
    this.#channel = channel;
    this.#payload = payload;
    const known = this.#byPattern[version].get(pattern);
    if (known !== undefined) {
      known.receivers++;
      return known;
    }
    const items = pattern === undefined ? ["message", channel, payload] : ["pmessage", pattern, channel, payload];
    const frame = frameOf(items, version);
    this.#byPattern[version].set(pattern, frame);
    return frame;
  }

  #clear(): void {
    this.#byPattern[2].clear();
    this.#byPattern[3].clear();
  }
}
