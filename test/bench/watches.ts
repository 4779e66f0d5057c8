// Measures many watches on one client: how long they take to open, what they cost while idle, and
// how soon they resume after the leader is killed. First 10,000 readers of streams, then as many
// watches as a leader allows.
import { setTimeout as sleep } from "node:timers/promises";
import { connect, KvError, type LiveMap } from "../../shared/client/client.ts";
import { WATCHES_MAX } from "../../shared/limits.ts";
import { until } from "../support/polling.ts";
import { IMPATIENT } from "../support/patient.ts";
import { ClusterProcess } from "../support/processes/cluster-process.ts";
import { mustBeZero, OURS, type Single, withLimit } from "./report/figures.ts";
import { cpuSeconds, residentMiB } from "./systems/process-figures.ts";

const STREAMS = 10_000;
/**
 * A reader does not show the state of its watch. These live copies queue behind the readers, and
 * do.
 */
const PROBES = 500;
const RESUME_MS_MAX = 10_000;
const SETTLE_MS = 1_500;
const IDLE_MS = 4_000;
const ADDS_AT_ONCE = 500;
const PATIENT = { timeoutMs: 60_000 };

type Note = (line: string) => void;

export async function watches(note: Note): Promise<Single[]> {
  const cluster = await ClusterProcess.start({ nodes: 3, coordinators: 2, ...IMPATIENT });
  try {
    const limit = await atTheLimit(cluster, note); // first, while the leader's heap is small
    return [...(await streams(cluster, note)), ...limit];
  } finally {
    await cluster.close();
  }
}

async function streams(cluster: ClusterProcess, note: Note): Promise<Single[]> {
  await using kv = await connect(cluster.addresses, PATIENT);
  await using writer = await connect(cluster.addresses, PATIENT);
  const name = `${OURS}: ${STREAMS} readers of streams`;
  const rooms = Array.from({ length: STREAMS }, (_, index) => `room:${index}`);
  const addToAll = async (message: string): Promise<void> => {
    for (let start = 0; start < STREAMS; start += ADDS_AT_ONCE)
      await Promise.all(rooms.slice(start, start + ADDS_AT_ONCE).map((room) => writer.stream(room).add(message)));
  };
  note(`watches · adding to ${STREAMS} streams …`);
  await addToAll("hello");

  const openedAt = performance.now();
  const next = rooms.map((room) => kv.stream(room).read({ after: 1 })[Symbol.asyncIterator]().next());
  await until("the watches of all readers", async () => {
    const { clients } = await cluster.call({ op: "clients" });
    return clients.find(({ watches: count }) => count === STREAMS);
  });
  const probes = await Promise.all(rooms.slice(-PROBES).map((room) => kv.live({ prefix: `${room}~probe` })));
  const openMs = Math.round(performance.now() - openedAt);
  const idle = await idleCost(cluster, name);

  note("watches · killing the leader …");
  const leader = await cluster.leader();
  const killedAt = performance.now();
  await cluster.killCoordinator(leader);
  const written = await writer.put("after the failover", "1");
  await Promise.all(probes.map((probe) => probe.waitFor(written)));
  const resumeMs = Math.round(performance.now() - killedAt);

  await addToAll("again");
  const wrong = (await Promise.all(next)).filter(({ value }) => value?.id !== 2).length;
  return [
    { name: `${name}, until all wait for messages`, value: openMs, unit: "ms" },
    ...idle,
    withLimit({ name: `${name}, leader killed, until all have resumed`, value: resumeMs, unit: "ms" }, RESUME_MS_MAX),
    mustBeZero(`${name}, without the next message`, wrong, "readers"),
  ];
}

async function atTheLimit(cluster: ClusterProcess, note: Note): Promise<Single[]> {
  await using kv = await connect(cluster.addresses, PATIENT);
  const name = `${OURS}: ${WATCHES_MAX} live copies`;
  const leader = await leaderPid(cluster);
  note(`watches · opening ${WATCHES_MAX} live copies …`);
  const [startedAt, beforeMiB] = [performance.now(), residentMiB(leader)];
  // Half of them have a partition of their own. The others have keys in any slot.
  const prefixOf = (index: number): string => `user:${index}${index % 2 === 0 ? "~" : ":"}`;
  const copies = await Promise.all(
    Array.from({ length: WATCHES_MAX }, (_, index) => kv.live({ prefix: prefixOf(index) })),
  );
  const openMs = Math.round(performance.now() - startedAt);
  const idle = await idleCost(cluster, name);
  const bytes = Math.round(((residentMiB(leader) - beforeMiB) * 2 ** 20) / WATCHES_MAX);

  const refusal: unknown = await kv.live().catch((error: unknown) => error);
  if (refusal instanceof KvError) note(`watches · one more: ${refusal.code}: ${refusal.message}`);
  const last = copies.at(-1) as LiveMap;
  await last.waitFor(await kv.put(`${prefixOf(WATCHES_MAX - 1)}name`, "Ann"));
  return [
    { name: `${name}, until all are loaded`, value: openMs, unit: "ms" },
    ...idle,
    { name: `${name}, growth of the leader's resident memory, for each`, value: bytes, unit: "bytes" },
    mustBeZero(`${name}, that have missed a change`, 1 - last.size, "copies"),
    mustBeZero(`${name}, accepted beyond the limit`, refusal instanceof KvError ? 0 : 1, "copies"),
  ];
}

async function idleCost(cluster: ClusterProcess, name: string): Promise<Single[]> {
  const pids = { leader: await leaderPid(cluster), client: process.pid };
  await sleep(SETTLE_MS);
  const before = Object.values(pids).map(cpuSeconds);
  await sleep(IDLE_MS);
  return Object.entries(pids).map(([role, pid], index) => ({
    name: `${name}, idle, ${role}`,
    value: (100 * (cpuSeconds(pid) - (before[index] ?? 0)) * 1_000) / IDLE_MS,
    unit: "% of a core",
  }));
}

async function leaderPid(cluster: ClusterProcess): Promise<number> {
  return cluster.coordinatorOf(await cluster.leader()).child.pid ?? 0;
}
