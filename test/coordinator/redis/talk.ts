// A Redis client for tests. It can send any input, also malformed, and returns replies as plain
// values.
import { connect, type Socket } from "node:net";
import { text } from "node:stream/consumers";

/** A status is `+OK`, an error is `-ERR …`, and a map is a list. */
export type Value = string | number | null | readonly Value[];

/** Encodes a request in RESP. @param words Binary text */
export function request(...words: readonly string[]): string {
  return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`;
}

/** Sends everything at once, and returns all replies until the port closes the connection. */
export async function talk(port: number, input: string): Promise<Value[]> {
  const socket = connect({ port, host: "127.0.0.1" });
  socket.setEncoding("latin1").end(input, "latin1");
  return valuesIn(await text(socket));
}

/** Sends inline commands. */
export async function ask(port: number, ...lines: readonly string[]): Promise<Value[]> {
  return await talk(port, lines.map((line) => `${line}\r\n`).join(""));
}

function valuesIn(output: string): Value[] {
  const values: Value[] = [];
  for (let at = 0; at < output.length;) {
    const [value, end] = valueAt(output, at);
    values.push(value);
    at = end;
  }
  return values;
}

function valueAt(output: string, at: number): readonly [Value, number] {
  const end = output.indexOf("\r\n", at);
  const [kind, rest] = [output.charAt(at), output.slice(at + 1, end)];
  if (end < 0 || !"+-:$*%_".includes(kind)) throw new Error(`no reply: ${JSON.stringify(output.slice(at, at + 100))}`);
  const count = Number(rest);
  if (kind === ":") return [count, end + 2];
  if (kind === "_" || rest === "-1") return [null, end + 2];
  if (kind === "$") return [output.slice(end + 2, end + 2 + count), end + 4 + count];
  if (kind === "*" || kind === "%") return listAt(output, end + 2, kind === "%" ? count * 2 : count);
  return [`${kind}${rest}`, end + 2];
}

function listAt(output: string, begin: number, count: number): readonly [Value, number] {
  const values: Value[] = [];
  let at = begin;
  while (values.length < count) {
    const [value, end] = valueAt(output, at);
    values.push(value);
    at = end;
  }
  return [values, at];
}

/** Waits for `count` replies, and leaves the connection open. */
export async function replies(socket: Socket, count: number): Promise<Value[]> {
  let output = "";
  for await (const chunk of socket.iterator({ destroyOnReturn: false })) {
    output += String(chunk);
    const values = whole(output);
    if (values !== undefined && values.length >= count) return values;
  }
  throw new Error(`the port closed the connection after ${JSON.stringify(output.slice(-200))}`);
}

function whole(output: string): Value[] | undefined {
  try {
    return valuesIn(output);
  } catch {
    return undefined; // the rest has not arrived
  }
}
