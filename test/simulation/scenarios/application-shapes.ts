// Scenarios with applications on top of the client library. The others are in shapes.ts.
import { constantId } from "../mutants/thresholds.ts";
import { embedded } from "./embedded-shape.ts";
import type { ApplicationPlan } from "../workloads/applications.ts";
import { COUNTER } from "../workloads/operations.ts";
import { between, chance, pick, type Random } from "../world/random.ts";
import { type Fault, quiet, type Scenario, SERVED_MIN } from "./scenario.ts";

/** The base of these shapes. Other clients are nearly idle. */
function only(random: Random, keys: number, applications: ApplicationPlan): Scenario {
  const scenario = quiet(random, keys);
  return {
    ...scenario,
    clients: { ...scenario.clients, clients: 1, operations: 5, pauseMsMax: 1_000 },
    applications,
    transactors: undefined,
    spareNodes: 0,
    standbys: 1,
  };
}

/** Clients take turns with a lock, while answers are slow and leaders change (U4). */
function locking(random: Random): Scenario {
  return {
    ...only(random, 1, { does: "locks", clients: 4, rounds: 6, pauseMsMax: 1_000, timeoutMs: 5_000 }),
    faults: pick<readonly Fault[]>(random, [
      ["delay answers"],
      [
        "wrong clock",
        "restart machine",
        "crash node",
        "pause node",
        "partition",
        "break connections",
        "crash coordinator",
        "hand over",
      ],
    ]),
    faultEveryMs: pick(random, [0, 1_000, 4_000]),
    delayMsMax: pick(random, [3, 80]),
    syncMsMax: pick(random, [3, 300]),
    downMsMax: 1_000,
  };
}

/**
 * Clients move money between accounts, through the Redis port, while some slots have no majority
 * for a moment, or move. Some of their commits have the most keys (payroll.ts).
 */
function transferring(random: Random): Scenario {
  const timeoutMs = pick(random, [300, 1_000]);
  return {
    ...only(random, 1, { does: "transfers", clients: between(random, 2, 4), rounds: 15, pauseMsMax: 300, timeoutMs }),
    slots: 16,
    nodes: between(random, 3, 6),
    faults: ["pause node", "partition", "crash node", "crash coordinator"],
    faultEveryMs: pick(random, [300, 1_000]),
    delayMsMax: pick(random, [3, 20]),
    downMsMax: 2_000,
    spareNodes: 1,
    changes: pick(random, [0, 3]),
  };
}

/**
 * Clients send several operations on one key without waiting, and the leader dies or stops before
 * its answers arrive.
 */
function pipelining(random: Random): Scenario {
  const keys = between(random, 1, 3);
  const { fault, faultEveryMs, ...pace } = chance(random, 0.5)
    ? ({ fault: "lose answers", faultEveryMs: 500, rounds: 12, pauseMsMax: 100 } as const)
    : ({ fault: "stop leader", faultEveryMs: 150, rounds: 25, pauseMsMax: 5 } as const);
  const scenario = only(random, keys, { does: "pipelines", clients: 4, timeoutMs: 5_000, ...pace });
  const counters = chance(random, 0.5) ? [COUNTER] : [];
  return {
    ...scenario,
    clients: { ...scenario.clients, keys: [...scenario.clients.keys, ...counters], gets: 0.2, updates: 0.15 },
    faults: [fault],
    faultEveryMs,
    delayMsMax: pick(random, [3, 20]),
  };
}

/**
 * Pipelined writes with every option are retried, at the same leader and at its successors. Many are
 * refused, because their conditions fail (C8).
 */
function retrying(random: Random): Scenario {
  const plan = { does: "cutPipelines", clients: 3, rounds: 20, pauseMsMax: 30, timeoutMs: 5_000 } as const;
  const scenario = only(random, between(random, 2, 5), plan);
  return {
    ...scenario,
    clients: {
      ...scenario.clients,
      keys: [...scenario.clients.keys, COUNTER],
      levelAll: pick(random, [0.2, 0.8]),
      previous: pick(random, [0.2, 0.7]),
      longValues: 0.5,
      updates: pick(random, [0.2, 0.2, 0.8]), // few plain puts leave long chains of receipts (C21)
      deletes: 0.15,
      expiring: pick(random, [0, 0.3]),
    },
    pubsub: false,
    faults: pick<readonly Fault[]>(random, [
      [],
      ["stop leader", "hand over"],
      ["lose writes", "lose answers", "lose acknowledgements"],
      ["stop leader", "stall disk", "part leader"],
    ]),
    faultEveryMs: pick(random, [200, 600]),
    lateness: pick(random, [0, 0.5]),
    syncMsMax: pick(random, [3, 30]),
  };
}

/** Clients write after seconds of silence, to a leader that may have hung meanwhile (C8). */
function sporadic(random: Random): Scenario {
  return {
    ...only(random, 5, { does: "pipelines", clients: 4, rounds: 8, pauseMsMax: 4_000, timeoutMs: 10_000 }),
    faults: pick<readonly Fault[]>(random, [["stop leader"], ["freeze leader"], ["pause coordinator", "hand over"]]),
    faultEveryMs: pick(random, [500, 2_000]),
    downMsMax: 4_000,
    delayMsMax: pick(random, [3, 20]),
  };
}

/**
 * The leader reaches no storage node for a long time, and its standby does. So the standby has to
 * lead, and clients are served again within seconds.
 */
function secluded(random: Random): Scenario {
  const scenario = only(random, 5, { does: "pipelines", clients: 4, rounds: 10, pauseMsMax: 500, timeoutMs: 5_000 });
  return {
    ...scenario,
    clients: { ...scenario.clients, clients: 0 },
    standbys: between(random, 1, 2),
    faults: ["seclude leader"],
    faultEveryMs: 1_000,
    servedMin: SERVED_MIN,
  };
}

/**
 * Clients are cut off or killed while they write, and the bytes of their closed connections arrive
 * up to 20 s later (C14, C15).
 */
function retransmitting(random: Random): Scenario {
  return {
    ...only(random, 1, { does: "lateWrites", clients: 4, rounds: 3, pauseMsMax: 300, timeoutMs: 2_000 }),
    faults: pick<readonly Fault[]>(random, [[], ["hand over", "crash coordinator", "pause node", "pause coordinator"]]),
    faultEveryMs: 4_000,
    lateness: 1,
    delayMsMax: pick(random, [3, 20]),
  };
}

/** Redis ports publish and subscribe while leaders die, hang, or are deposed unawares (P1–P6). */
function publishing(random: Random): Scenario {
  const scenario = quiet(random, 1);
  return {
    ...scenario,
    clients: { ...scenario.clients, clients: 1, operations: 15, pauseMsMax: 1_500 },
    transactors: undefined,
    pubsub: true,
    spareNodes: 0,
    standbys: between(random, 1, 2),
    faults: pick<readonly Fault[]>(random, [
      ["strand leader", "split nodes"],
      ["seclude leader", "break connections"],
      ["freeze leader", "rival coordinator", "sleep"],
      ["lose answers", "delay answers"],
      ["hand over", "crash coordinator", "partition", "one-way partition"],
    ]),
    faultEveryMs: pick(random, [1_500, 4_000]),
    breakage: pick(random, [0, 0.005]),
    lateness: 1,
    delayMsMax: pick(random, [3, 20]),
  };
}

/** Operators add and revoke tokens while leaders change and nodes restart (A1, A4, A5). */
function revoking(random: Random): Scenario {
  return {
    ...only(random, 1, { does: "tokens", clients: 3, rounds: 20, pauseMsMax: 800, timeoutMs: 2_000 }),
    slots: 16,
    nodes: pick(random, [2, 3, 3, 7]),
    faults: pick<readonly Fault[]>(random, [
      ["crash coordinator", "crash node", "partition"],
      ["strand leader", "split nodes", "crash node"],
      ["hand over", "rival coordinator", "pause coordinator", "one-way partition", "crash node"],
      ["power cut", "seclude leader", "pause node"],
    ]),
    faultEveryMs: pick(random, [500, 1_500]),
    delayMsMax: pick(random, [3, 40]),
    downMsMax: 4_000,
  };
}

/** Clients add to streams and read them. Short timeouts leave many outcomes unknown (S1–S4). */
function streaming(random: Random): Scenario {
  const timeoutMs = pick(random, [150, 400, 2_000, 20_000]);
  const pauseMsMax = pick(random, [10, 500]);
  return {
    ...only(random, 1, { does: "streams", clients: between(random, 2, 4), rounds: 8, pauseMsMax, timeoutMs }),
    slots: 16,
    nodes: between(random, 3, 5),
    faults: pick<readonly Fault[]>(random, [
      ["lose answers", "delay answers"],
      ["break connections", "crash coordinator", "hand over"],
      ["pause node", "partition", "crash node", "pause coordinator"],
      ["strand leader", "one-way partition", "power cut"],
    ]),
    faultEveryMs: pick(random, [300, 1_000]),
    lateness: pick(random, [0, 1]),
    delayMsMax: pick(random, [3, 20]),
    syncMsMax: pick(random, [3, 100]),
    downMsMax: 2_000,
  };
}

/** The same faults, while a stream is deleted beneath its readers, and grows again (S5, S6). */
function refilling(random: Random): Scenario {
  const pauseMsMax = pick(random, [30, 300]);
  const applications = { does: "refills", clients: 3, rounds: 15, pauseMsMax, timeoutMs: 2_000 } as const;
  return { ...streaming(random), applications };
}

/** The same faults, while clients call `delete` beside each other's adds (S7). */
function erasing(random: Random): Scenario {
  const pauseMsMax = pick(random, [5, 100]);
  const applications = { does: "erases", clients: 4, rounds: 15, pauseMsMax, timeoutMs: 2_000 } as const;
  return { ...streaming(random), applications };
}

/** Two releases use a collection while its indexes change, and SQLite judges them (I1–I13). */
function collections(random: Random): Scenario {
  const timeoutMs = pick(random, [400, 2_000]);
  const pageKeys = constantId("shared/client/collections/store/walk.ts", "PAGE_KEYS");
  const mergedEntries = constantId("shared/client/collections/queries/merge.ts", "MERGED_ENTRIES_MAX");
  const cluster: Scenario = {
    ...only(random, 1, { does: "collections", clients: 1, rounds: 1, pauseMsMax: 0, timeoutMs }),
    nodes: pick(random, [1, 3, 3, 4]),
    zones: false,
    faults: pick<readonly Fault[]>(random, [
      ["lose answers", "delay answers", "lose writes"],
      ["break connections", "stop leader", "hand over"],
      ["pause node", "partition", "crash node", "crash coordinator"],
      ["lose acknowledgements", "strand leader", "power cut"],
    ]),
    breakage: pick(random, [0, 0, 0.002]),
    lateness: pick(random, [0, 1]),
  };
  const scenario = chance(random, 0.2) ? embedded(random, cluster) : cluster;
  return {
    ...scenario,
    // Filled disks stay full until the clients are done, and these need their writes to finish.
    faults: scenario.faults.map((fault) => (fault === "fill disks" ? "disk full" : fault)),
    faultEveryMs: pick(random, [1_200, 2_500]),
    downMsMax: 1_000,
    // With most thresholds lowered, the walks make a run five times as long.
    thresholdShare: pick(random, [0, 0.05, 0.2]),
    thresholds: {
      ...(chance(random, 0.6) && { [pageKeys]: between(random, 5, 40) }),
      ...(chance(random, 0.25) && { [mergedEntries]: between(random, 2, 4) }),
    },
    quorumReaders: false,
    pubsub: false,
  };
}

/** Transactions read ranges, while leaders change and slots move (R1–R8). */
function booking(random: Random): Scenario {
  const timeoutMs = pick(random, [300, 2_000]);
  const pauseMsMax = pick(random, [10, 100, 400]);
  const cluster: Scenario = {
    ...only(random, 1, { does: "bookings", clients: between(random, 2, 4), rounds: 10, pauseMsMax, timeoutMs }),
    nodes: between(random, 3, 5),
    faults: pick<readonly Fault[]>(random, [
      ["lose answers", "delay answers", "lose writes"],
      ["break connections", "stop leader", "hand over"],
      ["pause node", "partition", "crash node", "crash coordinator"],
      ["lose acknowledgements", "strand leader", "power cut"],
      ["pause coordinator", "rival coordinator", "one-way partition", "stall disk"],
    ]),
    faultEveryMs: pick(random, [300, 1_000]),
    lateness: pick(random, [0, 1]),
    delayMsMax: pick(random, [3, 20]),
    syncMsMax: pick(random, [3, 30]),
    downMsMax: 2_000,
    spareNodes: 1,
    changes: pick(random, [0, 0, 3]),
  };
  // An intent names a slot that its transaction does not change.
  return { ...(chance(random, 0.25) ? embedded(random, cluster) : cluster), slots: 16 };
}

/** Writes in doubt meet scanning transactions, whose leader dies after their commit (C21). */
function invoicing(random: Random): Scenario {
  const timeoutMs = pick(random, [2_000, 10_000]);
  return {
    ...only(random, 1, { does: "invoices", clients: 1, rounds: 5, pauseMsMax: 500, timeoutMs }),
    // An intent names a slot that its transaction does not change.
    slots: 16,
    nodes: pick(random, [3, 3, 4]),
    zones: false,
    faults: pick<readonly Fault[]>(random, [
      [],
      [],
      [],
      ["hand over", "break connections"],
      ["pause node", "stall disk"],
    ]),
    faultEveryMs: 3_000,
    lateness: pick(random, [0, 1]),
    delayMsMax: pick(random, [1, 3, 20]),
    syncMsMax: pick(random, [3, 30]),
    quorumReaders: false,
    pubsub: false,
  };
}

/** One of two copies ends and starts in any order, and nothing else fails (M11). */
function relapsing(random: Random): Scenario {
  const scenario = only(random, 1, {
    does: "endsAndStarts",
    clients: 1,
    rounds: 2,
    pauseMsMax: 500,
    timeoutMs: 15_000,
  });
  return {
    ...scenario,
    clients: { ...scenario.clients, clients: 0 },
    slots: 16,
    nodes: pick(random, [2, 2, 3, 4]),
    copies: 2,
    zones: false,
    holds: 0,
    thresholds: {
      [constantId("coordinator/core/rebalance/change.ts", "NONEMPTY_SLOTS_MAX")]: pick(random, [1, 1, 2, 512]),
      // Too many keys for an early drop.
      ...(chance(random, 0.3) && { [constantId("shared/limits.ts", "MOVE_KEYS_MAX")]: 2 }),
    },
    servedMin: SERVED_MIN,
    quorumReaders: false,
    pubsub: false,
  };
}

/** Transactions compete for one counter. Half of the runs have no fault, and must be fair (T17). */
function contending(random: Random): Scenario {
  const applications = {
    does: "busyCounter",
    clients: between(random, 1, 4),
    rounds: 1,
    pauseMsMax: 10,
    timeoutMs: 2_000,
  } as const;
  const scenario = { ...booking(random), applications };
  if (chance(random, 0.5)) return scenario;
  return { ...scenario, faults: [], faultEveryMs: 0, zones: false, changes: 0, servedMin: SERVED_MIN };
}

/** Transactions compete in groups, which share a partition or their names. Nothing fails (T17). */
function neighbouring(random: Random): Scenario {
  const scenario = only(random, 1, { does: "neighbours", clients: 1, rounds: 1, pauseMsMax: 10, timeoutMs: 2_000 });
  return { ...scenario, slots: 16, zones: false, holds: 0, servedMin: SERVED_MIN, quorumReaders: false, pubsub: false };
}

/**
 * Live queries read what other clients write, under the faults of `booking` (W16, W17). In a quarter
 * of the runs, the clocks are wrong, too.
 */
function viewing(random: Random): Scenario {
  const applications = {
    does: "liveQueries",
    clients: between(random, 1, 3),
    rounds: 1,
    pauseMsMax: 10,
    timeoutMs: pick(random, [1_000, 5_000]),
  } as const;
  const scenario = { ...booking(random), applications, faultEveryMs: pick(random, [0, 500, 1_500, 1_500]) };
  // Filled disks stay full until the clients are done, and these need their writes to finish.
  const faults = scenario.faults.map((fault) => (fault === "fill disks" ? "disk full" : fault));
  const wrongClocks = chance(random, 0.25);
  return {
    ...scenario,
    clients: { ...scenario.clients, wrongClocks },
    faults: wrongClocks ? [...faults, "wrong clock", "clocks jump", "clocks jump"] : faults,
    quorumReaders: false,
    pubsub: false,
  };
}

export const APPLICATION_SHAPES = {
  locking,
  transferring,
  pipelining,
  retrying,
  sporadic,
  secluded,
  retransmitting,
  publishing,
  revoking,
  streaming,
  refilling,
  erasing,
  collections,
  booking,
  invoicing,
  relapsing,
  contending,
  neighbouring,
  viewing,
} as const;
