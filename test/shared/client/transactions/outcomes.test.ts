// The outcome of a call whose transaction gets no answer to a read. The simulator's script C8-unsent
// has real timeouts.
import { expect, test } from "vitest";
import { type KvClient, KvError, type Transaction } from "../../../../shared/client/client.ts";
import { afterGets, aroundCommits, declared, fill, kv, prepared, useStore } from "../collections/users.ts";

useStore();

const noAnswer = (): KvError => new KvError("TIMEOUT", "no answer");
const FAILED = { code: "TIMEOUT", outcome: "failed", retryable: true };

function withoutAnswers(isLost: (key: string) => boolean, client?: KvClient): KvClient {
  return afterGets((key) => (isLost(key) ? Promise.reject(noAnswer()) : Promise.resolve()), client);
}

test.for(
  Object.entries<(tx: Transaction) => unknown>({
    "passed on": (tx) => tx.get("lost"),
    caught: (tx) => tx.get("lost").catch(() => tx.put("result", "1")),
    "still running when the function returns": (tx) => void tx.get("lost").catch(() => {}),
  }),
)("a transaction has failed if its read is %s", async ([, work]) => {
  await expect(withoutAnswers(() => true).transaction(work)).rejects.toMatchObject(FAILED);
});

test("an error of another call stays the same", async () => {
  const error = noAnswer();
  await expect(kv.transaction(() => Promise.reject(error))).rejects.toBe(error);
  expect(error.outcome).toBe("unknown");
});

test("an update has failed, with and without tx", async () => {
  await fill(await prepared({}), "a");
  const client = withoutAnswers((key) => key.endsWith("record:a"));
  const users = declared({}, client);
  await expect(users.update("a", {})).rejects.toMatchObject(FAILED);
  await expect(client.transaction((tx) => users.update("a", {}, { tx }))).rejects.toMatchObject(FAILED);
});

test("clear has not failed if it has deleted another record", async () => {
  await fill(await prepared({}), "ab");
  const client = withoutAnswers((key) => key.endsWith("record:b"));
  await expect(declared({}, client).clear()).rejects.toMatchObject({ code: "TIMEOUT", outcome: "unknown" });
});

test("clear has not failed if the answer to an earlier attempt was lost", async () => {
  await fill(await prepared({}), "a");
  let isCommitted = false;
  const losing = aroundCommits(async (commit) => {
    await commit();
    isCommitted = true;
    throw new KvError("LOST", "no answer");
  });
  const client = withoutAnswers(() => isCommitted, losing);
  await expect(declared({}, client).clear()).rejects.toMatchObject({ code: "LOST", outcome: "unknown" });
});
