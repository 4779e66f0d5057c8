// A Redis client that keeps the type of each reply, and notes the commands that it sends.
import { once } from "node:events";
import net from "node:net";
import { use } from "../answers.ts";

export class RedisConnection {
  readonly #socket: net.Socket;
  readonly #chunks: AsyncIterator<Buffer>;
  #bytes = Buffer.alloc(0);

  private constructor(socket: net.Socket) {
    this.#socket = socket;
    this.#chunks = socket[Symbol.asyncIterator]() as AsyncIterator<Buffer>;
  }

  static async open(port: number): Promise<RedisConnection> {
    const socket = net.connect(port, "127.0.0.1");
    await once(socket, "connect");
    return new RedisConnection(socket);
  }

  /** @param line Words, which may be in single quotes. */
  async call(line: string): Promise<unknown> {
    const words = [...line.matchAll(/'([^']*)'|\S+/g)].map(([word, quoted]) => quoted ?? word);
    use(`Redis ${words[0]}`, `Redis ${words[0]} ${words[1]}`);
    this.#socket.write(
      `*${words.length}\r\n${words.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`).join("")}`,
    );
    return await this.reply();
  }

  /** A bulk string, an integer or an array is itself. Of an error, only the code is kept. */
  async reply(): Promise<unknown> {
    while (!this.#bytes.includes("\r\n")) await this.#receive();
    const line = await this.#take(this.#bytes.indexOf("\r\n"));
    const [type, rest] = [line.charAt(0), line.slice(1)];
    if (type === "-") return { error: rest.split(" ")[0] };
    if (type === ":") return Number(rest);
    if (!"$=*%~>".includes(type) || rest === "-1") return line;
    if ("$=".includes(type)) return await this.#take(Number(rest));
    const items: unknown[] = [];
    while (items.length < Number(rest) * (type === "%" ? 2 : 1)) items.push(await this.reply());
    return type === "*" ? items : { [type]: items };
  }

  close(): void {
    this.#socket.destroy();
  }

  async #take(length: number): Promise<string> {
    while (this.#bytes.length < length + 2) await this.#receive();
    const text = this.#bytes.toString("utf8", 0, length);
    this.#bytes = this.#bytes.subarray(length + 2);
    return text;
  }

  async #receive(): Promise<void> {
    const chunk = await this.#chunks.next();
    if (chunk.done) throw new Error("the port has closed the connection");
    this.#bytes = Buffer.concat([this.#bytes, chunk.value]);
  }
}
