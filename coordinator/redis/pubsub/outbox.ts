// The messages that a transaction or a script publishes. They wait here until it has committed.
import { RedisError } from "../resp.ts";

/** Both are binary strings. */
export interface Message {
  readonly channel: string;
  readonly payload: string;
}

const MESSAGES_MAX = 10_000;
const BYTES_MAX = 8 * 1024 * 1024;

export class Outbox {
  readonly #messages: Message[] = [];
  #bytes = 0;

  get messages(): readonly Message[] {
    return this.#messages;
  }

  /** @throws RedisError if the outbox is full */
  add(message: Message): void {
    const bytes = this.#bytes + message.channel.length + message.payload.length;
    if (this.#messages.length >= MESSAGES_MAX || bytes > BYTES_MAX)
      throw new RedisError(
        `TOO_LARGE a transaction or script can publish ${MESSAGES_MAX} messages and ${BYTES_MAX} bytes`,
      );
    this.#messages.push(message);
    this.#bytes = bytes;
  }
}
