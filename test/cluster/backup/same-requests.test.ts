// A copy of a store behaves like its original: the everyday calls need the same requests in both.
// Its keys have the same values, but other versions, also where one commit had written them.
import { AsyncLocalStorage } from "node:async_hooks";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import path from "node:path";
import { expect, test } from "vitest";
import { open } from "../../../coordinator/embedded/embedded.ts";
import { FOLLOW_KEY } from "../../../coordinator/backup/checkpoint.ts";
import type { KvClient, TracedOperation } from "../../../shared/client/client.ts";
import { DEFINITION_COPIES } from "../../../shared/client/collections/model/format.ts";
import { fill, names, prepared, UNIQUE, type Users } from "../../shared/client/collections/users.ts";
import { PATIENT } from "../../support/patient.ts";
import { startProgram } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { startCluster, type TestCluster } from "../../support/test-cluster.ts";
import { toArray } from "../../support/to-array.ts";

const ENDED = "tracing:holdfast:operation:asyncEnd";
/** Writes take the copies of a definition in turn, so each call meets all of them. */
const IDS = names(DEFINITION_COPIES);

type Call = (kv: KvClient, users: Users, id: string) => Promise<unknown>;

const CALLS: Readonly<Record<string, Call>> = {
  "update of a record": (_, users, id) => users.update(id, { rank: 4 }),
  "insert of a record": (_, users, id) => users.insert({ id: `new ${id}`, email: `new ${id}` }),
  "put of a record": (_, users, id) => users.put({ id, email: id, rank: 5 }),
  "upsert of a record": (_, users, email) =>
    users.upsert("email", { email }, { insert: { email }, update: { rank: 6 } }),
  "get of a record": (_, users, id) => users.get(id),
  "find of a record": (_, users, email) => users.find("email", { email }),
  "list of records": (_, users) => users.list("rank", { rank: 6 }, { limit: 3 }),
  "record in a transaction": (kv, users, id) => kv.transaction((tx) => users.update(id, { rank: 7 }, { tx })),
  "delete of a record": (_, users, id) => users.delete(id),
  "compare-and-set": async (kv, _, id) => kv.put(`n~${id}`, "2", { ifVersion: (await kv.get(`n~${id}`))!.version }),
  increment: (kv, _, id) => kv.increment(`n~${id}`),
  transaction: (kv, _, id) => kv.transaction(async (tx) => tx.putJson("last", (await tx.get(`n~${id}`))?.text())),
  scan: (kv) => toArray(kv.scan({ prefix: "n~", values: true })),
  "add to a stream": (kv, _, id) => kv.stream("chat").add(id),
  "read of a stream": (kv) => toArray(kv.stream("chat").read({ last: 2, wait: false })),
  lock: async (kv, _, id) => (await kv.lock(`lock:${id}`)).release(),
  delete: (kv, _, id) => kv.delete(`n~${id}`),
};

useOwnFolders();

async function load(opening: Promise<KvClient>): Promise<void> {
  await using kv = await opening;
  await fill(await prepared(UNIQUE, kv), IDS);
  await kv.putMany(IDS.map((id) => [`n~${id}`, "1"]));
  await kv.stream("chat").add("hello");
}

/** How often each call has made each request. Like an application, it prepares first. */
async function requestsIn(opening: Promise<KvClient>): Promise<Record<string, number>> {
  await using kv = await opening;
  const users = await prepared(UNIQUE, kv);
  const counts: Record<string, number> = {};
  const caller = new AsyncLocalStorage<string>();
  const count = (operation: unknown): void => {
    if (caller.getStore() === undefined) return; // the sample that prepare reads in the background
    const { attributes, error } = operation as TracedOperation;
    const request = `${caller.getStore()}: ${attributes["db.operation.name"]} ${error?.code ?? "ok"}`;
    counts[request] = (counts[request] ?? 0) + 1;
  };
  subscribe(ENDED, count);
  try {
    for (const [name, call] of Object.entries(CALLS)) for (const id of IDS) await caller.run(name, call, kv, users, id);
  } finally {
    unsubscribe(ENDED, count);
    caller.disable();
  }
  expect([...new Set(Object.keys(counts).map((request) => request.split(":")[0]))]).toEqual(Object.keys(CALLS));
  return counts;
}

async function run(...words: string[]): Promise<void> {
  expect(await startProgram("runtime", words, folder).ended).toMatchObject({ code: 0 });
}

const at = (cluster: TestCluster): string[] => ["--connect", cluster.addresses.join()];

const COPIES: Readonly<Record<string, (from: TestCluster, to: TestCluster) => Promise<void>>> = {
  restore: async (from, to) => {
    await run("backup", "backup", ...at(from));
    await run("restore", "backup", "--at", "now", ...at(to));
  },
  import: async (from, to) => {
    await run("export", "keys.ndjson", ...at(from));
    await run("import", "keys.ndjson", ...at(to));
  },
  switchover: async (from, to) => {
    const link = [...at(from), "--to", to.addresses.join()];
    const following = run("follow", ...link);
    await using target = await to.connect();
    await expect.poll(() => target.get(FOLLOW_KEY)).not.toBeNull();
    await Promise.all([run("switchover", ...link), following]);
  },
};

test("after a restore, an import of keys and a switchover, a cluster needs the requests of its original", async () => {
  await using original = await startCluster();
  await load(original.connect());
  const found = new Map<string, object>();
  for (const [name, copy] of Object.entries(COPIES)) {
    await using second = await startCluster();
    await copy(original, second);
    found.set(name, await requestsIn(second.connect()));
  }
  const expected = await requestsIn(original.connect());
  for (const [name, requests] of found) expect.soft(requests, name).toEqual(expected);
});

test("a store from restore --into needs the requests of its original", async () => {
  const opened = (name: string): Promise<KvClient> => open(path.join(folder, name), PATIENT);
  await load(opened("data"));
  await run("backup", "backup", "--cluster-file", "data/up/cluster.json");
  await run("restore", "backup", "--into", "restored");
  expect(await requestsIn(opened("restored"))).toEqual(await requestsIn(opened("data")));
});
