// The column `since` of the table of operations, against the previous release: the column marks all
// that this release lacks, and a client does not send it to its leader.
import path from "node:path";
import { pathToFileURL } from "node:url";
import { afterEach, describe, expect, onTestFinished, test } from "vitest";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import * as limits from "../../../shared/limits.ts";
import { type FieldSpec, OPERATIONS, type OperationSpec, type Since } from "../../../shared/protocol/operations.ts";
import { REVISION } from "../../../shared/protocol/version.ts";
import { PATIENT } from "../../support/patient.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";

type Table = Readonly<Record<string, OperationSpec>>;

/** Limits of fields whose rows have no `max`, because their types check them. */
const LIMITS_OF_TYPES = [
  ["ATOMIC_KEYS_MAX", "atomic", "changes"],
  ["ATOMIC_BYTES_MAX", "atomic", "changes"],
  ["KEY_BYTES_MAX", "put", "key"],
] as const;

afterEach(() => closeEverything());

async function previous<Module>(file: string): Promise<Module> {
  return (await import(pathToFileURL(path.join(buildRelease(PREVIOUS_RELEASE), "dist/shared", file)).href)) as Module;
}

/** The operations and fields that are new, or take more, and are not marked. */
function unmarked(before: Table, today: Table): string[] {
  const isMarked = ({ since }: OperationSpec | FieldSpec): boolean => since?.revision === REVISION;
  return Object.entries(today).flatMap(([op, spec]) => {
    const fields = before[op]?.fields;
    if (fields === undefined) return isMarked(spec) ? [] : [op];
    const changed = Object.entries(spec.fields).filter(([name, field]) => takesMore(fields[name], field));
    return changed.filter(([, field]) => !isMarked(field)).map(([name]) => `${op}.${name}`);
  });
}

function takesMore(before: FieldSpec | undefined, today: FieldSpec): boolean {
  if (before?.type !== today.type) return true;
  const isRaised = (limit: "max" | "charsMax"): boolean => (today[limit] ?? Infinity) > (before[limit] ?? Infinity);
  return isRaised("max") || isRaised("charsMax") || (today.min ?? -Infinity) < (before.min ?? -Infinity);
}

/** Pretends for one test that the previous release lacks it. */
function mark(spec: OperationSpec | FieldSpec, when?: Since["when"]): void {
  const { since } = spec;
  Object.assign(spec, { since: { revision: REVISION, when } });
  onTestFinished(() => void Object.assign(spec, { since }));
}

describe.skipIf(!hasReleases())("the previous release", () => {
  test("has every operation, field and limit without a since", async () => {
    const { OPERATIONS: before } = await previous<{ OPERATIONS: Table }>("protocol/operations.js");
    const today: Table = OPERATIONS;
    expect(unmarked(before, today)).toEqual([]);
    const old = await previous<typeof limits>("limits.js");
    const raised = LIMITS_OF_TYPES.filter(([name]) => (limits as typeof old)[name] > old[name]);
    expect(raised.filter(([, op, field]) => today[op]?.fields[field]?.since?.revision !== REVISION)).toEqual([]);

    const fields = { limit: { type: "integer", max: 1e9 }, glob: { type: "text" } } as const;
    const later = { ...today, scan: { ...OPERATIONS.scan, fields }, rename: OPERATIONS.put };
    expect(unmarked(before, later)).toEqual(["scan.limit", "scan.glob", "rename"]);
  });

  test("refuses the options of a change, and serves the other new calls", async () => {
    const release = buildRelease(PREVIOUS_RELEASE);
    const cluster = await ClusterProcess.start({ build: release, nodes: 1 });
    await using kv = await connect(cluster.address, PATIENT);
    const commits = [
      kv.atomic().put("a", "1", { keepTtl: true }),
      kv.atomic().put("a", "1", { ifAbsent: true }),
      kv.atomic().delete("a", { ifValue: "1" }),
      kv.atomic().increment("a", 1, { ttlMs: 1_000 }),
    ];
    for (const changes of commits)
      await expect(changes.commit()).rejects.toMatchObject({ code: "UNSUPPORTED_PROTOCOL" });
    await kv.atomic().put("a", "x".repeat(100_000), { ttlMs: 60_000, ifAbsent: false }).commit();
    expect(await kv.getMany(["a"], { consistency: "all" })).toMatchObject([{ value: { bytes: { length: 100_000 } } }]);
    const lock = await kv.lock("job");
    const waiting = kv.lock("job", { waitMs: 60_000 });
    await kv.stream("feed").add(1);
    await kv.stream("feed").delete();
    await lock.release();
    await (await waiting).release();
    expect([await kv.deletePrefix("a"), (await kv.scanPage({ prefix: "feed~" })).keys]).toEqual([1, []]);
  });

  test("has locks that exclude ours", async () => {
    const cluster = await ClusterProcess.start({ nodes: 1 });
    const old = await previous<{ connect: typeof connect }>("client/client.js");
    await using older = await old.connect(cluster.address, PATIENT);
    await using newer = await connect(cluster.address, PATIENT);
    for (const [holder, other] of [
      [older, newer],
      [newer, older],
    ] as const) {
      const lock = await holder.lock("job", { ttlMs: 60_000 });
      await expect(other.lock("job", { waitMs: 50 })).rejects.toMatchObject({ code: "LOCKED" });
      const waiting = other.lock("job", { waitMs: 60_000 });
      await lock.release();
      await (await waiting).release();
    }
  });

  test.each([
    ["our leader", undefined],
    ["its leader", PREVIOUS_RELEASE],
  ])("has writers that share a stream with ours at %s", async (_leader, release) => {
    const cluster = await ClusterProcess.start({ nodes: 1, ...(release && { build: buildRelease(release) }) });
    const old = await previous<{ connect: typeof connect }>("client/client.js");
    const writers = await Promise.all(
      [old.connect, old.connect, connect, connect].map((to) => to(cluster.address, PATIENT)),
    );
    const added = writers.map(() => new Map<number, string>());
    // At our leader none starves, so each one can stay busy until all have had their share.
    const write = async (kv: KvClient, writer: number): Promise<void> => {
      await using client = kv;
      const own = added[writer] as Map<number, string>;
      while ((release ? [own] : added).some(({ size }) => size < 10)) {
        const text = `${writer}/${own.size}`;
        own.set((await client.stream("feed").add(text)).id, text);
      }
    };
    await Promise.all(writers.map(write));
    const expected = added.flatMap((own) => [...own]).toSorted(([one], [other]) => one - other);
    for (const to of [old.connect, connect]) {
      await using kv = await to(cluster.address, PATIENT);
      const read = [];
      for await (const { id, value } of kv.stream("feed").read({ after: 0, wait: false })) read.push([id, value]);
      expect(read).toEqual(expected);
    }
  });

  test("is sent nothing that has a since, until its leader is upgraded", async () => {
    const cluster = await ClusterProcess.start({ build: buildRelease(PREVIOUS_RELEASE), nodes: 1 });
    await using kv = await connect(cluster.address, PATIENT);
    mark(OPERATIONS.append);
    mark(OPERATIONS.increment.fields.max);
    mark(OPERATIONS.atomic.fields.changes, (changes) => (changes as unknown[]).length > 1);
    const send = () =>
      Promise.allSettled([
        kv.append("operation", "1"),
        kv.increment("field", 1n, { max: 5 }),
        kv.atomic().put("limit", "1").put("limit 2", "1").commit(),
        kv.increment("plain", 1n),
        kv.atomic().put("within", "1").commit(),
      ]);
    const refused = (what: string) => {
      const message: unknown = expect.stringContaining(`does not support ${what}: upgrade it; nothing was sent`);
      return { reason: { code: "UNSUPPORTED_PROTOCOL", outcome: "failed", message } };
    };
    const done = { status: "fulfilled" };

    const refusals = ["append", "this use of max in increment", "this use of changes in atomic"].map(refused);
    expect(await send()).toMatchObject([...refusals, done, done]);
    expect((await kv.scanPage()).keys.toSorted()).toEqual(["plain", "within"]);

    cluster.build = undefined; // ours
    await cluster.killCoordinator("first", "SIGTERM");
    await cluster.startCoordinator();
    await kv.get("plain");
    expect(await send()).toMatchObject([done, done, done, done, done]);
  });
});
