// A fake coordinator or storage node on a real port. It records every line, and the test decides
// how it answers each operation.
//
// It splits lines itself, and does not use the reader that the client has. So a bug in that reader
// cannot hide.
import type { AddressInfo, Server, Socket } from "node:net";
import { createServer } from "node:net";
import { REVISION } from "../../../shared/protocol/version.ts";
import { reset } from "../../support/reset.ts";

export type Message = Record<string, unknown> & { readonly id: number; readonly op: string };
/**
 * An operation that has arrived. The test can answer it at any time, and several times to report
 * progress.
 */
export interface Asked {
  readonly message: Message;
  /** The number of its connection. The first one is 1. */
  readonly connection: number;
  readonly answer: (fields: Record<string, unknown>) => void;
  readonly refuse: (code: string, fields?: Record<string, unknown>) => void;
  /** Resets its connection. */
  readonly cut: () => void;
}
export type Script = (asked: Asked) => void;

export const CLUSTER = "5a3c1c1e-0000-4000-8000-000000000001";

export class FakeServer {
  /** All lines, also hello. */
  readonly lines: Message[] = [];
  /** All operations, without hello. The operations of a batch are listed one by one. */
  readonly asked: Asked[] = [];
  /** The answer to hello, without id and status. */
  hello: Record<string, unknown>;
  /** How long it takes to answer hello. */
  helloMs = 0;
  script: Script;
  connections = 0;
  readonly port: number;
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();

  private constructor(server: Server, script: Script) {
    this.#server = server;
    this.port = (server.address() as AddressInfo).port;
    this.script = script;
    this.hello = { role: "leader", cluster: CLUSTER, epoch: 3, valueBytesMax: 1024 * 1024 };
    server.on("connection", (socket) => this.#accept(socket));
  }

  static async start(script: Script = memory(), port = 0): Promise<FakeServer> {
    const server = createServer({ noDelay: true });
    await new Promise<void>((resolve) => server.listen(port, "127.0.0.1", resolve));
    return new FakeServer(server, script);
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  /** All operations of one kind. */
  of(op: string): Message[] {
    return this.asked.map(({ message }) => message).filter((message) => message.op === op);
  }

  /** The number of open connections. */
  get open(): number {
    return this.#sockets.size;
  }

  cutAll(): void {
    for (const socket of this.#sockets) reset(socket);
  }

  async stop(): Promise<void> {
    this.cutAll();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  #accept(socket: Socket): void {
    const connection = ++this.connections;
    this.#sockets.add(socket);
    let rest = "";
    socket.setEncoding("utf8");
    socket.on("error", () => {}); // tests reset connections on purpose
    socket.on("close", () => this.#sockets.delete(socket));
    socket.on("data", (text: string) => {
      const lines = (rest + text).split("\n");
      rest = lines.pop() as string;
      for (const line of lines) this.#line(JSON.parse(line) as Message, socket, connection);
    });
  }

  #line(line: Message, socket: Socket, connection: number): void {
    this.lines.push(line);
    const send = (message: object): void => void (socket.writable && socket.write(`${JSON.stringify(message)}\n`));
    const greet = (): void => send({ id: line.id, status: "ok", revision: REVISION, ...this.hello });
    if (line.op === "hello") return this.helloMs === 0 ? greet() : void setTimeout(greet, this.helloMs);
    for (const message of line.op === "batch" ? operationsIn(line) : [line]) {
      const asked: Asked = {
        message,
        connection,
        answer: (fields) => send({ id: message.id, status: "ok", ...fields }),
        refuse: (code, fields = {}) =>
          send({ id: message.id, status: "error", code, message: `refused: ${code}`, ...fields }),
        cut: () => reset(socket),
      };
      this.asked.push(asked);
      this.script(asked);
    }
  }
}

function operationsIn({ ops, rows = [] }: Message): Message[] {
  if (ops !== undefined) return ops as Message[];
  const fields = rows as unknown[];
  return Array.from({ length: fields.length / 5 }, (_, row): Message => {
    const [id, key, value, operation] = fields.slice(row * 5);
    if (Array.isArray(value)) return { id: id as number, key, op: "increment", by: value[0], operation };
    return { id: id as number, key, ...(value === false ? { op: "get" } : { op: "put", value, operation }) };
  });
}

/** Answers put, delete and get from a map, as a leader in epoch 3. */
export function memory(): Script {
  const values = new Map<string, { value: unknown; version: string }>();
  let seq = 0;
  return ({ message, answer, refuse }) => {
    const key = message["key"] as string;
    const version = `3.${++seq}`;
    if (message.op === "put") values.set(key, { value: message["value"], version });
    else if (message.op === "delete") {
      const found = values.delete(key);
      if (message["found"] !== true) return answer({ version });
      return found ? answer({ version, found }) : refuse("NOT_FOUND");
    } else if (message.op === "get") {
      const entry = values.get(key);
      return entry ? answer(entry) : refuse("NOT_FOUND");
    }
    answer({ version });
  };
}
