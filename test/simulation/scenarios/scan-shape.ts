// The shapes for scans and direct reads. The others are in shapes.ts.
import { constantId } from "../mutants/thresholds.ts";
import { between, chance, pick, type Random } from "../world/random.ts";
import { rotting } from "./damage-shape.ts";
import { embedded } from "./embedded-shape.ts";
import { anyScenario, quiet, type Scenario, withCollection } from "./scenario.ts";

/** A key that is listed with a tombstone often has a value when it is read (C12). */
export function flickering(random: Random): Scenario {
  const scenario = quiet(random, 5);
  const keys = scenario.clients.keys.map((key) => `list~${key}`);
  return {
    ...scenario,
    clients: { ...scenario.clients, keys, clients: 8, operations: 60, pauseMsMax: 2, deletes: 0.5 },
    transactors: undefined,
    scanned: "list~",
    counted: "list~",
    faults: ["lose writes"],
    faultEveryMs: pick(random, [200, 1_000]),
    delayMsMax: pick(random, [3, 20]),
  };
}

/** Many keys with separators, so slots get keys with new stems after they have a filter (N15). */
export function separated(random: Random): Scenario {
  const base = pick(random, [anyScenario, anyScenario, rotting])(random);
  const rests = [":name", "/語-😀", ":orders~1", ""];
  const added = Array.from({ length: 24 }, (_, number) => `user:${number >> 1}${pick(random, rests)}.${number}`);
  const clients = { ...base.clients, keys: [...base.clients.keys, ...added], pauseMsMax: pick(random, [100, 500]) };
  const plain = { ...base, clients, scanned: "user:" };
  const scenario = chance(random, 0.4) ? withCollection(random, plain) : plain;
  return chance(random, 0.25) ? embedded(random, scenario) : scenario;
}

/**
 * Direct reads follow commits, while journals, keys and reads overtake each other (Q3). Every value
 * counts as large, so it takes the second connection, and its journal is emptied at once.
 */
export function overtaking(random: Random): Scenario {
  const scenario = quiet(random, 1);
  return {
    ...scenario,
    zones: false,
    clients: { ...scenario.clients, clients: 1, operations: 5 },
    transactors: { clients: between(random, 1, 2), operations: 80, pauseMsMax: 20, timeoutsMs: [1_000], retryMsMax: 0 },
    thresholds: {
      [constantId("storage-node/core/direct-reads.ts", "CLIENT_READ_BYTES_MAX")]: 16 * 1024,
      [constantId("coordinator/core/replicas/link.ts", "BULK_BYTES_MIN")]: 1,
      [constantId("shared/limits.ts", "JOURNAL_BYTES_MAX")]: 1,
      [constantId("coordinator/core/transactions/transaction.ts", "DEFERRED_BYTES_MAX")]: 0,
    },
    holds: pick(random, [0.05, 0.15]),
    faults: ["break connections", "crash node"],
    faultEveryMs: pick(random, [0, 0, 1_000]),
    downMsMax: 300,
    delayMsMax: 1,
    syncMsMax: 1,
  };
}

/** After each outage, scans meet replicas that have missed different writes (C12). */
export function returning(random: Random): Scenario {
  const scenario = quiet(random, 1);
  return {
    ...scenario,
    slots: pick(random, [4, 16]),
    nodes: pick(random, [3, 3, 3, 5]),
    spareNodes: 0,
    zones: false,
    standbys: 1,
    clients: { ...scenario.clients, clients: 1, operations: 5 },
    transactors: undefined,
    freshKeys: {
      keys: 300,
      scanPauseMsMax: 0,
      atomic: pick(random, [0, 0, 0.5]),
      deletes: 0.7,
      expiring: { first: 0.1, second: 0.4 },
    },
    outages: true,
    syncMsMax: pick(random, [30, 60]),
  };
}

/**
 * The same while transactions make reservations last. Recovery is slow, and background work begins
 * before its end, so the sweep meets slots whose journals are unread (E6).
 */
export function reserving(random: Random): Scenario {
  return {
    ...returning(random),
    slots: 64,
    nodes: 3,
    freshKeys: { keys: 200, scanPauseMsMax: 10_000, atomic: 0.9, deletes: 0.05, expiring: { first: 1, second: 0.1 } },
    thresholds: {
      [constantId("coordinator/core/leader.ts", "CLIENTS_FIRST_MS")]: 0,
      [constantId("coordinator/core/repair/expiry.ts", "ROUND_MS")]: 100,
    },
    syncMsMax: pick(random, [100, 150]),
  };
}
