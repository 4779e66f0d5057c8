// Helpers for tests that run a cluster of real processes: clients that load it, checks at the end,
// and cleaning up.
import { expect } from "vitest";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { PATIENT } from "../patient.ts";
import { closeClusters, type ClusterProcess } from "./cluster-process.ts";
import { LONG } from "../long.ts";
import { SEED } from "../seed.ts";
import { Load, type LoadOptions, type LoadReport } from "../load/load.ts";

const loads: Load[] = [];

/** Of each client. */
const CALLERS = LONG ? 12 : 6;

/** For a load beside a rebalance. Slots move slowly while clients are busy. */
export const FEW_CLIENTS: Partial<LoadOptions> = LONG ? PATIENT : { ...PATIENT, callers: 2, thinkMs: 50 };

/** Starts clients that use the cluster until `closeEverything`. */
export async function loadOn(cluster: ClusterProcess, options: Partial<LoadOptions> = {}): Promise<Load> {
  const load = await Load.start({
    addresses: cluster.addresses,
    seed: SEED, // decides what clients ask, but not the timing of processes
    callers: CALLERS,
    ...options,
  });
  loads.push(load);
  return load;
}

/** For `afterEach`, and for `afterAll` if tests share a cluster. @param but A cluster that stays */
export async function closeEverything(but?: ClusterProcess): Promise<void> {
  await Promise.all([...loads.splice(0).map((load) => load.close()), closeClusters(but)]);
}

/**
 * Reads all keys. No acknowledged write may be missing, no failed one may be there, and every key
 * must be linearizable.
 */
export async function expectKept(load: Load): Promise<void> {
  const { lost, risen, violation } = await load.verdict();
  expect({ lost, risen, violation }, `seed ${SEED}`).toEqual({ lost: [], risen: [], violation: undefined });
}

/** Every operation must have succeeded. The load needs the options `PATIENT`. */
export function expectAllServed({ failed, unknown, errors }: LoadReport): void {
  expect({ failed, unknown }, `seed ${SEED}: ${JSON.stringify([...errors])}`).toEqual({ failed: 0, unknown: 0 });
}

const FILL_AT_A_TIME = 1_000;
/** The name of a key that `fill` writes. */
export const filledKey = (index: number): string => `filled:${index}`;
const filledValue = (index: number): string => `${"x".repeat(100)} ${index}`;

/** Writes this many keys with values of 100 bytes. */
export async function fill(cluster: ClusterProcess, count: number): Promise<void> {
  await inPages(cluster, count, async (kv, index) => void (await kv.put(filledKey(index), filledValue(index))));
}

/** Every key that `fill` has written must have its value. */
export async function expectFilled(cluster: ClusterProcess, count: number): Promise<void> {
  const wrong: string[] = [];
  await inPages(cluster, count, async (kv, index) => {
    const entry = await kv.get(filledKey(index));
    if (entry?.text() !== filledValue(index)) wrong.push(filledKey(index));
  });
  expect(wrong).toEqual([]);
}

async function inPages(
  cluster: ClusterProcess,
  count: number,
  each: (kv: KvClient, index: number) => Promise<void>,
): Promise<void> {
  const kv = await connect(cluster.addresses, PATIENT);
  for (let from = 0; from < count; from += FILL_AT_A_TIME) {
    const size = Math.min(FILL_AT_A_TIME, count - from);
    await Promise.all(Array.from({ length: size }, (_, offset) => each(kv, from + offset)));
  }
  await kv.close();
}
