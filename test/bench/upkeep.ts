// Measures how much slower puts get while the cluster moves data to a fourth node, and while it
// deletes many expired keys.
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type KvClient } from "../../shared/client/client.ts";
import type { OperationStatus } from "../../shared/protocol/answers/rebalance.ts";
import { until } from "../support/polling.ts";
import { meanOf, medianOf } from "./report/average.ts";
import { OURS, rateOf, type Single } from "./report/figures.ts";
import type { HoldfastStore } from "./systems/holdfast-store.ts";
import type { LoadProcess } from "./load/load-process.ts";
import { type Workload, workload } from "./load/workload.ts";

/** Number of keys, and of writes in flight. */
const KEYS = 200_000;
const WRITERS = 64;
const VALUE_BYTES = 100;
const WARM_MS = 500;
/** Length of one turn. Slices are shorter, because a node joins within seconds. */
const TURN_MS = 3_000;
const SLICE_MS = 1_000;
/** Longer than a turn, so that it contains checkpoints, as the rebalance does. */
const AFTERWARDS_MS = 10_000;
/** Keys that expire in the same second, and how many are written at a time. */
const EXPIRING = 200_000;
const EXPIRING_TOGETHER = 500;
const DELETED_MS_MAX = 600_000;
const PUT_MS_MAX = 60_000;

const WRITING: Workload = workload("put meanwhile", "put", WRITERS, { keys: KEYS });

/** Each turn gets a new seed. */
let seed = 1_000;

interface Bench {
  readonly store: HoldfastStore;
  readonly load: LoadProcess;
  readonly rounds: number;
  /** Prints the progress. */
  readonly note: (line: string) => void;
}

/** Measures puts while a fourth node joins, compared with before and afterwards, and the rate of copying. */
export async function addedNode(bench: Bench): Promise<Single[]> {
  const { store, load, note } = bench;
  const { cluster, target } = store;
  await load.fill(target, KEYS, VALUE_BYTES);
  await puts(bench, SLICE_MS);
  const alone = await puts(bench, TURN_MS);
  await cluster.startNode("D");
  const startedMs = performance.now();
  let seconds = 0;
  const adding = cluster.addNode("D").then(() => void (seconds = (performance.now() - startedMs) / 1_000));
  const meanwhile: number[] = [];
  while (seconds === 0) meanwhile.push(await puts(bench, SLICE_MS, 0));
  await adding;
  note(`addnode · ${alone.toFixed(0)}/s before, then ${meanwhile.map((rate) => rate.toFixed(0)).join(", ")}/s`);
  const [operation] = (await cluster.call({ op: "ops" })).operations;
  const inTurn = meanwhile.slice(0, TURN_MS / SLICE_MS);
  // Compare with afterwards, too: even without a rebalance, a fourth node takes some CPU time.
  const afterwards = await puts(bench, AFTERWARDS_MS);
  await cluster.startNode("E");
  await cluster.addNode("E");
  const [idle] = (await cluster.call({ op: "ops" })).operations;
  return [
    { name: `${OURS}: addnode of a fourth node, ${KEYS} keys, ${WRITERS} writers`, value: seconds, unit: "s" },
    {
      name: `${OURS}: puts in the first ${TURN_MS / 1_000} s of addnode, compared with before`,
      value: (meanOf(inTurn) / alone) * 100,
      unit: "%",
    },
    {
      name: `${OURS}: puts during addnode, compared with afterwards`,
      value: (meanOf(meanwhile) / afterwards) * 100,
      unit: "%",
    },
    { name: `${OURS}: time that addnode holds a slot, p99`, value: operation?.holdMs?.p99 ?? 0, unit: "ms" },
    { name: `${OURS}: keys that addnode copies, ${WRITERS} writers`, value: copyRateOf(operation), unit: "/s" },
    { name: `${OURS}: keys that addnode copies to a fifth node, idle`, value: copyRateOf(idle), unit: "/s" },
  ];
}

/** Keys per second. */
function copyRateOf(operation: OperationStatus | undefined): number {
  return operation ? (1_000 * operation.keysMoved) / operation.elapsedMs : 0;
}

/** Measures puts while many keys are deleted that expired at once, and afterwards. */
export async function expiredKeys(bench: Bench): Promise<Single[]> {
  const { store, load, rounds, note } = bench;
  const { cluster, target } = store;
  const fillingMs = await elapsedMs(load.fill(target, KEYS, VALUE_BYTES));
  await puts(bench, AFTERWARDS_MS); // a new cluster gets faster for some seconds
  const client = await connect(cluster.address, { timeoutMs: PUT_MS_MAX });
  const ratios: number[] = [];
  const perSecond: number[] = [];
  for (let round = 1; round <= rounds; round++) {
    const expiresAt = Date.now() + 3 * fillingMs + 3 * TURN_MS;
    await putExpiring(client, expiresAt);
    await sleep(Math.max(0, expiresAt - Date.now()));
    let seconds = 0;
    const deleting = elapsedMs(onlyFilled(store)).then((ms) => void (seconds = ms / 1_000));
    const meanwhile: number[] = [];
    while (seconds === 0) meanwhile.push(await puts(bench, TURN_MS));
    await deleting;
    const afterwards: number[] = [];
    while (afterwards.length < meanwhile.length) afterwards.push(await puts(bench, TURN_MS));
    const [on, off] = [medianOf(meanwhile), medianOf(afterwards)];
    ratios.push(on / off);
    perSecond.push(EXPIRING / seconds);
    note(
      `expiry · round ${round}: ${on.toFixed(0)}/s while ${EXPIRING} keys are deleted in ${seconds.toFixed(0)} s, ${off.toFixed(0)}/s afterwards`,
    );
  }
  await client.close();
  const lost = Math.max(0, (1 - medianOf(ratios)) * 100);
  return [
    { name: `${OURS}: puts lost while expired keys are deleted, ${WRITERS} writers`, value: lost, unit: "%" },
    { name: `${OURS}: expired keys deleted meanwhile`, value: medianOf(perSecond), unit: "/s" },
  ];
}

async function elapsedMs(work: Promise<unknown>): Promise<number> {
  const startedMs = performance.now();
  await work;
  return performance.now() - startedMs;
}

/** Waits until only the keys are left that never expire. */
async function onlyFilled({ cluster }: HoldfastStore): Promise<void> {
  const isDone = async (): Promise<true | undefined> => {
    await sleep(1_000);
    return (await cluster.call({ op: "stats" })).distinctKeys <= KEYS ? true : undefined;
  };
  await until("all expired keys to be deleted", isDone, DELETED_MS_MAX);
}

async function putExpiring(client: KvClient, expiresAt: number): Promise<void> {
  const value = "x".repeat(VALUE_BYTES);
  for (let first = 0; first < EXPIRING; first += EXPIRING_TOGETHER) {
    const entries = Array.from({ length: EXPIRING_TOGETHER }, (_, at) => [`session:${first + at}`, value] as const);
    await client.putMany(entries, { expiresAt: new Date(expiresAt) });
  }
  if (Date.now() > expiresAt) throw new Error("the first keys expired before the last ones were written");
}

/** Puts per second. */
async function puts({ store, load }: Bench, measureMs: number, warmMs = WARM_MS): Promise<number> {
  const order = { target: store.target, workload: WRITING, seed: ++seed, warmMs, measureMs };
  return rateOf(await load.measure(order, []));
}
