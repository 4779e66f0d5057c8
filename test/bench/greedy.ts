// Measures how greedy clients affect other clients, and how much memory they cost. Each load gets a
// fresh cluster with default settings. Meanwhile, another client writes small values at a fixed
// rate.
import { GreedyClients, type Place } from "../support/load/greedy-clients.ts";
import { short } from "./report/figure-text.ts";
import type { GreedyFigure } from "./report/figures.ts";
import type { HoldfastStore } from "./systems/holdfast-store.ts";
import type { LoadProcess, RunFigures } from "./load/load-process.ts";
import { peakMiB, residentMiB } from "./systems/process-figures.ts";
import type { Systems } from "./systems/systems.ts";
import { keyOf, workload, type Workload } from "./load/workload.ts";

const MIB = 1024 * 1024;
const LARGE = { valueBytes: MIB, keys: 512 };
const ONE_CLIENT = workload("1 client × 8 puts of 1 MiB", "put", 8, LARGE);
/** Half of the sixteen clients. Each half runs in its own process. */
const EIGHT_CLIENTS = workload("8 clients × 8 puts of 1 MiB", "put", 64, { ...LARGE, connections: 8 });
/**
 * V8 stores text with emoji as UTF-16, which takes more memory. Few keys, so that most gets find a
 * value.
 */
const EMOJI: Workload = { ...EIGHT_CLIENTS, work: "mixed-50", character: "😀", keys: 32 };
const SMALL_TIMEOUT_MS = 2_000;
const SMALL = workload("small put", "put", 1, { timeoutMs: SMALL_TIMEOUT_MS });
const SMALL_PER_SECOND = 100;
const WARM_MS = 1_000;
const SAMPLE_MS = 100;
/** The large values that greedy clients read. */
const KEYS = Array.from({ length: 16 }, (_, number) => keyOf(number));
/** Just below the connection limits, which are 10,000 and 4,096, so that others can connect. */
const UNFINISHED_LINES = { coordinator: 9_900, node: 3_900 };

type Figure = Omit<GreedyFigure, "load" | "store">;

/** One cluster under one greedy load. */
interface Turn {
  readonly store: HoldfastStore;
  readonly writers: readonly [LoadProcess, LoadProcess];
  readonly others: LoadProcess;
  readonly measureMs: number;
}

type Load = (turn: Turn) => Promise<Figure[]>;

const LOADS: Readonly<Record<string, Load>> = {
  "16 clients × 8 puts of 1 MiB": largePuts,
  "20 connections × 240 gets, never read": crowd((clients, [coordinator]) => clients.neverRead(coordinator, keyOf(0))),
  "the same at a node": crowd((clients, [, node]) => clients.neverRead(node, keyOf(0))),
  "13,800 unfinished lines of 60 KB": crowd(async (clients, [coordinator, node]) => {
    await clients.neverEndLine(coordinator, UNFINISHED_LINES.coordinator);
    await clients.neverEndLine(node, UNFINISHED_LINES.node);
  }),
  "8 connections × 240 gets, read": crowd(async (clients, [coordinator, node]) => {
    await Promise.all([coordinator, node].map((place) => clients.askForMuch(place, KEYS)));
  }),
  "16 clients × 8 puts and gets of emoji": async (turn) => {
    const [beside] = await Promise.all([smallPuts(turn), both(turn, EMOJI)]);
    return beside;
  },
};

/** @param against Folder of another build to measure under the same loads. */
export async function greedy(
  systems: Systems,
  { against, seconds }: { readonly against: string | undefined; readonly seconds: number },
  note: (line: string) => void,
): Promise<GreedyFigure[]> {
  const processes = { writers: [systems.load(), systems.load()] as const, others: systems.load() };
  const builds = against === undefined ? [undefined] : [undefined, against];
  const figures: GreedyFigure[] = [];
  for (const [load, measured] of Object.entries(LOADS)) {
    for (const build of builds) {
      const store = await systems.holdfast(3, build);
      const found = await withPeaks(store, () => measured({ store, ...processes, measureMs: seconds * 1_000 }));
      const text = found.map(({ name, value }) => `${name} ${short(value)}`).join("; ");
      note(`greedy · ${load} · ${store.name}: ${text}`);
      figures.push(...found.map((figure) => ({ load, store: store.name, ...figure })));
      await systems.stop(store);
    }
  }
  return figures;
}

async function largePuts(turn: Turn): Promise<Figure[]> {
  const alone = rateOf([await run(turn, turn.writers[0], ONE_CLIENT)]);
  const [written, beside] = await Promise.all([both(turn, EIGHT_CLIENTS), smallPuts(turn)]);
  const clients = written.flatMap(({ byConnection = [] }) => byConnection);
  const average = clients.reduce((sum, count) => sum + count, 0) / clients.length;
  return [
    { name: "one client alone, MiB/s", value: alone },
    { name: "all clients, MiB/s", value: rateOf(written) },
    { name: "all clients / one client", value: rateOf(written) / alone, atLeast: 0.8 },
    { name: "slowest client / average", value: average > 0 ? Math.min(...clients) / average : 0, atLeast: 0.5 },
    ...beside,
  ];
}

/** A load of raw sockets at the coordinator, at a storage node, or at both. */
function crowd(begin: (clients: GreedyClients, places: readonly [Place, Place]) => Promise<void>): Load {
  return async (turn) => {
    const { cluster } = turn.store;
    await turn.others.fill(turn.store.target, KEYS.length, MIB);
    const clients = new GreedyClients();
    const beside = smallPuts(turn);
    try {
      await begin(clients, [
        { address: cluster.address, op: "get" },
        { address: cluster.addressOf("A"), op: "read" },
      ]);
      const figures = await beside;
      return [{ name: "greedy connections open at the end", value: clients.open }, ...figures];
    } finally {
      clients.close();
    }
  };
}

/** Measures the small puts of another client while the greedy load runs. */
async function smallPuts(turn: Turn): Promise<Figure[]> {
  const { operations, errors, p99Ms } = await run(turn, turn.others, SMALL, SMALL_PER_SECOND);
  const failed = Object.values(errors).reduce((sum, count) => sum + count, 0);
  const percent = (failed / Math.max(1, operations + failed)) * 100;
  return [
    { name: "small puts of others, % failed", value: percent, atMost: 0 },
    // A put that failed took at least as long as its timeout.
    {
      name: "small puts of others, p99 ms",
      value: percent >= 1 ? Math.max(SMALL_TIMEOUT_MS, p99Ms) : p99Ms,
      atMost: 250,
    },
  ];
}

async function both(turn: Turn, asked: Workload): Promise<RunFigures[]> {
  return await Promise.all(turn.writers.map((writer) => run(turn, writer, asked)));
}

/** Each turn gets a new seed. */
let seed = 3_000;

async function run(turn: Turn, load: LoadProcess, asked: Workload, ratePerSecond?: number): Promise<RunFigures> {
  const order = { target: turn.store.target, workload: asked, seed: ++seed, warmMs: WARM_MS };
  return await load.measure(
    { ...order, measureMs: turn.measureMs, ...(ratePerSecond !== undefined && { ratePerSecond }) },
    [],
  );
}

/** Operations per second. With values of 1 MiB, that is also MiB/s. */
function rateOf(runs: readonly RunFigures[]): number {
  return runs.reduce((sum, { operations, seconds }) => sum + operations / seconds, 0);
}

/** Adds the peak memory of the cluster's processes, and how many of them died. */
async function withPeaks(store: HoldfastStore, measured: () => Promise<Figure[]>): Promise<Figure[]> {
  const { roles } = store;
  const peaks: Record<string, number> = {};
  const sample = (): void => {
    for (const { role, pid } of roles) peaks[role] = Math.max(peaks[role] ?? 0, peakMiB(pid));
  };
  const timer = setInterval(sample, SAMPLE_MS); // the kernel discards the peak when a process ends
  try {
    const figures = await measured();
    sample();
    return [
      ...figures,
      { name: "coordinator, peak MiB", value: peaks["coordinator"] ?? 0, atMost: 512 },
      { name: "largest node, peak MiB", value: peaks["nodes"] ?? 0, atMost: 768 },
      { name: "processes that ended", value: roles.filter(({ pid }) => residentMiB(pid) === 0).length, atMost: 0 },
    ];
  } finally {
    clearInterval(timer);
  }
}
