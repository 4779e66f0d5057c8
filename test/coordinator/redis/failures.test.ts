// What the port answers if the cluster fails in the middle of a command.
import { describe, expect, test } from "vitest";
import { KvError } from "../../../shared/errors.ts";
import { clientOf, memoryStore } from "./memory-store.ts";

const FAULTS = [
  new KvError("NO_QUORUM", "only 0 of 1 required replicas answer"),
  new KvError("NO_LEADER", "no leader"),
  new KvError("OVERLOADED", "too many at once"),
  new KvError("TIMEOUT", "no answer in time"),
  new KvError("LOST", "the connection broke"),
];

/** A client whose store fails once `fails.now` is set. */
function unstable(isAffected: (call: string, key: unknown) => boolean): {
  readonly send: (...lines: readonly string[]) => Promise<readonly string[]>;
  readonly fails: { now: Error | undefined };
} {
  const fails: { now: Error | undefined } = { now: undefined };
  const send = clientOf(memoryStore((call, key) => (isAffected(call, key) ? fails.now : undefined)));
  return {
    fails,
    send: async (...lines) => {
      const replies: string[] = [];
      for (const line of lines) replies.push(await send(line));
      return replies;
    },
  };
}

const UNCHANGED: unknown = expect.stringMatching(/^-(?:CLUSTERDOWN|TRYAGAIN) nothing was changed: /);
const ABORTED: unknown = expect.stringMatching(/^-EXECABORT Transaction discarded because of: /);
const [NO_QUORUM] = FAULTS;

test.each([
  "GET a",
  "MGET a b",
  "EXISTS a",
  "HGET a f",
  "WATCH a",
  "SCAN 0",
  "KEYS *",
  "DBSIZE",
  `SCRIPT EXISTS ${"a".repeat(40)}`,
])("a read that times out has no unknown outcome: %s", async (line) => {
  const { send, fails } = unstable(() => true);
  fails.now = new KvError("TIMEOUT", "no answer in time");
  expect(await send(line)).toEqual(["-CLUSTERDOWN no answer in time"]);
});

test("a transaction that only reads has no unknown outcome if its validation times out", async () => {
  const { send, fails } = unstable((call) => call === "commit");
  fails.now = new KvError("TIMEOUT", "no answer in time");
  expect((await send("MULTI", "GET a", "GET b", "EXEC")).at(-1)).toBe("-CLUSTERDOWN no answer in time");
});

test("a write that times out says once that it may have happened", async () => {
  const { send, fails } = unstable(() => true);
  fails.now = new KvError("TIMEOUT", "no answer in time: it may have happened");
  expect(await send("DEL a")).toEqual(["-UNKNOWN it may have happened: no answer in time"]);
});

describe("EXEC", () => {
  test.each(FAULTS)("changes nothing if a key cannot be read: $code", async (fault) => {
    const { send, fails } = unstable((call, key) => call === "get" && key === "a");
    await send("MSET a 100 b 0", "MULTI", "SELECT 3", "SELECT 0", "DECRBY a 30", "INCRBY b 30", "DEL b a", "SELECT 2");
    fails.now = fault;
    expect(await send("EXEC")).toEqual([UNCHANGED]);
    fails.now = undefined;
    expect(await send("MGET a b")).toEqual(["*2 $3 100 $1 0"]);
  });

  test("reports whether the outcome of a failed commit is known", async () => {
    const { send, fails } = unstable((call) => call === "commit" || call === "put");
    await send("MULTI", "INCR a", "INCR b");
    fails.now = NO_QUORUM;
    expect(await send("EXEC", "MULTI", "INCR a")).toEqual([expect.stringMatching(/^-CLUSTERDOWN /), "+OK", "+QUEUED"]);
    fails.now = new KvError("TIMEOUT", "no answer in time");
    expect(await send("EXEC")).toEqual(["-UNKNOWN it may have happened: no answer in time"]);
  });

  test("does nothing if a command is refused that works in Redis", async () => {
    const { send } = unstable(() => false);
    const key = "x".repeat(1_025);
    for (const refused of ["INCR ~db1:b", `INCR ${key}`, `SET ${key} 1`, "INCR \xff", `GET ~lua:${"b".repeat(40)}`])
      expect(await send("MULTI", "INCR a", refused, "EXEC")).toEqual(["+OK", "+QUEUED", "+QUEUED", ABORTED]);
    expect(await send("GET a")).toEqual(["$-1"]);
  });

  test("continues after an error that Redis has, too", async () => {
    const { send } = unstable(() => false);
    const [reply] = (await send("SET a x", "MULTI", "INCR a", "SETRANGE a -1 x", "INCR b", "EXEC")).slice(-1);
    expect(reply).toBe("*3 -ERR value is not an integer or out of range -ERR offset is out of range :1");
  });

  test("fails after a WATCH that has failed, until the client watches again", async () => {
    const { send, fails } = unstable((call) => call === "get");
    fails.now = NO_QUORUM;
    await send("WATCH a");
    fails.now = undefined;
    expect((await send("MULTI", "SET a 1", "EXEC")).at(-1)).toBe(
      "-EXECABORT Transaction discarded because of previous errors.",
    );
    expect((await send("WATCH a", "MULTI", "SET a 1", "EXEC")).at(-1)).toBe("*1 +OK");
  });
});

describe("DEL", () => {
  const many = Array.from({ length: 600 }, (_, index) => `k${index}`).join(" ");

  test.each([
    ["DEL a b", "commit", /^-CLUSTERDOWN /, ":2"],
    ["DEL b", "delete", /^-CLUSTERDOWN /, ":2"],
    [`DEL a b ${many}`, "delete", /^-UNKNOWN only 255 of 602 were done for sure: CLUSTERDOWN /, ":1"],
  ])("has an unknown outcome only if it works in steps: case %#", async (line, call, reply, left) => {
    const { send, fails } = unstable((name, key) => name === call && (key ?? "b") === "b");
    await send("MSET a 1 b 1");
    fails.now = NO_QUORUM;
    expect(await send(line, "EXISTS a b")).toEqual([expect.stringMatching(reply), left]);
  });

  test("works in steps if a full disk has no room for its journals", async () => {
    const { send, fails } = unstable((name) => name === "commit");
    await send("MSET a 1 b 1");
    fails.now = new KvError("DISK_FULL", "the disk is full");
    expect(await send("DEL a b", "EXISTS a b")).toEqual([":2", ":0"]);
  });
});
