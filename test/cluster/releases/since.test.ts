// The column `since` of the table of operations, against the previous release: the column marks all
// that this release lacks, and a client does not send it to its leader.
import { afterEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { CLIENT_INTERNALS, type ClientInternals } from "../../../shared/client/requests/client-internals.ts";
import type { Session } from "../../../shared/client/connection/session.ts";
import * as limits from "../../../shared/limits.ts";
import { type FieldSpec, OPERATIONS, type OperationSpec, type Since } from "../../../shared/protocol/operations.ts";
import { REVISION } from "../../../shared/protocol/version.ts";
import { clientOf } from "../../coordinator/redis/memory-store.ts";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { buildRelease, hasReleases, importOf, PREVIOUS_RELEASE } from "../../support/processes/release.ts";
import { slowLink } from "../../support/slow-link.ts";

type Table = Readonly<Record<string, OperationSpec>>;

/** Limits of fields whose rows have no `max`, because their types check them. */
const LIMITS_OF_TYPES = [
  ["ATOMIC_KEYS_MAX", "atomic", "changes"],
  ["ATOMIC_BYTES_MAX", "atomic", "changes"],
  ["KEY_BYTES_MAX", "put", "key"],
] as const;

afterEach(() => closeEverything());

function previous<Module>(file: string): Promise<Module> {
  return importOf(buildRelease(PREVIOUS_RELEASE), `shared/${file}`);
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

  test("answers the Redis port's reads of several keys, although it has no snapshots", async () => {
    const cluster = await ClusterProcess.start({ build: buildRelease(PREVIOUS_RELEASE), nodes: 1 });
    await using kv = await connect(cluster.address, PATIENT);
    const send = clientOf(kv);
    await send(`MSET a 1 b 2 large ${"x".repeat(100_000)}`);
    expect(await send("EXISTS a large none")).toBe(":2");
    for (const line of ["MULTI", "GET a", "GET b"]) await send(line);
    expect(await send("EXEC")).toBe("*2 $1 1 $1 2");
    expect([await send("DEL a large none"), await send("MGET a b")]).toEqual([":2", "*2 $-1 $1 2"]);
  });

  test("has nodes that list a prefix for our leader, which sends them no runs of slots", async () => {
    const cluster = await ClusterProcess.start({ build: buildRelease(PREVIOUS_RELEASE), nodes: 1 });
    cluster.build = undefined; // ours
    await cluster.killCoordinator("first", "SIGTERM");
    await cluster.startCoordinator();
    await using kv = await connect(cluster.address, PATIENT);
    await kv.put("user:7:name", "Ann");
    expect(await kv.deletePrefix("user:7:")).toBe(1);
  });

  test("is sent no retry that has a since, and the outcome stays unknown", async () => {
    const old = buildRelease(PREVIOUS_RELEASE);
    const cluster = await ClusterProcess.start({ nodes: 1 });
    mark(OPERATIONS.atomic.fields.changes);
    await using kv = await connect(cluster.address, PATIENT);
    using link = await slowLink(cluster.address, Infinity);
    await using writer = await connect(link.address, PATIENT);
    const { session } = (CLIENT_INTERNALS.get(writer) as ClientInternals).finder;
    vi.spyOn((session as Session).latest, "isRecentFor").mockReturnValue(true); // it would wait for a ping
    link.bytesPerMs = 0;
    const transaction = writer.atomic().put("first", "1").put("second", "1");
    const lost = transaction.commit().catch((error: unknown) => error);
    await until("the commit", async () => (await kv.get("first")) !== null);

    await cluster.killCoordinator();
    cluster.build = old;
    await cluster.startCoordinator();
    session?.abandon("the answer is lost");
    link.bytesPerMs = Infinity;
    expect(await lost).toMatchObject({ outcome: "unknown", details: { last: "UNSUPPORTED_PROTOCOL" } });
    expect((await kv.get("second"))?.text()).toBe("1");
  });
});
