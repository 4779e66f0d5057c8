// A node returns that has missed many large values of one partition. They pass through the leader,
// whose memory and links must stay free for clients.
import { expect, test } from "vitest";
import { A, B, C, ScriptedCluster } from "./scripts/script.ts";
import type { Message } from "./world/network.ts";
import { wireBytes } from "./world/wire-copy.ts";

const MIB = 1024 * 1024;
const VALUE = "x".repeat(MIB);

/** Node C has missed `large` values, and has just started again. */
function returned(keys: { readonly small: number; readonly large: number }, bytesPerMs: number): ScriptedCluster {
  const cluster = new ScriptedCluster(1, new Set(), { slots: 4, bytesPerMs });
  const small = Array.from({ length: keys.small }, (_, index) =>
    cluster.send({ op: "put", key: `queue~small ${index}`, value: "x" }),
  );
  for (const response of small) expect(response()).toMatchObject({ status: "ok" });
  cluster.world.crashNode(C);
  for (const key of largeKeys(keys.large)) cluster.must({ op: "put", key, value: VALUE });
  cluster.world.startNode(C);
  return cluster;
}

function largeKeys(count: number): string[] {
  return Array.from({ length: count }, (_, index) => `queue~large ${index}`);
}

/** Counts what the nodes send from now on. */
function meter({ world }: ScriptedCluster): { bytes: number } {
  const sent = { bytes: 0 };
  world.network.intercept = ({ from, message }) => {
    if (from === A || from === B || from === C) sent.bytes += wireBytes(message);
    return undefined;
  };
  return sent;
}

/** Writes to the partition twice a second until the condition holds. @returns the failures */
function writeUntil(cluster: ScriptedCluster, isDone: () => boolean): Message[] {
  const failures: Message[] = [];
  for (let count = 0; count < 200 && !isDone(); count++) {
    const response = cluster.ask({ op: "put", key: "queue~head", value: String(count) });
    if (response["status"] !== "ok") failures.push(response);
    cluster.world.runFor(500);
  }
  expect(isDone()).toBe(true);
  return failures;
}

test("large values among many small ones are repaired over a slow link, and each is read once", () => {
  const cluster = returned({ small: 1_000, large: 24 }, 2_500);
  const sent = meter(cluster);
  expect(writeUntil(cluster, () => cluster.node(C).hasCaughtUp)).toEqual([]);
  expect(sent.bytes).toBeLessThan(25 * MIB);
  for (const key of largeKeys(24)) expect(cluster.stored(C, key)?.value === VALUE).toBe(true);
});

test.each([
  ["slow", 16, 12_500],
  ["fast", 36, 1_250_000],
])("a slot moves over a %s link while a member is behind, and serves clients meanwhile", (_, large, bytesPerMs) => {
  const cluster = returned({ small: 0, large }, bytesPerMs);
  let moved: Message | undefined;
  cluster.runUntilSent(({ from }) => from === C);
  let readWhileHeld = 0;
  cluster.world.network.intercept = ({ message }) => {
    const ops = (message["ops"] ?? []) as readonly Message[];
    readWhileHeld += ops.filter(({ values, prefix }) => values === true && String(prefix).startsWith("queue~")).length;
    return undefined;
  };
  cluster.world.request({ op: "setreplica", rf: 2 }, (response) => (moved = response));
  expect(writeUntil(cluster, () => moved?.["phase"] === "done")).toEqual([]);
  expect(readWhileHeld).toBeGreaterThan(0);
  expect(readWhileHeld).toBeLessThan(large);
  for (const key of largeKeys(large)) expect(cluster.get(key) === VALUE).toBe(true);
});
