// Concurrent calls share a line. Whatever one of them passes, the others succeed.
import { inspect } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { KvClient } from "../../../../shared/client/client.ts";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";

let cluster: TestCluster;
let kv: KvClient;

beforeAll(async () => {
  cluster = await startCluster();
  kv = await cluster.connect();
});
afterAll(() => cluster.close());

const NUMBERS = [0, -1, 50_000.5, NaN, 2 ** 53, 10n ** 30n];
const TEXTS = ["", "true", 'W/"1.1"', "1.1".repeat(30), "\ud83d"];
const ODD = [null, true, {}, new Date(8.64e15), ...NUMBERS, ...TEXTS] as never[];

type Call = (key: string, odd: never) => Promise<unknown>;

const PUT = ["ttlMs", "expiresAt", "keepTtl", "ifVersion", "ifValue", "ifAbsent", "ifPresent"];
const COUNTER = ["ttlMs", "min", "max"];

function withOptions(method: string, names: readonly string[], call: Call): [string, Call][] {
  return names.map((name) => [`${name} of ${method}`, (key, odd) => call(key, { [name]: odd } as never)]);
}

const CALLS: [string, Call][] = [
  ["key", (_key, odd) => kv.put(odd, "1")],
  ["value", (key, odd) => kv.append(key, odd)],
  ["by of increment", (key, odd) => kv.increment(key, odd)],
  ["by of atomic.increment", (key, odd) => kv.atomic().increment(key, odd).commit()],
  ["version of atomic.check", (key, odd) => kv.atomic().check(key, odd).commit()],
  ["version beside a message", (key, odd) => kv.atomic().check(key, odd).add(kv.stream("feed"), 1).commit()],
  ...withOptions("put", [...PUT, "previous", "consistency", "timeoutMs"], (key, odd) => kv.put(key, "1", odd)),
  ...withOptions("delete", ["ifVersion", "ifValue", "found", "previous"], (key, odd) => kv.delete(key, odd)),
  ...withOptions("expire", ["ttlMs", "expiresAt", "previous"], (key, odd) => kv.expire(key, odd)),
  ...withOptions("increment", COUNTER, (key, odd) => kv.increment(key, 1, odd)),
  ...withOptions("atomic.put", PUT, (key, odd) => kv.atomic().put(key, "1", odd).commit()),
  ...withOptions("atomic.increment", COUNTER, (key, odd) => kv.atomic().increment(key, 1, odd).commit()),
];

/** A compact row, an object, and a commit that the client may merge with others. */
const NEIGHBOURS: Call[] = [
  (key) => kv.put(key, "1"),
  (key) => kv.put(key, "1", { ifAbsent: true }),
  (key) => kv.atomic().put(key, "1").add(kv.stream("feed"), 1).commit(),
];

let keys = 0;

test.each(CALLS)("an odd %s fails no other call", async (_name, call) => {
  for (const odd of ODD) {
    for (const neighbour of NEIGHBOURS) {
      const calls = [neighbour, call, neighbour].map(async (each) => await each(`key:${keys++}`, odd));
      const [before, , after] = await Promise.allSettled(calls);
      const errors = [before, after].filter((result) => result?.status === "rejected");
      expect(errors.map(({ reason }) => `${inspect(odd)}: ${reason}`)).toEqual([]);
    }
  }
});
