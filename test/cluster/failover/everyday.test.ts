// 32 busy callers live through failovers of real processes, and through a rolling upgrade.
import { afterEach, expect, onTestFinished, test } from "vitest";
import { RedisServer } from "../../../coordinator/redis/server.ts";
import { connect } from "../../../shared/client/client.ts";
import { DEADLINE_MS_DEFAULT } from "../../../shared/limits.ts";
import { NO_SECURITY } from "../../../shared/net/security.ts";
import { ask } from "../../coordinator/redis/talk.ts";
import { BusyCallers } from "../../support/load/busy-callers.ts";
import { longTest } from "../../support/long.ts";
import { ELECTION_TIMEOUT_MS, IMPATIENT, PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";

afterEach(() => closeEverything());

/** The leader then restarts as a standby. */
async function failOver(
  cluster: ClusterProcess,
  callers: Pick<BusyCallers, "progress">,
  signal: NodeJS.Signals,
): Promise<void> {
  await cluster.standbys(1);
  await callers.progress();
  const leader = await cluster.leader();
  const standby = cluster.coordinatorNames.find((name) => name !== leader)!;
  cluster.coordinatorOf(leader).child.kill(signal);
  await until("the standby to lead", async () => (await cluster.roleOf(standby)) === "leader");
  await callers.progress();
  await cluster.killCoordinator(leader);
  await cluster.startCoordinator(leader);
}

test("the death of the leader leaves no outcome unknown", async () => {
  const cluster = await ClusterProcess.start({ coordinators: 2 });
  await using kv = await connect(cluster.addresses, PATIENT);
  await using callers = await BusyCallers.start([kv, kv], { ttlMs: PATIENT.timeoutMs, waitMs: PATIENT.timeoutMs });
  for (let kills = 0; kills < 2; kills++) await failOver(cluster, callers, "SIGKILL");
  const { errors, miscounted } = await callers.stop();
  expect([...errors, ...miscounted]).toEqual([]);
});

test("the Redis port counts each increment of a hot key once when the leader dies", async () => {
  const cluster = await ClusterProcess.start({ coordinators: 2 });
  await using kv = await connect(cluster.addresses, PATIENT);
  const redis = await RedisServer.start({ host: "127.0.0.1", port: 0, kv, security: NO_SECURITY, log: () => {} });
  onTestFinished(() => redis.stop());
  const port = Number(redis.address.split(":")[1]);
  const replies = { "INCR visits": [] as unknown[], "HINCRBY page views 1": [] as unknown[] };
  const stop = new AbortController();
  const callers = Object.entries(replies).flatMap(([command, counts]) =>
    Array.from({ length: 8 }, async () => {
      while (!stop.signal.aborted) counts.push(...(await ask(port, command, command, command)));
    }),
  );
  const progress = async (): Promise<void> => {
    const before = replies["INCR visits"].length;
    await until("more increments", async () => replies["INCR visits"].length > before + 100);
  };
  for (let kills = 0; kills < 3; kills++) await failOver(cluster, { progress }, "SIGKILL");
  stop.abort();
  await Promise.all(callers);
  for (const counts of Object.values(replies)) {
    expect(counts.filter((count) => typeof count !== "number")).toEqual([]);
    expect(counts.toSorted((a, b) => Number(a) - Number(b))).toEqual(counts.map((_, index) => index + 1));
  }
});

// A slow machine can exceed the default timeout. On virtual time, failover-errors.slow.test.ts shows
// that no call fails at all.
longTest("with default options, ten kills and ten freezes fail no call before its timeout", async () => {
  const cluster = await ClusterProcess.start({ coordinators: 2, ...IMPATIENT });
  await using kv = await connect(cluster.addresses);
  await using callers = await BusyCallers.start([kv, kv]);
  for (let round = 0; round < 10; round++)
    for (const signal of ["SIGKILL", "SIGSTOP"] as const) await failOver(cluster, callers, signal);
  const { calls, errors, failures, miscounted } = await callers.stop();
  console.log([`${errors.length} errors in ${calls} calls`, ...errors].join("\n"));
  // The client gives up early if its pause before a retry, of up to a second, would pass the deadline.
  const early = failures.filter(({ afterMs }) => afterMs < DEADLINE_MS_DEFAULT / 2);
  expect([...early, ...miscounted]).toEqual([]);
});

test.skipIf(!hasReleases())("a rolling upgrade applies nothing twice, also if leaders die in it", async () => {
  const old = buildRelease(PREVIOUS_RELEASE);
  const cluster = await ClusterProcess.start({ build: old, coordinators: 2, electionTimeoutMs: ELECTION_TIMEOUT_MS });
  await using one = await connect(cluster.addresses, PATIENT);
  await using other = await connect(cluster.addresses, PATIENT);
  await using callers = await BusyCallers.start([one, other]);
  const upgradeNode = async (id: string): Promise<void> => {
    cluster.build = undefined;
    await cluster.kill(id, "SIGTERM");
    await cluster.startNode(id);
    await cluster.healthy();
  };
  await upgradeNode("A");
  // Leaders of both releases follow each other, over nodes of both.
  for (const build of [undefined, old, undefined]) {
    cluster.build = build;
    await failOver(cluster, callers, "SIGKILL");
  }
  for (const id of ["B", "C"]) await upgradeNode(id);
  await failOver(cluster, callers, "SIGTERM");
  expect((await callers.stop()).miscounted).toEqual([]);
});
