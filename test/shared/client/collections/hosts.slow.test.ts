// One application on each kind of client.
import { Queue } from "bullmq";
import { afterAll, beforeAll, expect, test } from "vitest";
import { sharedDirectory } from "../../../../coordinator/embedded/sharing/shared-directory.ts";
import { addJob, bullmqBackend } from "../../../../shared/adapters/bullmq.ts";
import { attempt, type KvClient } from "../../../../shared/client/client.ts";
import { ADMIN, TeamCluster } from "../../../applications/team-cluster.ts";
import { data, opened, openedElsewhere, useDataDirectories } from "../../../coordinator/embedded/folders.ts";
import { toArray } from "../../../support/to-array.ts";
import { declared, fill, idsOf, OLD, prepared, UNIQUE } from "./users.ts";

const RANK = ["rank", { rank: 3 }] as const;

let cluster: TeamCluster;

useDataDirectories();
beforeAll(async () => void (cluster = await TeamCluster.start(["A", "B", "C"])));
afterAll(() => cluster.close());

async function guest(): Promise<KvClient> {
  await opened(data, { shared: true });
  return await openedElsewhere(sharedDirectory(data));
}

test.each<[string, () => Promise<KvClient>]>([
  ["open", () => opened()],
  ["the guest of a shared store", guest],
  ["a cluster, at level one", () => cluster.connect(ADMIN, { consistency: "one" })],
  ["a prefix", async () => (await cluster.connect(ADMIN)).prefix("a:").prefix("b:")],
  ["an application's token", async () => await cluster.connect(await cluster.addApp("shop"))],
])("an index is added, and a record, a job and a message share a commit: %s", async (_, connect) => {
  await using kv = await connect();
  await fill(await prepared(OLD, kv), "ab");
  const users = await prepared(UNIQUE, kv);
  const [queue, feed] = [new Queue("mail", { connection: {} }, bullmqBackend(kv) as never), kv.stream("feed")];
  const signUp = (id: string): Promise<unknown> =>
    kv.transaction(async (tx) => {
      addJob(tx, queue, "welcome", id);
      tx.add(feed, id);
      await users.insert({ id, email: "c" }, { tx, ttlMs: 86_400_000 });
    });
  await Promise.all([attempt(signUp("c")), attempt(signUp("d"))]);
  const jobs = await queue.getWaiting();
  await queue.close();
  const id = (await users.find("email", { email: "C" }))?.["id"];
  expect([jobs, await toArray(feed.read({ after: 0, wait: false }))]).toMatchObject([[{ data: id }], [{ value: id }]]);
  const { next: after } = await users.list(...RANK, { limit: 1 });
  expect(idsOf(await users.list(...RANK, { after }))).toEqual(["b", id]);
  await users.prune();
  expect([await users.count(...RANK), await users.check()]).toEqual([3, []]);
  await users.clear();
  expect(await toArray(kv.scan({ prefix: "users::" }))).toEqual([]);
});

test("a prefix may put the whole collection into one partition", async () => {
  const kv = (await cluster.connect(ADMIN)).prefix("one~");
  await fill(await prepared(OLD, kv), "abc");
  const users = await prepared(UNIQUE, kv);
  expect(idsOf(await users.list(...RANK, { from: "b", reverse: true }))).toEqual(["c", "b"]);
  expect([await users.count(...RANK, { to: "b" }), await users.check()]).toEqual([1, []]);
});

test("a read-only token reads, and may prepare what is ready", async () => {
  const writer = await cluster.connect(await cluster.addApp("blog"));
  await fill(await prepared(UNIQUE, writer), "a");
  const { token } = await cluster.call({ op: "addtoken", app: "blog", readOnly: true });
  await cluster.atEveryNode(token);
  const kv = await cluster.connect(token);
  const users = await prepared(UNIQUE, kv);
  expect((await users.list(...RANK)).items).toEqual([await users.find("email", { email: "a" })]);
  expect([await users.count(...RANK), await users.check()]).toEqual([1, []]);
  const calls = [fill(users, "b"), users.clear(), prepared(OLD, kv)];
  await Promise.all(calls.map((call) => expect(call).rejects.toMatchObject({ code: "FORBIDDEN" })));
  await writer.delete("users::email.1:=a#");
  expect(await users.check()).toMatchObject([{ kind: "missing", id: "a" }]);
});

test("a transaction of another store is refused", async () => {
  const users = declared(OLD, await cluster.connect(ADMIN));
  const other = await opened(":memory:");
  await expect(other.transaction((tx) => users.insert({ email: "a" }, { tx }))).rejects.toThrow("another cluster");
});
