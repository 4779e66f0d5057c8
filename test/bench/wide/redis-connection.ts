// A plain connection to Redis or to our Redis port. A client library would be slower than Redis,
// and `redis-benchmark` does not look at the replies.
import { connect, type Socket } from "node:net";
import { load } from "../../clients/packages.ts";

/** In ASCII. */
export type Command = readonly string[];

/** What we use of redis-parser. */
type Parser = new (handlers: Record<"returnReply" | "returnError", (reply: unknown) => void>) => {
  execute(chunk: Buffer): void;
};

/** Has one pipeline in flight. */
export class RedisConnection {
  readonly #socket: Socket;
  #onReply: (reply: unknown) => void = () => {};
  #onClose: (error: Error) => void = () => {};

  constructor(port: number) {
    const onReply = (reply: unknown): void => this.#onReply(reply);
    const parser = new (load<Parser>("redis-parser"))({ returnReply: onReply, returnError: onReply });
    this.#socket = connect({ host: "127.0.0.1", port, noDelay: true });
    this.#socket.on("data", (chunk: Buffer) => parser.execute(chunk));
    this.#socket.on("error", () => {}); // "close" follows
    this.#socket.on("close", () => this.#onClose(new Error("connection closed")));
  }

  /** @returns the replies. That of a failed command is an Error. */
  pipeline(commands: readonly Command[]): Promise<unknown[]> {
    let text = "";
    for (const words of commands) {
      text += `*${words.length}\r\n`;
      for (const word of words) text += `$${word.length}\r\n${word}\r\n`;
    }
    const replies: unknown[] = [];
    return new Promise((resolve, reject) => {
      this.#onClose = reject;
      this.#onReply = (reply) => {
        if (replies.push(reply) === commands.length) resolve(replies);
      };
      this.#socket.write(text, "latin1", (error) => error && reject(error));
    });
  }

  async send(command: Command): Promise<unknown> {
    const [reply] = await this.pipeline([command]);
    if (reply instanceof Error) throw reply;
    return reply;
  }

  close(): void {
    this.#socket.destroy();
  }
}
