// BullMQ's producers and workers as real processes. They start during outages, live for two seconds,
// die before or after any write, and have clocks that are an hour wrong, while nodes and the leader
// are killed. In the end, every accepted job is finished, no flow is half added, no job has run
// twice without a stall, and every `close()` has returned.
//
// `test:all` injects each fault once. `npm run test:long` repeats them for two minutes, with a new
// seed. Set BULLMQ_FAULT_SECONDS and SEED to override these. The seed repeats the plans of
// the processes and the order of the faults, not their timing.
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { withBackend } from "bullmq";
import { expect, onTestFinished, test } from "vitest";
import { bullmqBackend } from "../../shared/adapters/bullmq.ts";
import { connect } from "../../shared/client/client.ts";
import { LONG } from "../support/long.ts";
import { PATIENT } from "../support/patient.ts";
import { type ClusterOptions, ClusterProcess } from "../support/processes/cluster-process.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../support/processes/release.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { Fleet, type Member, PATIENCE_MS, type Plan } from "./bullmq-fleet.ts";

const DURATION_MS = 1_000 * Number(process.env["BULLMQ_FAULT_SECONDS"] ?? (LONG ? 120 : 0));
/** An hour, or more if a delay of nearly that would end during the run. */
const SKEW_MS = Math.max(3_600_000, 3 * DURATION_MS);
const KINDS = ["plain", "delayed", "retried", "large", "distant", "unique", "bulk", "smallFlow", "wideFlow"];
const ALL_KINDS = [...KINDS, "heavyFlow"];
/** It ends before its second check for stalled jobs. */
const SHORT_LIVED = { role: "worker", lifeMs: 2_000, stalledInterval: 2_500 } as const;
/** Longer than the backend retries a call. */
const LONG_OUTAGE_MS = 35_000;

async function startAll(options: ClusterOptions) {
  const cluster = await ClusterProcess.start(options);
  const kv = await connect(cluster.addresses, PATIENT);
  const fleet = new Fleet(cluster, kv, 0.8 * SKEW_MS);
  onTestFinished(async () => {
    fleet.killAll();
    await kv.close();
    await cluster.close();
  });
  return { cluster, kv, fleet };
}

function chooser(seed: number) {
  const random = seededRandom(seed);
  const below = (count: number): number => Math.floor(random() * count);
  const oneOf = <Item>(items: readonly Item[]): Item => items[below(items.length)] as Item;
  const clock = (): Partial<Plan> => ({
    skewMs: oneOf([-SKEW_MS, 0, SKEW_MS]),
    stepAfterMs: oneOf([undefined, undefined, below(2_000)]),
  });
  return { below, oneOf, clock };
}

/** The faults by name. Each calls `meanwhile` when it is in effect, and then repairs the cluster. */
function faultsOf(cluster: ClusterProcess, node: () => string) {
  const nodes = (count: number, outageMs: number) => async (meanwhile: () => Promise<void>) => {
    const spared = node();
    const ids = cluster.nodeIds.filter((id) => (id === spared) === (count === 1));
    for (const id of ids) await cluster.kill(id);
    await Promise.all([meanwhile(), sleep(outageMs)]);
    await Promise.all(ids.map((id) => cluster.startNode(id)));
  };
  const leader = async (meanwhile: () => Promise<void>) => {
    const name = await cluster.leader();
    await cluster.killCoordinator(name);
    await meanwhile();
    await cluster.startCoordinator(name);
  };
  const everything = async (meanwhile: () => Promise<void>) => {
    await cluster.killAll();
    await meanwhile();
    await cluster.startAll();
  };
  return {
    leader,
    node: nodes(1, 0),
    everything,
    majority: nodes(2, 3_000),
    longOutage: nodes(2, LONG_OUTAGE_MS),
  };
}

test(
  `every accepted job is finished, whatever happens to processes, clocks and the cluster (seed ${SEED})`,
  { timeout: DURATION_MS + 900_000 },
  async () => {
    const { cluster, kv, fleet } = await startAll({ coordinators: 2 });
    const { below, oneOf, clock } = chooser(SEED);
    const faults = faultsOf(cluster, () => oneOf(cluster.nodeIds));
    const producer = (): Member => {
      const adds = Array.from({ length: 10 }, () => oneOf(ALL_KINDS));
      return fleet.start({ role: "producer", adds, ...clock(), diesAt: oneOf([undefined, 1 + below(60)]) });
    };
    const worker = (): Member =>
      fleet.start({ ...SHORT_LIVED, ...clock(), diesAt: oneOf([undefined, 1 + below(100)]) });

    // These start without a cluster. One of them also has to close without it.
    let steady: readonly Member[] = [];
    let ahead: readonly Member[] = [];
    await faults.everything(async () => {
      steady = [fleet.start({ role: "worker", skewMs: -SKEW_MS }), fleet.start({ role: "listener" })];
      ahead = [fleet.start({ role: "producer", adds: ALL_KINDS, skewMs: SKEW_MS })];
      await fleet.ended(fleet.start({ ...SHORT_LIVED, lifeMs: 200, isImpatient: true }));
      for (const member of [...steady, ...ahead]) await fleet.logged(member, "created");
    });
    await fleet.ended(...ahead);
    await fleet.ended(fleet.start({ role: "producer", adds: ["unique", "distant", "delayed"], skewMs: -SKEW_MS }));

    const endAtMs = performance.now() + DURATION_MS;
    const injected: Record<string, number> = {};
    const round = async (name: keyof typeof faults): Promise<void> => {
      injected[name] = (injected[name] ?? 0) + 1;
      await cluster.healthy();
      await cluster.standbys(1);
      const members = [producer(), worker()];
      await fleet.logged(members[0] as Member, "accepted");
      await faults[name](async () => {
        if (DURATION_MS === 0) return;
        members.push(producer(), worker());
        await fleet.ended(fleet.start({ ...SHORT_LIVED, ...clock(), lifeMs: below(2_000), isImpatient: true }));
      });
      await fleet.ended(...members);
    };
    await round("leader");
    await round("node");
    while (performance.now() < endAtMs)
      await round(
        below(20) === 0 ? "longOutage" : oneOf(["leader", "leader", "node", "node", "everything", "majority"] as const),
      );

    // The worker and the listener from the first outage still do their work.
    const [steadyWorker, listener] = steady as [Member, Member];
    const queue = new (withBackend(bullmqBackend(kv)).Queue)("mail", { connection: {} });
    await queue.add("job", { tag: "last" }, { jobId: "last" });
    await fleet.logged(listener, "heard");
    await queue.close();
    await fleet.close(steadyWorker, listener);

    // A producer dies within a flow and a worker with its jobs. Only short-lived workers follow.
    await fleet.ended(fleet.start({ role: "producer", adds: ["wideFlow"], diesAfterCommit: 3, skewMs: SKEW_MS }));
    await fleet.ended(fleet.start({ role: "worker", skewMs: SKEW_MS, diesInJob: 10 }));
    const workOnce = async (): Promise<string[]> => {
      await fleet.ended(fleet.start({ ...SHORT_LIVED, ...clock() }));
      return await fleet.unfinished();
    };
    await expect.poll(workOnce, { timeout: PATIENCE_MS }).toEqual([]);
    const figures = await fleet.check();
    console.log(`seed ${SEED}: ${JSON.stringify({ ...figures, injected })}`);
    expect(figures["flowsOfDeadProducers"]).toBeGreaterThan(0);
  },
);

test.skipIf(!hasReleases())("the previous release and today share a queue on its servers", async () => {
  const release = buildRelease(PREVIOUS_RELEASE);
  const build = pathToFileURL(`${release}/`).href;
  const { fleet } = await startAll({ nodes: 1, build: release });
  await fleet.ended(fleet.start({ role: "producer", adds: KINDS, build }));
  // Each kind of worker dies with jobs, which the other kind or its own may recover.
  await fleet.ended(
    fleet.start({ role: "worker", diesInJob: 10, build }),
    fleet.start({ role: "worker", diesInJob: 10, skewMs: SKEW_MS }),
    fleet.start({ role: "producer", adds: ALL_KINDS, skewMs: SKEW_MS }),
  );
  const workers = [fleet.start({ role: "worker", build }), fleet.start({ role: "worker", skewMs: -SKEW_MS })];
  for (const worker of workers) await fleet.logged(worker, "created");
  await fleet.ended(fleet.start({ role: "producer", adds: KINDS, build }));
  await expect.poll(() => fleet.unfinished(), { timeout: PATIENCE_MS, interval: 250 }).toEqual([]);
  await fleet.close(...workers);
  expect(await fleet.check()).toMatchObject({ killed: 2 });
});
