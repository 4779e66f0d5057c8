// All keys of a partition are in one slot. Repairing and moving it costs no more than the
// work (C13). HOLDFAST_KEYS sets how many there are. The test prints how long each step took.
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, expect } from "vitest";
import { connect, type KvClient } from "../../shared/client/client.ts";
import type { NodeId } from "../../shared/model/record.ts";
import { PATIENT } from "../support/patient.ts";
import { until } from "../support/polling.ts";
import { closeEverything } from "../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../support/processes/cluster-process.ts";
import { longTest } from "../support/long.ts";

const KEYS_DEFAULT = 3_000;
const KEYS = Number(process.env["HOLDFAST_KEYS"] ?? KEYS_DEFAULT);
const AT_ONCE = 10_000;
const PATIENCE_MS = 120_000 + 3 * KEYS;
/** Between two writes. While clients are active, slots are copied slowly. */
const PAUSE_MS = 20;
const VALUE = "x".repeat(100);

afterEach(() => closeEverything());

const say = (text: string): boolean => process.stdout.write(`${KEYS} keys in one slot: ${text}\n`);
const keyOf = (list: string, n: number): string => `${list}~${String(n).padStart(8, "0")}`;

/** A partition key whose slot moves when node D joins. */
async function movingList(cluster: ClusterProcess, kv: KvClient): Promise<string> {
  const address = cluster.addressOf("D");
  for (let n = 0; ; n++) {
    await kv.put(keyOf(`list${n}`, 0), VALUE);
    const { keys } = await cluster.call({ op: "plan", change: { op: "addnode", node: "D" as NodeId, address } });
    if (keys > 0) return `list${n}`;
  }
}

/** Writes keys of the list until it is stopped. Returns the longest time that one took, in ms. */
function writing(kv: KvClient, list: string): () => Promise<number> {
  let isOver = false as boolean;
  let slowestMs = 0;
  const ended = (async () => {
    for (let n = 0; !isOver; n++) {
      const startedAt = performance.now();
      await kv.put(keyOf(list, (n * 7_919) % (2 * KEYS)), `${VALUE} ${n}`);
      slowestMs = Math.max(slowestMs, performance.now() - startedAt);
      await sleep(PAUSE_MS);
    }
  })();
  return async () => {
    isOver = true;
    await ended;
    return slowestMs;
  };
}

longTest(
  `C13, M3: a slot with ${KEYS} keys moves while clients write, and one missed write is repaired`,
  async () => {
    const cluster = await ClusterProcess.start({ coordinators: 2 });
    const kv = await connect(cluster.addresses, PATIENT);
    await cluster.startNode("D");
    const list = await movingList(cluster, kv);
    for (let start = 0; start < KEYS; start += AT_ONCE) {
      const numbers = Array.from({ length: Math.min(AT_ONCE, KEYS - start) }, (_, index) => start + index);
      await Promise.all(numbers.map((n) => kv.put(keyOf(list, n), VALUE)));
    }
    const stop = writing(kv, list);
    const addedAt = performance.now();
    await cluster.addNode("D");
    const seconds = Math.round(performance.now() - addedAt) / 1_000;
    const slowestMs = Math.round(await stop());
    const { operations } = await cluster.call({ op: "ops" });
    const { holdMs } = operations[0] ?? {};
    say(
      `addnode took ${seconds} s, held slots for ${holdMs?.max} ms at most, and the slowest write took ${slowestMs} ms`,
    );

    // The new leader does not know what D has missed.
    for (const isNewLeader of KEYS > KEYS_DEFAULT ? [false, true] : [true]) {
      await cluster.kill("D");
      await kv.put(keyOf(list, KEYS / 2), `missed ${isNewLeader}`);
      if (isNewLeader) await cluster.call({ op: "stepdown" });
      await cluster.startNode("D");
      const startedAt = performance.now();
      const inSync = async (): Promise<true | undefined> => {
        const { nodes } = await cluster.call({ op: "status" });
        return nodes.every(({ state, behindMs }) => state === "up" && behindMs === null) ? true : undefined;
      };
      await until("all nodes to be in sync", inSync, PATIENCE_MS);
      const ms = Math.round(performance.now() - startedAt);
      say(`D was in sync ${ms} ms after its restart, with one missed write${isNewLeader ? " and a new leader" : ""}`);
      expect((await cluster.call({ op: "repair" })).keysRepaired).toBe(0);
    }
    await kv.close();
  },
  PATIENCE_MS,
);
