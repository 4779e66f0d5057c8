// The workloads of a comparison of two builds, and which of them the flags select.
import { NEW_CONNECTIONS } from "../connections.ts";
import type { Flags } from "../flags.ts";
import { turn as jobsTurn } from "../jobs.ts";
import { type LoadProcess, together } from "../load/load-process.ts";
import { LARGE, MAIN, OURS, QUICK_KEYS, SMALL, VALUE_BYTES, type Workload, workload } from "../load/workload.ts";
import { inNewCluster } from "../new-cluster.ts";
import { measureTurn, type Turn } from "../rounds.ts";
import { addOldMessages, READS, STREAM_TURNS } from "../streams.ts";
import type { Store } from "../systems/store.ts";
import type { Systems } from "../systems/systems.ts";
import { AT_ONCE, finishTogether, PROCESSES } from "../worker-processes.ts";

/** The running processes of one build. */
export interface Side {
  readonly store: Store;
  /** They run only this build's library: V8 would optimize shared code for the first of two. */
  readonly loads: readonly [LoadProcess, ...LoadProcess[]];
  /** How many keys were filled in, by the size of their values. */
  readonly filled: Map<number, number>;
  readonly systems: Systems;
}

export interface Trial {
  readonly name: string;
  /** It runs on `open`, and not on a cluster. */
  readonly isEmbedded?: true;
  /** Load processes. Default 1. */
  readonly processes?: number;
  /** Writes what the turns read. */
  readonly prepare?: (side: Side) => Promise<unknown>;
  readonly turn: (side: Side, ms: number) => Promise<Turn>;
}

function keys(asked: Workload, over: "library" | "rest" = "library"): Trial {
  return {
    name: asked.name,
    prepare: async ({ store, loads: [load], filled }) => {
      const bytes = asked.work === "get" ? asked.valueBytes : VALUE_BYTES;
      if ((filled.get(bytes) ?? 0) >= asked.keys) return;
      await load.fill(store.target, asked.keys, bytes);
      filled.set(bytes, asked.keys);
    },
    turn: async ({ store, loads: [load] }, measureMs) => {
      const target = over === "rest" ? { store: over, address: store.http ?? "" } : store.target;
      return [[asked.name, await measureTurn(load, { target, roles: store.roles }, asked, measureMs)]];
    },
  };
}

/** The callers of several processes compete for few keys. */
function busy(what: string, work: Workload["work"], callers: number, keys = 1): Trial {
  const name = `busy: ${what}, ${PROCESSES} × ${callers / PROCESSES} callers`;
  const asked = workload(name, work, callers / PROCESSES, { keys });
  return {
    name,
    processes: PROCESSES,
    turn: async ({ store, loads }, ms) => [
      [name, together(await Promise.all(loads.map((load) => measureTurn(load, store, asked, ms))))],
    ],
  };
}

function jobs(atOnce: number): Trial {
  const name = atOnce === 0 ? "jobs: from add to start" : `jobs added and finished, ${atOnce} at once`;
  return { name, turn: ({ store, loads: [load] }, ms) => jobsTurn(load, store, atOnce, ms) };
}

function embedded({ name, turn, ...trial }: Trial): Trial {
  return {
    ...trial,
    name: `embedded: ${name}`,
    isEmbedded: true,
    turn: async (side, ms) => (await turn(side, ms)).map(([row, figures]) => [`embedded: ${row}`, figures]),
  };
}

const FEW = SMALL.filter(({ inFlight }) => inFlight <= 64);

const QUICK: readonly Trial[] = [...FEW.map((asked) => keys({ ...asked, keys: QUICK_KEYS })), jobs(50), jobs(1)];

const USUAL: readonly Trial[] = [
  ...SMALL.map((asked) => keys(asked)),
  ...(["put", "get"] as const).map((work) => keys(workload(`REST ${work}, 64 connections`, work, 64), "rest")),
  keys(NEW_CONNECTIONS, "rest"),
  ...Object.entries(STREAM_TURNS).map(([name, turn]): Trial => ({
    name,
    processes: PROCESSES,
    ...(name === READS && { prepare: ({ store, loads: [load] }) => addOldMessages(load, store) }),
    turn: async ({ store, loads }, ms) => [[name, await turn(loads, store, ms)]],
  })),
  ...[50, 1, 0].map(jobs),
  ...[...FEW.map((asked) => keys(asked)), jobs(1)].map(embedded),
];

const TRANSACTIONS = ["get and put", "put only", "insert"] as const;
const NEW_CLUSTER = "jobs added, 1 at once, new cluster";
const WORKERS = `jobs finished, ${PROCESSES} × ${AT_ONCE / PROCESSES} at once`;

const ALL: readonly Trial[] = [
  ...USUAL,
  { name: NEW_CLUSTER, turn: async ({ systems, store }) => [[NEW_CLUSTER, await inNewCluster(systems, store)]] },
  // After the other jobs, because it leaves the queue filled.
  {
    name: WORKERS,
    processes: PROCESSES,
    turn: async ({ store, loads }, ms) => [[WORKERS, await finishTogether(loads, store, ms)]],
  },
  ...[...MAIN.filter((asked) => !SMALL.includes(asked)), ...OURS, ...LARGE].map((asked) => keys(asked)),
  ...[1, 64].flatMap((inFlight) =>
    TRANSACTIONS.map((work) => keys(workload(`transactions, ${inFlight} at once: ${work}`, work, inFlight))),
  ),
  ...[1, 64].map((inFlight) => embedded(keys(workload(`transactions, ${inFlight} at once`, "get and put", inFlight)))),
  busy("transactions on one key", "get and put", 100),
  busy("transactions on 50 keys", "get and put", 100, 50),
  busy("update of one record", "update", 4),
  busy("update of one record", "update", 100),
];

export function trialsFor({ only, quick }: Pick<Flags, "only" | "quick">): readonly Trial[] {
  return (quick ? QUICK : only === "" ? USUAL : ALL).filter(({ name }) => name.includes(only));
}
