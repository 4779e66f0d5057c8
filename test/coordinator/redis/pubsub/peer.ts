// A Redis connection for tests of pub/sub. It stays open, and tells replies from pushes.
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { request } from "../talk.ts";

/** A status is `+OK`, an error is `-ERR …`, and a map is a list. A RESP3 push begins with `>`. */
export type Value = string | number | null | readonly Value[];
/** Words that are separated by spaces, or a list of words. */
export type Line = string | readonly string[];

const PUSH = /^(?:>|p?message|p?(?:un)?subscribe)$/;

export class Peer implements Disposable {
  readonly socket: Socket;
  /** Messages, and confirmations of subscriptions. */
  readonly pushes: (readonly Value[])[] = [];
  readonly replies: Value[] = [];
  isClosed = false;
  #input = "";
  readonly #waiting = new Set<() => void>();

  private constructor(socket: Socket) {
    this.socket = socket.setEncoding("latin1").setNoDelay(true);
    socket.on("data", (chunk: string) => this.#received(chunk));
    socket.on("error", () => {}); // "close" follows
    socket.on("close", () => {
      this.isClosed = true;
      for (const check of this.#waiting) check();
    });
  }

  static async open(port: number): Promise<Peer> {
    const socket = connect({ port, host: "127.0.0.1" });
    await once(socket, "connect");
    return new Peer(socket);
  }

  /** The payloads of its messages. */
  get payloads(): Value[] {
    const messages = this.pushes.filter((push) => String(push[push[0] === ">" ? 1 : 0]).endsWith("message"));
    return messages.map((push) => push.at(-1) ?? null);
  }

  /** Sends the lines as one pipeline. */
  send(...lines: readonly Line[]): void {
    const requests = lines.map((line) => request(...(typeof line === "string" ? line.split(" ") : line)));
    this.socket.write(requests.join(""), "latin1");
  }

  /** Sends commands that each have a reply, and returns the replies. */
  async ask(...lines: readonly Line[]): Promise<Value[]> {
    this.send(...lines);
    await this.until(() => this.replies.length >= lines.length);
    return this.replies.splice(0, lines.length);
  }

  /** Sends SUBSCRIBE or a relative, and waits for a confirmation of each name. */
  async change(command: string, ...names: readonly string[]): Promise<void> {
    const count = this.pushes.length + names.length;
    this.send([command, ...names]);
    await this.until(() => this.pushes.length >= count);
  }

  /** Waits until its earlier commands have ended, and all relayed messages have arrived. */
  async settle(): Promise<void> {
    const isMarker = (push: readonly Value[]): boolean => push.at(-2) === "settle";
    const from = this.pushes.length;
    this.send("SUBSCRIBE settle", "UNSUBSCRIBE settle");
    await this.until(() => this.pushes.slice(from).filter(isMarker).length === 2);
    for (const marker of this.pushes.filter(isMarker)) this.pushes.splice(this.pushes.indexOf(marker), 1);
  }

  /** Rejects if the connection closes first. */
  async until(isTrue: () => boolean): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      const check = (): void => {
        if (isTrue()) resolve();
        else if (this.isClosed) reject(new Error(`closed after ${JSON.stringify(this.replies).slice(-200)}`));
        else return;
        this.#waiting.delete(check);
      };
      this.#waiting.add(check);
      check();
    });
  }

  [Symbol.dispose](): void {
    this.socket.destroy();
  }

  #received(chunk: string): void {
    this.#input += chunk;
    let at = 0;
    for (;;) {
      const nested: Value[][] = [];
      const next = valueAt(this.#input, at, nested);
      if (next === undefined) break;
      const [value, end] = next;
      this.pushes.push(...nested);
      if (typeof value === "object" && value !== null && PUSH.test(String(value[0]))) this.pushes.push(value);
      else this.replies.push(value);
      at = end;
    }
    this.#input = this.#input.slice(at);
    for (const check of this.#waiting) check();
  }
}

/**
 * Returns a value and its end, or undefined if it is incomplete.
 * @param nested Gets the pushes that Redis 7.0 sends in the middle of the reply to EXEC.
 */
function valueAt(input: string, at: number, nested: Value[][]): readonly [Value, number] | undefined {
  const lineEnd = input.indexOf("\r\n", at);
  if (lineEnd < 0) return undefined;
  const [kind, rest] = [input.charAt(at), input.slice(at + 1, lineEnd)];
  const count = Number(rest);
  let end = lineEnd + 2;
  if (kind === ":") return [count, end];
  if (kind === "_" || rest === "-1") return [null, end];
  if (kind === "+" || kind === "-") return [`${kind}${rest}`, end];
  if (kind === "$" || kind === "=")
    return input.length < end + count + 2 ? undefined : [input.slice(end, end + count), end + count + 2];
  const values: Value[] = kind === ">" ? [">"] : [];
  for (let left = kind === "%" ? count * 2 : count; left > 0;) {
    const item = valueAt(input, end, nested);
    if (item === undefined) return undefined;
    if (input.charAt(end) === ">") nested.push(item[0] as Value[]);
    else {
      values.push(item[0]);
      left--;
    }
    end = item[1];
  }
  return [values, end];
}
