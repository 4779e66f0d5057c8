// Encodes what subscribers receive: an array in RESP2, a push in RESP3.
//
// The channel and payload of a message are encoded once for all subscribers of a port, whatever
// pattern they have. If large, they become a buffer that the sockets share, so 1,000 subscribers do
// not need 1,000 copies.
import { encode, type ProtocolVersion, type Reply } from "../resp.ts";

/** Smaller frames are cheaper to copy into one write. */
const SHARED_BYTES_MIN = 16 * 1024;

export interface SharedBuffer {
  readonly buffer: Buffer;
  /** How many frames end with it. */
  receivers: number;
}

export interface Frame {
  /** A binary string. */
  readonly text: string;
  /** Follows the text. */
  readonly shared?: SharedBuffer;
}

export function frameOf(items: readonly Reply[], version: ProtocolVersion): Frame {
  return { text: headerOf(items.length, version) + items.map((item) => encode(item, version)).join("") };
}

export function frameBytes({ text, shared }: Frame): number {
  return text.length + (shared?.buffer.length ?? 0);
}

function headerOf(items: number, version: ProtocolVersion): string {
  return `${version === 3 ? ">" : "*"}${items}\r\n`;
}

const MESSAGE = { 2: headerOf(3, 2) + encode("message", 2), 3: headerOf(3, 3) + encode("message", 3) } as const;

/** The frames of the latest message. All its receivers ask for them before the next one arrives. */
export class MessageFrames {
  #channel = "";
  #payload = "";
  /** Both of them, encoded. That is the same in all versions. */
  #body: string | SharedBuffer | undefined;

  /** @param pattern The pattern that matched, or undefined for a subscriber of the channel. */
  get(channel: string, payload: string, pattern: string | undefined, version: ProtocolVersion): Frame {
    if (channel !== this.#channel || payload !== this.#payload) this.#body = undefined;
    // Also if they are equal, because comparing a string with itself takes no time.
    this.#channel = channel;
    this.#payload = payload;
    const body = (this.#body ??= bodyOf(channel, payload));
    const head =
      pattern === undefined
        ? MESSAGE[version]
        : headerOf(4, version) + encode("pmessage", version) + encode(pattern, version);
    if (typeof body === "string") return { text: head + body };
    body.receivers++;
    return { text: head, shared: body };
  }
}

function bodyOf(channel: string, payload: string): string | SharedBuffer {
  const text = [encode(channel, 2), encode(payload, 2)].join(""); // flat, unlike the result of `+`
  return text.length < SHARED_BYTES_MIN ? text : { buffer: Buffer.from(text, "latin1"), receivers: 0 };
}
