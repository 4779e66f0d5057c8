// Each call that retries gives up in the end, also if the leader answers everything else. These tests
// run on the virtual clock.
import { describe, expect, test } from "vitest";
import type { KvClient } from "../../../../shared/client/client.ts";
import { CLIENT, withClient } from "../../../simulation/scripts/client-library.ts";
import { ScriptedCluster, writes } from "../../../simulation/scripts/script.ts";
import { sleep } from "../../../simulation/workloads/application.ts";
import { usersOf } from "./loops.ts";

const LIMITS = { timeoutMs: 500 };
/** A call of several requests may use up its timeout in each. */
const END_MS_MAX = 20 * LIMITS.timeoutMs;

const CALLS: Record<string, (kv: KvClient) => Promise<unknown>> = {
  put: (kv) => kv.put("key", "1", LIMITS),
  increment: (kv) => kv.increment("counter", 1, LIMITS),
  commit: (kv) => kv.atomic().put("key", "1").put("other", "1").commit(LIMITS),
  "commit with a message": (kv) => kv.atomic().put("key", "1").add(kv.stream("log"), 1).commit(LIMITS),
  transaction: (kv) => kv.transaction(async (tx) => tx.putJson("key", (await tx.get("key")) === null), LIMITS),
  "stream.add": (kv) => kv.stream("log").add(1, LIMITS),
  "users.insert": (kv) => usersOf(kv).insert({ id: "b" }, LIMITS),
  "users.update": (kv) => usersOf(kv).update("a", { text: "new" }, LIMITS),
};

/** Reads pass, and so do commits that only check, such as the barrier of S3. */
function isWrite(message: object): boolean {
  const text = JSON.stringify(message);
  return /"(?:atomic|put|increment|rows)"/.test(text) && !text.includes('"changes":[]');
}

const FAULTS: Record<string, (cluster: ScriptedCluster) => () => void> = {
  "the leader": (cluster) => cluster.drop(({ from, message }) => from === CLIENT && isWrite(message)),
  "a replica": (cluster) => cluster.drop(writes()),
};

describe.each(Object.entries(FAULTS))("if no write reaches %s", (_, begin) => {
  test.each(Object.entries(CALLS))("%s ends with an error", async (_name, call) => {
    const cluster = new ScriptedCluster(1, new Set(), { slots: 4 });
    await withClient(cluster, async (kv) => {
      await usersOf(kv).prepare();
      await Promise.all([usersOf(kv).insert({ id: "a" }), kv.stream("log").add(0)]);
      const end = begin(cluster);
      const calling = call(kv).catch((error: unknown) => error);
      const result = await Promise.race([calling, sleep(END_MS_MAX)]);
      end();
      await calling;
      expect(result).toMatchObject({ retryable: true });
    });
  });
});
