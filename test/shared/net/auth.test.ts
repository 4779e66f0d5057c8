// Authentication and authorization on a port that requires a token.
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { afterEach, describe, expect, onTestFinished, test } from "vitest";
import type { Port } from "../../../shared/protocol/roles.ts";
import { TokenSet } from "../../../shared/net/auth.ts";
import type { NdjsonConnection } from "../../../shared/net/connection.ts";
import { listen, type Listener } from "../../../shared/net/listener.ts";
import { NO_SECURITY } from "../../../shared/net/security.ts";
import { OPTIONS } from "./loopback.ts";

const ADMIN = "admin-token-of-this-cluster";
const NEXT = "the-token-that-comes-next";
const READER = "token-that-may-only-read";
const LINE_BYTES_MAX = 1024 * 1024;
/** JSON.parse takes it, and JSON.stringify throws a RangeError. */
const NESTED = `${"[".repeat(20_000)}${"]".repeat(20_000)}`;

const listeners: Listener[] = [];
afterEach(async () => {
  for (const listener of listeners.splice(0)) await listener.close();
});

interface Guarded {
  readonly address: { readonly host: string; readonly port: number };
  /** The messages that got past authentication. */
  readonly passed: Record<string, unknown>[];
  readonly refused: string[];
  readonly tokens: TokenSet;
}

/** A port that answers every message with ok, once the client is authenticated. */
async function guarded(kind: Port = "coordinator"): Promise<Guarded> {
  const passed: Record<string, unknown>[] = [];
  const refused: string[] = [];
  const tokens = new TokenSet({ admin: [ADMIN, NEXT], read: [READER] });
  const connection = { ...OPTIONS, lineBytesMax: LINE_BYTES_MAX, requireObjectFirst: true };
  const owner = (accepted: NdjsonConnection) => ({
    lines: (messages: Record<string, unknown>[]) => {
      passed.push(...messages);
      for (const { id } of messages) accepted.send({ id, status: "ok", by: "owner" });
    },
    badLine: ({ code }: { readonly code: string }) => accepted.send({ id: null, status: "error", problem: code }),
    closed: () => {},
  });
  const log = (text: string): unknown => refused.push(text);
  const limits = { connectionsMax: 10, connection, security: { ...NO_SECURITY, tokens }, kind, log };
  const listener = await listen({ host: "127.0.0.1", port: 0, ...limits }, owner);
  listeners.push(listener);
  return { address: { host: "127.0.0.1", port: listener.port }, passed, refused, tokens };
}

/** Sends these lines at once, and returns all answers until the connection closes. */
async function say({ address }: Guarded, ...lines: readonly (object | string)[]): Promise<Record<string, unknown>[]> {
  const socket = connect(address);
  socket.on("error", () => {}); // the port may reset the connection
  socket.end(lines.map((line) => `${typeof line === "string" ? line : JSON.stringify(line)}\n`).join(""));
  const answers: Record<string, unknown>[] = [];
  for await (const line of createInterface({ input: socket })) answers.push(JSON.parse(line));
  return answers;
}

const hello = (token?: unknown): object => ({ id: 1, op: "hello", versions: [2, 2], token });

describe("without a valid token", () => {
  test.each([
    ["another request", { id: 1, op: "put", key: "a", value: "b" }],
    ["a hello without a token", hello()],
    ["a wrong token", hello("not-the-token-of-this-cluster")],
    ["a part of the token", hello(ADMIN.slice(0, -1))],
    ["the token with a space after it", hello(`${ADMIN} `)],
    ["a list with the token", hello([ADMIN])],
    ["an object", hello({ toString: ADMIN })],
    ["a number", hello(17)],
    ["the token in another request than hello", { id: 1, op: "status", token: ADMIN }],
  ])("%s gets UNAUTHORIZED, nothing is executed, and the connection closes", async (_name, first) => {
    const port = await guarded();
    const answers = await say(port, first, { id: 2, op: "put", key: "a", value: "b" });
    expect(answers).toEqual([
      expect.objectContaining({ id: 1, status: "error", code: "UNAUTHORIZED", outcome: "failed", retryable: false }),
    ]);
    expect(port.passed).toEqual([]);
    expect(port.refused).toHaveLength(1);
    expect(JSON.stringify([answers, port.refused])).not.toMatch(/admin-token|not-the-token/);
  });

  test("a ping is answered with ok only", async () => {
    const port = await guarded();
    expect(await say(port, { id: 7, op: "ping" })).toEqual([{ id: 7, status: "ok" }]);
    expect(port.passed).toEqual([]);
  });

  test.each([
    ["a ping", '"ping"', { status: "ok" }],
    ["another request", '"put"', { code: "UNAUTHORIZED" }],
    ["a request whose name is a list", NESTED, { code: "UNAUTHORIZED" }],
  ])("%s is answered without its id if that is a list", async (_name, op, answer) => {
    const port = await guarded();
    expect(await say(port, `{"id":${NESTED},"op":${op}}`)).toMatchObject([{ id: null, ...answer }]);
    expect(port.passed).toEqual([]);
  });

  test("an HTTP request of a web page closes the connection, and its body is ignored", async () => {
    const port = await guarded();
    const answers = await say(port, "POST / HTTP/1.1", "Host: 127.0.0.1", "", hello(ADMIN), { id: 2, op: "put" });
    expect(answers).toEqual([expect.objectContaining({ status: "error", problem: "BAD_JSON" })]);
    expect(port.passed).toEqual([]);
  });

  test("a line that is too long for a hello closes the connection", async () => {
    const port = await guarded();
    const answers = await say(port, { id: 1, op: "hello", padding: "x".repeat(LINE_BYTES_MAX / 2) });
    expect(answers).toEqual([expect.objectContaining({ problem: "LINE_TOO_LONG" })]);
    expect(port.passed).toEqual([]);
  });

  test("many refused clients are logged at most once a second", async () => {
    const port = await guarded();
    for (let attempt = 0; attempt < 20; attempt++) await say(port, hello());
    expect(port.refused.length).toBeLessThan(10);
  });
});

describe("with a valid token", () => {
  test("an admin can send any message, and the token is removed from hello", async () => {
    const port = await guarded();
    const long = { id: 2, op: "put", key: "a", value: "x".repeat(LINE_BYTES_MAX / 2) };
    const answers = await say(port, hello(ADMIN), long, { id: 3, op: "setreplica", rf: 2 });
    expect(answers.map(({ id, status }) => [id, status])).toEqual([
      [1, "ok"],
      [2, "ok"],
      [3, "ok"],
    ]);
    expect(port.passed).toEqual([{ id: 1, op: "hello", versions: [2, 2] }, long, { id: 3, op: "setreplica", rf: 2 }]);
  });

  test("several tokens can be valid, so that one can be replaced", async () => {
    const port = await guarded();
    for (const token of [ADMIN, NEXT]) expect(await say(port, hello(token))).toMatchObject([{ status: "ok" }]);
  });

  test("a read token can read, and change nothing", async () => {
    const port = await guarded();
    const reads = [
      "get",
      "snapshot",
      "scan",
      "where",
      "status",
      "nodes",
      "ring",
      "metrics",
      "slowlog",
      "ops",
      "clients",
      "plan",
      "stats",
      "ping",
      "listen",
      "subscribe",
      "unsubscribe",
      "channels",
      "subscribers",
    ];
    const changes = [
      "publish",
      "reserve",
      "waitlock",
      "waitturn",
      "put",
      "delete",
      "expire",
      "increment",
      "append",
      "addnode",
      "removenode",
      "setreplica",
      "join",
      "cancel",
      "pace",
      "repair",
      "stepdown",
    ];
    const internal = ["follow", "prepare", "accept", "inspect", "prevote", "heartbeat", "something new"];
    const batches = [
      { op: "batch", ops: [{ op: "get", key: "a" }] },
      { op: "batch", rows: [1, "a", false, "", 0, 2, "b", true, "", 0] },
      { op: "batch", rows: [1, "a", false, "", 0, 2, "b", "v", "", 0] },
      { op: "batch", rows: [1, "a", "v", "", 0], ops: [] },
      { op: "batch", rows: [1, "a", false, "", 0], ops: [{ op: "put" }] },
      { op: "batch", rows: "get" },
      { op: "batch", ops: [{ op: "get", key: "a" }, { op: "put" }] },
      { op: "batch", ops: [null] },
      { op: "batch", ops: "get" },
      { op: "hello", versions: [2, 2], leader: "127.0.0.1:1" },
    ];
    const asked = [...[...reads, ...changes, ...internal].map((op) => ({ op })), ...batches];
    const answers = await say(port, hello(READER), ...asked.map((message, index) => ({ id: 10 + index, ...message })));
    const taken = answers.filter(({ status }) => status === "ok").map(({ id }) => Number(id) - 10);
    expect(taken.filter((index) => index >= 0).sort((a, b) => a - b)).toEqual([
      ...reads.keys(),
      asked.indexOf(batches[0] as (typeof asked)[number]),
      asked.indexOf(batches[1] as (typeof asked)[number]),
    ]);
    const refusals = answers.filter(({ status }) => status !== "ok");
    expect(refusals).toHaveLength(asked.length - reads.length - 2);
    expect(new Set(refusals.map(({ code }) => code))).toEqual(new Set(["FORBIDDEN"]));
    expect(port.passed).toHaveLength(reads.length + 3);
  });

  test("a read token does not get a list back either, as the id or as the operation", async () => {
    const port = await guarded();
    const answers = await say(port, hello(READER), `{"id":${NESTED},"op":${NESTED}}`, { id: 2, op: "put" });
    expect(answers.slice(1)).toEqual([
      expect.objectContaining({ id: null, code: "FORBIDDEN", message: expect.stringMatching(/^op: this token/) }),
      expect.objectContaining({ id: 2, code: "FORBIDDEN", message: expect.stringMatching(/^"put": this token/) }),
    ]);
  });

  test("N2: a node refuses batches with a read token, because their epoch could raise the fence", async () => {
    const port = await guarded("node");
    const ops = ["ping", "stats", "read", "batch", "get", "init", "adopt", "probe", "learn"];
    const answers = await say(port, hello(READER), ...ops.map((op, index) => ({ id: 10 + index, op, ops: [] })));
    const taken = answers.filter(({ id, status }) => status === "ok" && id !== 1).map(({ id }) => ops[Number(id) - 10]);
    expect(taken).toEqual(["ping", "stats", "read"]);
  });
});

describe("when the tokens change", () => {
  const LATER = "a-token-that-is-not-known-yet";

  test.each([
    ["stays if its token does", ADMIN, undefined, { admin: [NEXT, ADMIN], read: [] }, true],
    ["ends with its token", ADMIN, undefined, { admin: [NEXT], read: [] }, false],
    ["ends with its read token", READER, undefined, { admin: [ADMIN], read: [] }, false],
    ["ends if its token loses its role", ADMIN, undefined, { admin: [NEXT], read: [ADMIN] }, false],
    ["stays after a renewal", ADMIN, NEXT, { admin: [NEXT], read: [] }, true],
    ["stays if the renewal came before the reload", READER, LATER, { admin: [ADMIN], read: [LATER] }, true],
    ["stays on its token after a wrong renewal", ADMIN, LATER, { admin: [ADMIN], read: [] }, true],
    ["ends despite a wrong renewal", ADMIN, LATER, { admin: [NEXT], read: [] }, false],
    ["ends despite a renewal with a read token", ADMIN, READER, { admin: [NEXT], read: [READER] }, false],
  ] as const)("a connection %s", async (...[, token, nextToken, after, stays]) => {
    const { address, tokens, passed } = await guarded();
    const socket = connect(address).on("error", () => {});
    onTestFinished(() => void socket.destroy());
    const answers = createInterface({ input: socket })[Symbol.asyncIterator]();
    const isAnswered = async (message: object): Promise<boolean> => {
      socket.write(`${JSON.stringify(message)}\n`);
      return (await answers.next()).done !== true;
    };
    expect([await isAnswered(hello(token)), await isAnswered({ id: 2, op: "ping", nextToken })]).toEqual([true, true]);
    tokens.replace(after);
    expect(await isAnswered({ id: 3, op: "get", key: "a" })).toBe(stays);
    expect(passed.some(({ op }) => op === "get")).toBe(stays);
    expect(JSON.stringify(passed)).not.toMatch(/token/i);
  });
});
