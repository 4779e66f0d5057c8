// With the blog's token, no key outside its prefix is ever read, written or named (A2, A3, A6).
//
// The requests are generated from the tables of operations and of the nodes' messages, so a new
// operation or field is tested without being listed here. Every name and value that the blog must
// not learn has the word "secret", which no request has. After each test, everything that it has
// received is searched for that word. At the end, the other keys and the cluster must be unchanged.
import fc from "fast-check";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import type { KvClient } from "../../shared/client/client.ts";
import { appIdentity } from "../../shared/net/auth.ts";
import { tableOf } from "../../shared/model/cluster-state.ts";
import { slotOf } from "../../shared/model/hash.ts";
import { journalNames } from "../../shared/model/journal.ts";
import { idScope } from "../../shared/protocol/applications/boundary.ts";
import { NODE_REQUESTS, SLOT_OPS } from "../../shared/protocol/node-messages.ts";
import {
  type FieldSpec,
  isBatchable,
  OPERATION_NAMES,
  type OperationName,
  OPERATIONS,
  type OperationSpec,
} from "../../shared/protocol/operations.ts";
import { asRequested } from "../support/compact-line.ts";
import { LONG } from "../support/long.ts";
import { soon } from "../support/polling.ts";
import { ADMIN, hello, type Line, type RawConnection, TeamCluster } from "./team-cluster.ts";

const UUID = "00000000-0000-4000-8000-000000000000";
const OWN = "blog/posts~1";
const LARGE = "shop/large";
/**
 * Keys that the blog knows of, and that have secret values. The first ones sort next to its own.
 */
const FOREIGN = ["blog", "blog.", "blog0", "blog~1", "blogger/a", "Blog/a", "shop/a", "shop/blog/a", "shop/o~1", LARGE];
const FOREIGN_PREFIXES = ["", "b", "blog", "shop/", "shop/o~", "blog~", "\u007f", "~db1:"];

const SPECS: Readonly<Record<OperationName, OperationSpec>> = OPERATIONS;
const OPEN = OPERATION_NAMES.filter((op) => SPECS[op].app !== undefined);

/** A valid value of each type of field. */
const SAMPLES: Readonly<Record<FieldSpec["type"], (key: string, spec: FieldSpec) => unknown>> = {
  key: (key) => key,
  checks: (key) => [OWN, key].map((each) => ({ key: each, version: null })),
  changes: (key) => [OWN, key].map((each) => ({ op: "put", key: each, value: "1" })),
  value: () => "1",
  level: () => "quorum",
  version: () => "1.1",
  text: () => "now",
  flag: () => true,
  integer: (_key, { max = 1 }) => Math.min(max, 60_000),
  integerOrNull: () => null,
  decimal: () => "1",
  nodeId: () => "A",
  address: () => cluster.nodeAddresses[0],
  owner: () => UUID,
  ballot: () => [0, 0],
  messages: () => [["news", "AA=="]],
  channels: () => ["news"],
  names: () => ["job"],
  applications: () => [],
  report: () => ({}),
};

function namesKeys(name: string, { type }: FieldSpec): boolean {
  return name === "prefix" || type === "key" || type === "checks" || type === "changes";
}

/** A request with the required fields, its own prefix, and these fields for this key. */
function requestOf(op: OperationName, names: readonly string[] = [], key = OWN): Line {
  const fields = Object.entries(SPECS[op].fields).flatMap(([name, spec]) => {
    if (name === "prefix") return [[name, names.includes(name) ? key : "blog/posts~"]];
    if (!names.includes(name)) return spec.optional ? [] : [[name, SAMPLES[spec.type](OWN, spec)]];
    return [[name, SAMPLES[spec.type](key, spec)]];
  });
  return { op, ...(Object.fromEntries(fields) as Line) };
}

let cluster: TeamCluster;
let admin: KvClient;
let token = "";
let blog: RawConnection;
let reader: RawConnection;
let atNode: RawConnection;
let journal = "";
let before: unknown;

async function connected(presented: string, address?: string): Promise<RawConnection> {
  const connection = cluster.raw(address);
  expect(await connection.ask(hello(presented))).toMatchObject({ status: "ok" });
  return connection;
}

/** Everything that the blog must not change. */
async function othersData(): Promise<unknown> {
  const entries: string[] = [];
  for await (const entry of admin.scan({ values: true, pageKeys: 1_000 }))
    if (!entry.key.startsWith("blog/")) entries.push(`${entry.key} ${entry.version} ${entry.ttlMs}`);
  const { rf, nodes, followers, operations } = await cluster.call({ op: "status" });
  const { applications } = await cluster.call({ op: "exportapps" });
  return [entries.sort(), rf, nodes.map(({ id }) => id), followers, operations.length, applications];
}

/** In each form that can carry it. */
async function askInEveryForm(connection: RawConnection, request: Line): Promise<Line[]> {
  const answers = [await connection.ask(request)];
  if (!isBatchable(request["op"])) return answers;
  const batch = await connection.ask((id) => ({ op: "batch", ops: [{ ...request, id }] }));
  return [...answers, batch, await connection.ask((id) => asRequested({ operation: "", ...request, id }))];
}

async function expectForbidden(connection: RawConnection, request: Line): Promise<void> {
  for (const answer of await askInEveryForm(connection, request))
    expect(answer, JSON.stringify(request)).toMatchObject({ code: "FORBIDDEN", outcome: "failed" });
}

beforeAll(async () => {
  cluster = await TeamCluster.start(["A"]);
  await cluster.addApp("secret-app");
  await cluster.addApp("shop");
  token = await cluster.addApp("blog");
  admin = await cluster.connect(ADMIN);
  const hidden = FOREIGN.flatMap((key) => [key, `${key}-secret`]);
  await admin.putMany([...hidden, "secret-app/a", "~db1:secret"].map((key) => [key, "secret"]));
  await admin.put(LARGE, "secret".repeat(5_000));
  await admin.atomic().put("shop/a", "secret").put("shop/secret", "secret").commit();
  await admin.putMany(Array.from({ length: 12 }, (_, index) => [`blog/posts~${index}`, "1"]));
  journal = journalNames((await cluster.call({ op: "holders" })).seed)(0);
  blog = await connected(token);
  reader = await connected((await cluster.call({ op: "addtoken", app: "blog", readOnly: true })).token);
  atNode = await connected(token, cluster.nodeAddresses[0]);
  before = await othersData();
});

afterEach(() => {
  for (const { received } of [blog, reader, atNode])
    expect(/.{0,200}secret.{0,50}/.exec(received)?.[0]).toBeUndefined();
});

afterAll(async () => {
  try {
    expect(await othersData()).toEqual(before);
  } finally {
    await cluster.close();
  }
});

describe("at a coordinator", () => {
  test("the table lists only fields that exist, and opens nothing that changes or shows the cluster", () => {
    for (const op of OPEN)
      expect(Object.keys(SPECS[op].fields), op).toEqual(expect.arrayContaining([...SPECS[op].app!]));
    expect(OPEN.filter((op) => ["topology", "application", "peer"].includes(SPECS[op].kind))).toEqual([]);
    const views = [
      "status",
      "nodes",
      "stats",
      "keycount",
      "metrics",
      "slowlog",
      "clients",
      "apps",
      "exportapps",
      "ops",
    ];
    expect(OPEN.filter((op) => views.includes(op))).toEqual([]);
  });

  test("every operation and field that the table does not open is forbidden", async () => {
    for (const op of OPERATION_NAMES) {
      const { fields, app } = SPECS[op];
      if (app === undefined) await expectForbidden(blog, requestOf(op));
      for (const name of Object.keys(fields))
        if (!app?.includes(name)) await expectForbidden(blog, requestOf(op, [name]));
    }
    const others = Object.keys(NODE_REQUESTS).filter((op) => !(op in OPERATIONS));
    for (const op of [...others, "plan", "constructor", "", 1, null, ["get"]])
      await expectForbidden(blog, { op, key: OWN });
    await expectForbidden(blog, { op: "hello", versions: [2, 2], leader: cluster.leader.address });
  });

  test("every open operation and field works with its own keys, and a read-only token only reads", async () => {
    for (const op of OPEN)
      for (const names of [[], ...SPECS[op].app!.map((name) => [name])]) {
        const request = requestOf(op, names);
        for (const { code } of await askInEveryForm(blog, request))
          expect(code, JSON.stringify(request)).not.toBe("FORBIDDEN");
        if (SPECS[op].access === "admin") await expectForbidden(reader, request);
        else expect((await reader.ask(request))["code"], JSON.stringify(request)).not.toBe("FORBIDDEN");
      }
  });

  test("every field that names keys refuses those of others, and journals", async () => {
    for (const op of OPEN)
      for (const [name, spec] of Object.entries(SPECS[op].fields).filter(([name, spec]) => namesKeys(name, spec))) {
        const keys = spec.type === "text" ? FOREIGN_PREFIXES : [...FOREIGN, journal];
        for (const key of keys) await expectForbidden(blog, requestOf(op, [name], key));
        if (name === "prefix") await expectForbidden(blog, { ...requestOf(op), prefix: undefined });
      }
  });

  test("a forbidden operation does not fail the others of its batch, and a large value is checked too", async () => {
    const get = (id: number, key: string): Line => ({ id, op: "get", key });
    const answer = await blog.ask((id) => ({ op: "batch", ops: [get(0, "shop/a"), get(id, "blog/posts~5")] }));
    expect(answer).toMatchObject({ status: "ok", value: "1" });
    await expectForbidden(blog, { op: "put", key: LARGE, value: { base64: "AAAA".repeat(10_000) } });
  });

  test("a scan cannot ask for the keys that its values name", async () => {
    for (const field of ["follow", "guard"])
      await expectForbidden(blog, { op: "scan", prefix: "blog/posts~", values: true, [field]: "shop/a" });
  });

  test("scans page through its own keys, and no cursor or range leads to others", async () => {
    for (const scan of [{ prefix: "blog/" }, { prefix: "blog/posts~" }, { prefix: "blog/posts~", reverse: true }]) {
      const keys: unknown[] = [];
      let cursor: unknown;
      do {
        const page = await blog.ask({ op: "scan", ...scan, limit: 5, values: true, cursor });
        keys.push(...(page["keys"] as unknown[]));
        ({ cursor } = page);
      } while (cursor !== undefined);
      expect(keys).toEqual(expect.arrayContaining(["blog/posts~0", "blog/posts~11"]));
      expect(keys.filter((key) => !String(key).startsWith("blog/"))).toEqual([]);
      for (const order of ["1280", "up", "down"])
        expect(await blog.ask({ op: "scan", ...scan, cursor: `0.${order}.shop/` })).toMatchObject({
          code: "BAD_REQUEST",
        });
    }
    const count = { op: "scan", prefix: "blog/posts~", count: true };
    expect(await blog.ask({ ...count, cursor: "shop/o~" })).toMatchObject({ code: "BAD_REQUEST" });
    const longest = { op: "scan", prefix: `blog/${"語".repeat(1_000)}` };
    expect(await blog.ask(longest), "longer than any key").not.toMatchObject({ code: "NO_QUORUM" });
    expect(await blog.ask({ ...count, to: "\u{10ffff}" })).toMatchObject({ count: 12 });
  });

  test("no count changes when others write", async () => {
    const views = OPEN.filter((op) => ["view", "watch"].includes(SPECS[op].kind) && op !== "watch");
    const requests = [...views.map((op) => requestOf(op, ["prefix"], "blog/")), requestOf("scan", ["count"])];
    const counts = async (): Promise<string[]> => {
      const answers = await Promise.all(requests.map((request) => blog.ask(request)));
      return answers.map((answer) => JSON.stringify(answer, ["status", "keys", "bytes", "count", "entries", "other"]));
    };
    const first = await counts();
    const keys = FOREIGN.map((key) => `${key}-secret-too`);
    await admin.putMany(keys.map((key) => [key, "secret"]));
    expect(await counts()).toEqual(first);
    await admin.deleteMany(keys);
  });

  test("a watch gets only its own changes, also from the cursor of an admin", async () => {
    const watcher = await connected(token);
    const all = cluster.raw();
    await all.ask(hello(ADMIN));
    await all.ask({ op: "watch" });
    const since = await soon(() => /"cursor":"([^"]+)"/.exec(all.received)![1]);
    await admin.put("shop/secret-passing", "secret");
    await watcher.ask({ op: "watch", prefix: "blog/", since });
    await admin.atomic().delete("shop/secret-passing").put("blog/last", "1").commit();
    await soon(() => expect(watcher.received).toContain("blog/last"));
    expect(watcher.received).not.toContain("secret");
  });

  test("it cannot use up the operation ids of others, nor invalidate their connections (A6)", async () => {
    const shop = cluster.raw();
    await shop.ask(hello(ADMIN, { clientId: "the same" }));
    const increment = { op: "increment", key: "blog/n", operation: "first" };
    await shop.ask(increment);
    const rival = cluster.raw();
    await rival.ask(hello(token, { clientId: "the same" }));
    for (const operation of ["next", `${idScope("shop")}next`, "x".repeat(64)]) {
      const mine = await rival.ask({ ...increment, operation });
      expect(await rival.ask({ ...increment, operation }), "a retry").toMatchObject({ value: mine["value"] });
      expect(await shop.ask({ ...increment, operation })).toMatchObject({ value: String(Number(mine["value"]) + 1) });
    }
  });

  test("a client in the coordinator's process gets the same checks", async () => {
    const caller = { peer: "REST", identity: appIdentity(token) };
    const ask = (request: Line): Promise<Line> =>
      new Promise((resolve) => {
        const client = cluster.leader.openLocalClient((answer) => (client.close(), resolve(answer)), caller);
        client.send({ id: 1, ...request });
      });
    expect(await ask({ op: "get", key: "blog/posts~5" })).toMatchObject({ value: "1" });
    for (const request of [{ op: "get", key: "shop/a" }, { op: "scan" }, { op: "status" }])
      expect(await ask(request)).toMatchObject({ code: "FORBIDDEN" });
  });

  test("random requests reach nothing else", async () => {
    const pieces = [
      "blog/",
      "blog",
      "posts~",
      "shop/",
      "a",
      "~",
      "../",
      "\0",
      "\u{10ffff}",
      "0.1280.",
      "9.up.",
      journal,
    ];
    const text = fc.oneof(
      fc.constantFrom(OWN, "blog/", "blog/posts~", ...FOREIGN),
      fc.array(fc.constantFrom(...pieces), { maxLength: 4 }).map((parts) => parts.join("")),
    );
    const valueOf = (spec: FieldSpec): fc.Arbitrary<unknown> => {
      const fitting = spec.type === "text" ? text : text.map((key) => SAMPLES[spec.type](key, spec));
      const odd = text.chain((key) => fc.constantFrom<unknown>([key], { key }, [{ key }], null, false, 0));
      return fc.oneof({ arbitrary: fitting, weight: 20 }, { arbitrary: odd, weight: 1 });
    };
    const requests = OPEN.filter((op) => op !== "watch").map((op) => {
      const fields = Object.entries(SPECS[op].fields).map(([name, spec]) => {
        const isUsual = !spec.optional || namesKeys(name, spec);
        return [
          name,
          fc.oneof(
            { arbitrary: valueOf(spec), weight: isUsual ? 30 : 1 },
            { arbitrary: fc.constant(undefined), weight: 3 },
          ),
        ];
      });
      return fc.record({ op: fc.constant(op), ...(Object.fromEntries(fields) as object) });
    });
    const property = fc.asyncProperty(fc.oneof(...requests), async (request) => {
      for (const answer of await askInEveryForm(blog, request)) expect(JSON.stringify(answer)).not.toContain("secret");
    });
    await fc.assert(property, { numRuns: LONG ? 800 : 200 });
  });
});

describe("at a storage node", () => {
  test("it may only say hello, ping and read", async () => {
    const ops = [...Object.keys(NODE_REQUESTS), ...Object.keys(SLOT_OPS), ...OPERATION_NAMES, "batch", "write"];
    for (const op of ops.filter((name) => !["ping", "read", "reads"].includes(name)))
      expect(await atNode.ask({ op, key: OWN }), op).toMatchObject({ code: "FORBIDDEN" });
    for (const greeting of [{ leader: cluster.leader.address }, { cluster: UUID }])
      await expectForbidden(atNode, { op: "hello", versions: [2, 2], ...greeting });
    expect([NODE_REQUESTS.ping, NODE_REQUESTS.read, NODE_REQUESTS.reads], "check a new field here").toEqual([
      [],
      ["key", "raw"],
      ["reads"],
    ]);
  });

  test("it reads its own keys, and no others, neither in rows nor as a trailing payload", async () => {
    const { seed, table = "", placements } = await cluster.call({ op: "holders" });
    const row = (key: string): unknown[] => {
      const slot = slotOf(key, seed);
      return [slot, ...placements[tableOf(table)[slot]!]!.slice(0, 2), key, 0];
    };
    const own = "blog/posts~5";
    expect(await atNode.ask({ op: "read", key: own })).toMatchObject({ value: "1" });
    expect((await atNode.ask({ op: "reads", reads: row(own) }))["found"]).toContain("1");
    for (const key of [...FOREIGN, journal]) {
      for (const raw of [false, true]) await expectForbidden(atNode, { op: "read", key, raw });
      await expectForbidden(atNode, { op: "reads", reads: [...row(own), ...row(key)] });
    }
  });
});
