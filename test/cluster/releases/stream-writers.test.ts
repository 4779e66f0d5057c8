// The simulator's random workload for streams, with the real client libraries of earlier releases
// beside today's, on links that stall and break.
//
// The writers of 0.4 and 0.5 number their messages themselves. They write the head, take the
// stream's lock after two conflicts (S2), and rewrite the head to shut out a lost commit. A busy
// writer of today would starve them if it ignored that lock. No client deletes a stream, which
// docs/old-releases.md forbids beside them.
import { expect, onTestFinished, test } from "vitest";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { isFinal } from "../../../shared/client/requests/retries/retry-transient.ts";
import type { KvError } from "../../../shared/errors.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { sleep } from "../../simulation/workloads/application.ts";
import { StreamUsers } from "../../simulation/workloads/streams.ts";
import { between, chance, pick, type Random, streamsOf } from "../../simulation/world/random.ts";
import { LONG } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon, until } from "../../support/polling.ts";
import { buildRelease, clientOf, hasReleases, RELEASES } from "../../support/processes/release.ts";
import { SEED } from "../../support/seed.ts";
import { type SlowLink, slowLink } from "../../support/slow-link.ts";
import { startCluster } from "../../support/test-cluster.ts";
import { toArray } from "../../support/to-array.ts";

const PROGRAMS = Number(process.env["PROGRAMS"] ?? (LONG ? 20 : 3));
const ROUNDS = 10;
const NUMBERING = [RELEASES.fifth, RELEASES.sixth];
const LATER = Object.values(RELEASES).slice(Object.values(RELEASES).indexOf(RELEASES.seventh));
/** A stall of its link can outlast the short one. */
const TIMEOUTS_MS = [400, PATIENT.timeoutMs];
const STALL_MS_MAX = 800;
const seeds = Array.from({ length: PROGRAMS }, (_, program) => SEED + program);

async function connectTo(link: SlowLink, release: string | undefined, timeoutMs: number): Promise<KvClient> {
  const library = release === undefined ? { connect } : await clientOf(buildRelease(release));
  return await soon(() => library.connect([link.address], { timeoutMs }));
}

/** Holds the responses back now and then, and loses some of them. */
async function disturb(link: SlowLink, random: Random, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    await sleep(between(random, 100, 1_000), signal);
    link.bytesPerMs = 0;
    await sleep(random() * STALL_MS_MAX, signal);
    if (chance(random, 0.5)) link.cut();
    link.bytesPerMs = Infinity;
  }
}

/** A client gives up its connection to a starved leader. Only an older message then settles an add (S3). */
async function addWithoutPause(kv: KvClient, signal: AbortSignal): Promise<void> {
  let hasOlderMessage = false;
  for (let number = 0; !signal.aborted; number++) {
    try {
      await kv.stream("chat").add(`busy/${number}`);
      hasOlderMessage = true;
    } catch (error) {
      if (hasOlderMessage || !isFinal(error) || (error as KvError).outcome !== "unknown") throw error;
    }
  }
}

test.skipIf(!hasReleases()).each(seeds)("seed %i: writers and readers of all releases share streams", async (seed) => {
  const randomOf = streamsOf(seed);
  const random = randomOf("plan");
  const releases = [...NUMBERING, pick(random, NUMBERING), pick(random, LATER), undefined, undefined];
  // A build blocks the event loop.
  for (const release of releases) if (release !== undefined) buildRelease(release);
  const cluster = await startCluster({ nodes: pick(random, [1, 3])! });
  onTestFinished(() => cluster.close());
  const near = await cluster.connect();
  const trace = [`the clients are of ${releases.map((release) => release ?? "today").join(", ")}`];
  const timers = {
    get now() {
      return monotonicMs();
    },
  };
  const users = new StreamUsers({ world: { timers, trace: (text) => void trace.push(text) } });
  const links: SlowLink[] = [];
  const rounds: (() => Promise<void>)[] = [];
  for (const [number, release] of releases.entries()) {
    // With less bandwidth than the busy writer fills, a reader could never catch up.
    const link = await slowLink(cluster.addresses[0]!, Infinity);
    onTestFinished(() => link[Symbol.dispose]());
    const kv = await connectTo(link, release, pick(random, TIMEOUTS_MS)!);
    onTestFinished(() => kv.close());
    links.push(link);
    rounds.push(users.begin(kv, number, randomOf(`client ${number}`)));
  }

  const stop = new AbortController();
  const background = Promise.all([
    addWithoutPause(near, stop.signal),
    ...links.map((link, number) => disturb(link, randomOf(`link ${number}`), stop.signal)),
  ]);
  const work = async (round: () => Promise<void>, number: number): Promise<void> => {
    for (let left = ROUNDS; left > 0 && users.violation === undefined; left--) {
      let hasEnded = false;
      await Promise.all([round().then(() => (hasEnded = true)), until(`a round of client ${number}`, () => hasEnded)]);
    }
  };
  const working = Promise.all(rounds.map(work)).finally(() => stop.abort());
  // Even after a failure, nothing may run on into the next file.
  await Promise.allSettled([working, background]);
  await Promise.all([working, background]);

  const stored = new Map((await toArray(near.scan({ values: true }))).map((entry) => [entry.key, entry.text()]));
  expect(users.violation ?? users.judge((key) => stored.get(key)), trace.join("\n")).toBeUndefined();
});
