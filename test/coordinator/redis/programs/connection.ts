// A connection that returns replies with their RESP types, so that a set differs from an array.
import { connect, type Socket } from "node:net";
import { request } from "../talk.ts";

/** A scalar begins with its type, as in `$text`, `:1` and `-ERR`. The nils are `_`, `_$` and `_*`. */
export type Typed = string | { readonly type: string; readonly items: readonly Typed[] };

export class Connection {
  readonly #socket: Socket;
  readonly #replies: Typed[] = [];
  #input = "";
  #isClosed = false;
  #notify: () => void = () => {};

  constructor(port: number) {
    this.#socket = connect({ port, host: "127.0.0.1", noDelay: true }).setEncoding("latin1");
    this.#socket.on("data", (chunk: string) => this.#received(chunk));
    this.#socket.on("error", () => {}); // "close" follows
    this.#socket.on("close", () => {
      this.#isClosed = true;
      this.#notify();
    });
  }

  /** Sends a pipeline, and returns its replies. */
  async send(...commands: readonly (readonly string[])[]): Promise<Typed[]> {
    this.#socket.write(commands.map((words) => request(...words)).join(""), "latin1");
    while (this.#replies.length < commands.length) {
      if (this.#isClosed) throw new Error("the server has closed the connection");
      await new Promise<void>((resolve) => (this.#notify = resolve));
    }
    return this.#replies.splice(0);
  }

  close(): void {
    this.#socket.destroy();
  }

  #received(chunk: string): void {
    this.#input += chunk;
    for (let next = replyAt(this.#input, 0); next !== undefined; next = replyAt(this.#input, 0)) {
      this.#replies.push(next.reply);
      this.#input = this.#input.slice(next.end);
    }
    this.#notify();
  }
}

/** Undefined if the reply is incomplete. */
export function replyAt(input: string, at: number): { readonly reply: Typed; readonly end: number } | undefined {
  const lineEnd = input.indexOf("\r\n", at);
  if (lineEnd < 0) return undefined;
  const line = input.slice(at, lineEnd);
  const [type, count] = [line.charAt(0), Number(line.slice(1))];
  let end = lineEnd + 2;
  if (!"$=*~%".includes(type)) return { reply: line, end };
  if (count < 0) return { reply: `_${type}`, end };
  if ("$=".includes(type))
    return end + count + 2 > input.length
      ? undefined
      : { reply: type + input.slice(end, end + count), end: end + count + 2 };
  const items: Typed[] = [];
  while (items.length < (type === "%" ? 2 * count : count)) {
    const item = replyAt(input, end);
    if (item === undefined) return undefined;
    items.push(item.reply);
    ({ end } = item);
  }
  return { reply: { type, items }, end };
}

export function itemsOf(reply: Typed | undefined): readonly Typed[] {
  return typeof reply === "object" ? reply.items : [];
}

/** The text of a scalar without its type. */
export function textOf(reply: Typed | undefined): string {
  return typeof reply === "string" ? reply.slice(1) : "";
}
