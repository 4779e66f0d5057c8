// The output of one Redis connection: replies in the order of their requests, and pushes.
//
// A request reserves its place when it starts. The queue has a window, which starts small and grows
// with each small reply, because a pipeline of GETs might ask for hundreds of large values.
import type { Socket } from "node:net";
import { type Frame, frameBytes, type SharedBuffer } from "./pubsub/frames.ts";

/** The window of requests in flight per client: initially, at most, and after a large reply. */
const WINDOW_INITIAL = 64;
const WINDOW_MAX = 256;
const WINDOW_AFTER_LARGE = 8;
export const LARGE_REPLY_BYTES = 64 * 1024;

interface PendingReply {
  /** The encoded reply, or undefined while the request runs. */
  text: string | undefined;
  /** Set for a message or another push. `text` is then that of the frame. */
  readonly frame?: Frame;
}

export class ReplyQueue {
  readonly #socket: Socket;
  readonly #replies: PendingReply[] = [];
  #overtaken: PendingReply | undefined;
  /** The size of the finished replies in `#replies`, without messages. */
  #repliedBytes = 0;
  /** The size of the messages in `#replies`. */
  #pushedBytes = 0;
  /** The part of the unsent output that is charged to other receivers of the same buffers. */
  #sharedBytes = 0;
  #window = WINDOW_INITIAL;

  constructor(socket: Socket) {
    this.#socket = socket;
  }

  get isEmpty(): boolean {
    return this.#replies.length === 0;
  }

  get isFull(): boolean {
    return this.#replies.length >= this.#window;
  }

  get unsentBytes(): number {
    return this.#repliedBytes + this.#pushedBytes + this.#socket.writableLength;
  }

  /** What counts against the port's memory budget. */
  get heldBytes(): number {
    return this.unsentBytes - Math.min(this.#sharedBytes, this.#socket.writableLength);
  }

  /** @param isOvertaken Whether pushes go ahead of this reply while its request runs. */
  reserve(isOvertaken = false): PendingReply {
    const pending: PendingReply = { text: undefined };
    this.#replies.push(pending);
    if (isOvertaken) this.#overtaken = pending;
    return pending;
  }

  fill(pending: PendingReply, text: string): void {
    pending.text = text;
    this.#repliedBytes += text.length;
  }

  /** @returns how many bytes a subscriber now has to read */
  push(frame: Frame): number {
    const push = { text: frame.text, frame };
    const last = this.#replies.at(-1);
    if (last === this.#overtaken && last !== undefined && last.text === undefined) this.#replies.splice(-1, 0, push);
    else this.#replies.push(push);
    this.#pushedBytes += frameBytes(frame);
    return this.#pushedBytes + this.#socket.writableLength;
  }

  clear(): void {
    this.#replies.length = 0;
  }

  /** Writes everything before the first request that still runs. */
  flush(): void {
    const unfinished = this.#replies.findIndex(({ text }) => text === undefined);
    const replies = this.#replies.splice(0, unfinished < 0 ? this.#replies.length : unfinished);
    this.#write(replies);
    const hasLarge = replies.some(({ text = "" }) => text.length >= LARGE_REPLY_BYTES);
    this.#window = hasLarge ? WINDOW_AFTER_LARGE : Math.min(this.#window + replies.length, WINDOW_MAX);
  }

  #write(replies: readonly PendingReply[]): void {
    let output = "";
    for (const { text = "", frame } of replies) {
      output += text;
      if (frame === undefined) {
        this.#repliedBytes -= text.length;
        continue;
      }
      this.#pushedBytes -= frameBytes(frame);
      if (frame.shared === undefined) continue;
      this.#socket.write(output, "latin1");
      output = "";
      this.#writeShared(frame.shared);
    }
    if (output !== "") this.#socket.write(output, "latin1");
  }

  /** The port's memory budget counts a shared buffer once, not once for each receiver. */
  #writeShared({ buffer, receivers }: SharedBuffer): void {
    const othersBytes = buffer.length - Math.ceil(buffer.length / receivers);
    this.#sharedBytes += othersBytes;
    this.#socket.write(buffer, () => (this.#sharedBytes -= othersBytes));
  }
}
