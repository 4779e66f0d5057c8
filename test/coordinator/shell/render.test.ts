import picocolors from "picocolors";
import { describe, expect, test } from "vitest";
import { metricsLines } from "../../../coordinator/shell/commands/view.ts";
import { COMMANDS } from "../../../coordinator/shell/commands/catalogue.ts";
import {
  summaryLines,
  operationMessages,
  operationLines,
  progressText,
  timeLeftMs,
} from "../../../coordinator/shell/operations.ts";
import { nodeDetailLines, ringLines, slowLines, statusLines } from "../../../coordinator/shell/render.ts";
import { BANNER, commandHelpLines, helpLines, usageLine } from "../../../coordinator/shell/command.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import type { NodeStatus } from "../../../shared/protocol/answers/status.ts";
import type { OperationStatus } from "../../../shared/protocol/answers/rebalance.ts";
import { FakeCluster } from "./fake-cluster.ts";
import { simulateSlots } from "../../simulation/mutants/switches.ts";

simulateSlots(); // the expected figures are those of 4,096 slots

const PLAIN = picocolors.createColors(false);

function clusterOf(nodes: number): FakeCluster {
  const cluster = new FakeCluster();
  for (let index = 0; index < nodes; index++) cluster.addNode(`n${index + 1}`, `127.0.0.1:${5001 + index}`);
  return cluster;
}

describe("a node in status", () => {
  const problem = `cannot reach node A at 127.0.0.1:5001 (token): ${"and so on ".repeat(8)}`;
  const linesWith = (facts: Partial<NodeStatus>): readonly string[] => {
    const cluster = new FakeCluster();
    cluster.addNode("A", "127.0.0.1:5001", facts);
    return statusLines(cluster.status(), PLAIN);
  };

  test("one that is away has the sentence of a leader of 0.11 within 80 columns", () => {
    const lines = linesWith({ state: "down", unreachable: "token", problem });
    expect(lines.join("\n")).toContain("(token)");
    expect(lines.filter((line) => line.length > 80)).toEqual([]);
  });

  test("a table that is smaller than its keys says where the rest is", () => {
    const hasNote = (bytes: number): boolean =>
      linesWith({ bytes, tableBytes: 200, tableUsedBytes: 100 }).some((line) => line.includes("only in the log"));
    expect([100, 101].map(hasNote)).toEqual([false, true]);
  });
});

describe("ring", () => {
  test.each([3, 20])("with %i nodes each has a row, and no line is wider than the terminal", (nodes) => {
    for (const columns of [80, 120, 60]) {
      const lines = ringLines(clusterOf(nodes).ring(), { columns, style: PLAIN });
      expect(lines).toHaveLength(nodes + 2);
      for (const line of lines.slice(0, -1)) expect(line.length).toBeLessThanOrEqual(columns);
      expect(lines.at(-1)?.length).toBeLessThanOrEqual(80);
    }
  });

  test("shares add up to 100 %, and a strip is empty where the node has no slots", () => {
    const cluster = clusterOf(4);
    cluster.rf = 1;
    const lines = ringLines(cluster.ring(), { columns: 80, style: PLAIN });
    const shares = lines.slice(1, 5).map((line) => Number(/([\d.]+)%/.exec(line)?.[1]));
    expect(shares.reduce((sum, share) => sum + share, 0)).toBeCloseTo(100);
    expect(lines[1]).toMatch(/^n1 {4}\|█.* .*█/);
  });

  test("an empty ring says how to begin", () => {
    expect(ringLines(new FakeCluster().ring(), { columns: 80, style: PLAIN })[0]).toMatch(/addnode A 5001/);
  });
});

describe("status", () => {
  test("a healthy cluster fits a terminal of 80 columns", () => {
    const lines = statusLines(clusterOf(3).status(), PLAIN);
    expect(lines.slice(0, 5)).toEqual([
      "Cluster   7d3c",
      "Leader    127.0.0.1:7401 for 2 min 5 s, epoch 3",
      "Standbys  none",
      "Voters    n1, n2, n3 (all answer)",
      "Copies    3 of each key; every slot has them",
    ]);
    for (const line of lines) expect(line.length).toBeLessThanOrEqual(80);
  });

  test("slow nodes are listed with the reason", () => {
    const cluster = clusterOf(2);
    cluster.addNode("n3", "127.0.0.1:5003", { diskDelayMs: 812, eventLoopDelayMs: 815 });
    cluster.addNode("n4", "127.0.0.1:5004", { eventLoopDelayMs: 1_200 });
    expect(statusLines(cluster.status(), PLAIN).slice(-2)).toEqual([
      "n3 is slow: writes to its disk take up to 812 ms",
      "n4 is slow: its process stalled for 1200 ms (a busy CPU, or a disk that hung)",
    ]);
  });

  test("a disk that takes 60 ms is slow only if the others are much faster", () => {
    const slowAmong = (usualMs: number): string[] => {
      const cluster = new FakeCluster();
      for (const [id, diskDelayMs] of [
        ["A", usualMs],
        ["B", 60],
        ["C", usualMs],
      ] as const)
        cluster.addNode(id, "127.0.0.1:5001", { diskDelayMs });
      return statusLines(cluster.status(), PLAIN).filter((line) => line.includes("is slow"));
    };
    expect(slowAmong(4)).toEqual(["B is slow: writes to its disk take up to 60 ms"]);
    expect(slowAmong(30)).toEqual([]);
  });

  test("a node that is behind is listed with the number of slots, within 80 columns", () => {
    const cluster = clusterOf(2);
    const load = { keys: 123_456, bytes: 1e9, lastHeardMs: 250_000, state: "down" } as const;
    cluster.addNode("n3", "127.0.0.1:5003", { ...load, missed: 4_000, unchecked: 96, behindMs: 5_000 });
    const lines = statusLines(cluster.status(), PLAIN);
    expect(lines.at(-1)).toBe("n3 is behind: 4000 slots missed writes, 96 slots not compared yet");
    for (const line of lines) expect(line.length, line).toBeLessThanOrEqual(80);
  });

  test("the table has a column of zones if a node has one, and a warning about them fits 80 columns", () => {
    const cluster = clusterOf(1);
    expect(statusLines(cluster.status(), PLAIN).join("\n")).not.toContain("zone");
    cluster.addNode("n2", "127.0.0.1:5002", { zone: "eu-1a" });
    const zoneProblem = "zones have no effect yet, because n1 has none. Start it with --zone. ".repeat(2).trim();
    const lines = statusLines({ ...cluster.status(), zoneProblem }, PLAIN);
    expect(lines.slice(-3).map((line) => line.split(" ").at(-1))).toEqual(["zone", "none", "eu-1a"]);
    expect(lines.join(" ").replaceAll(/ +/g, " ")).toContain(`Zones ${zoneProblem}`);
    for (const line of lines) expect(line.length, line).toBeLessThanOrEqual(80);
  });

  test("the largest table, the most tombstones and a stopped purge fit 80 columns, and older nodes add nothing", () => {
    const cluster = clusterOf(1);
    const [old] = cluster.status().nodes;
    expect([...statusLines(cluster.status(), PLAIN), ...nodeDetailLines(old!, PLAIN)].join()).not.toMatch(
      /Table|Purge|ombstone/,
    );
    cluster.addNode("n2", "127.0.0.1:5002", { tableBytes: 900 * 2 ** 30, tableUsedBytes: 2 ** 29, tombstones: 0 });
    cluster.addNode("n3", "127.0.0.1:5003", { tableBytes: 2 ** 30, tableUsedBytes: 2 ** 30, tombstones: 12_345_678 });
    const purgeProblem =
      "more than 15 min overdue, so tombstones accumulate on disk. A purge needs every replica: start or replace n1";
    expect(statusLines({ ...cluster.status(), purgeProblem }, PLAIN).slice(5, 10)).toEqual([
      "Table     512.0 MiB of 900.0 GiB in use on n2, which has the largest",
      "Deleted   12345678 tombstones on n3, which has the most",
      "Scrub     none has finished yet on n2",
      "Purge     more than 15 min overdue, so tombstones accumulate on disk. A purge",
      "          needs every replica: start or replace n1",
    ]);
    const purgeDelay = { by: "a backup", delayedMs: 1_510_000, limitMs: 43_200_000 };
    expect(statusLines({ ...cluster.status(), purgeDelay }, PLAIN)).toContain(
      "Purge     waits for a backup (25 min 10 s of at most 12 h)",
    );
    expect(nodeDetailLines(cluster.status().nodes[1]!, PLAIN)).toEqual(
      expect.arrayContaining(["Tombstones  0", "Table       512.0 MiB of 900.0 GiB in use"]),
    );
  });

  test("a node with a full disk is marked", () => {
    const cluster = clusterOf(2);
    cluster.addNode("n3", "127.0.0.1:5003", { diskFull: true });
    const marked = statusLines(cluster.status(), PLAIN).filter((line) => line.includes("disk full"));
    expect(marked).toEqual([expect.stringMatching(/^n3 .* up, disk full /)]);
  });

  test("status shows voters that do not answer, and slots with too few copies", () => {
    const status = clusterOf(2).status();
    const voters = status.voters.map((voter, index) => ({ ...voter, answers: index === 0 }));
    const text = statusLines({ ...status, voters, underReplicatedSlots: 12 }, PLAIN).join("\n");
    expect(text).toContain("no answer from n2; 1 of the 2 needed");
    expect(text).toContain("12 slots under-replicated");
  });

  test("copies on nodes that do not answer are not live", () => {
    const copies = (slotsByLiveCopies: readonly number[]): string | undefined =>
      statusLines({ ...clusterOf(4).status(), slotsByLiveCopies }, PLAIN).find((line) => line.startsWith("Copies"));
    expect(copies([0, 0, 3072, 1024])).toBe("Copies    3 of each key; live: 3 in 1024 slots, 2 in 3072");
    expect(copies([1, 2047, 2048, 0])).toBe("Copies    3 of each key; live: 2 in 2048 slots, 1 in 2047, 0 in 1");
  });

  test("status says which clocks are wrong, and what keeps the nodes unequal", () => {
    const problems = { clocks: "C is 3 h ahead", balance: "A is full of x~" };
    const lines = statusLines({ ...clusterOf(3).status(), ...problems }, PLAIN);
    expect(lines).toEqual(expect.arrayContaining(["Clocks    C is 3 h ahead", "Balance   A is full of x~"]));
  });

  test("without nodes it says how to begin", () => {
    expect(statusLines(new FakeCluster().status(), PLAIN)).toEqual([
      "There are no nodes yet. Start one with ./node_server 5001, then: addnode A 5001",
    ]);
  });
});

const MOVING: OperationStatus = {
  operation: "3",
  kind: "addnode",
  command: "addnode C 127.0.0.1:5003",
  phase: "moving",
  slotsMoved: 1024,
  slotsTotal: 4096,
  keysMoved: 5_000,
  keysTotal: 20_000,
  bytesMoved: 1,
  elapsedMs: 2_000,
};

describe("operations", () => {
  test("progress shows slots, keys, rate and time left", () => {
    expect(progressText(MOVING)).toBe("6.0 s left, 1024/4096 slots, 5000/20000 keys, 2500 keys/s");
    expect(progressText({ ...MOVING, phase: "waiting", slotsMoved: 0 })).toMatch(/waiting$/);
  });

  test("the time left is unknown until something has moved", () => {
    expect(timeLeftMs({ ...MOVING, slotsMoved: 0 })).toBeUndefined();
    expect(timeLeftMs({ ...MOVING, slotsMoved: 4096 })).toBeUndefined();
  });

  test("the summary shows what moved and how long slots were held, and is empty if no key moved", () => {
    expect(summaryLines({ ...MOVING, holdMs: { p50: 2, p99: 11, max: 30 } }, PLAIN)).toEqual([
      "Moved 1024 slots and 5000 keys in 2.0 s; freeze per slot: p50 2 ms, p99 11 ms",
    ]);
    expect(summaryLines({ ...MOVING, keysMoved: 0 }, PLAIN)).toEqual([]);
  });

  test("an operation that has ended is shown by `ops`, and no longer by `status`", () => {
    const ended: OperationStatus = { ...MOVING, phase: "done", slotsMoved: 4096, endedAgoMs: 125_000 };
    expect(operationLines([MOVING, ended], PLAIN)).toEqual([
      "op  phase   slots  keys  running       ends  command",
      " 3  moving    25%  5000    2.0 s   in 6.0 s  addnode C 127.0.0.1:5003",
      " 3  done     100%  5000    2.0 s  2 min ago  addnode C 127.0.0.1:5003",
    ]);
    const status = { ...clusterOf(3).status(), operations: [ended] };
    expect(statusLines(status, PLAIN).join("\n")).not.toContain("addnode");
  });

  test("waiting, the beginning, and each note of an operation are reported once", () => {
    const newLines = operationMessages("addnode", ["Node added: C"], PLAIN);
    expect(newLines({ ...MOVING, phase: "queued" })).toEqual([]);
    expect(newLines({ ...MOVING, phase: "queued", ahead: 1 })).toHaveLength(1);
    expect(newLines({ ...MOVING, phase: "queued", ahead: 1 })).toEqual([]);
    expect(newLines({ ...MOVING, notes: ["under-replicated: 3 wanted, 2 nodes"] })).toEqual([
      "Node added: C",
      "Note: under-replicated: 3 wanted, 2 nodes",
    ]);
    expect(newLines({ ...MOVING, notes: ["under-replicated: 3 wanted, 2 nodes"] })).toEqual([]);
  });
});

test("metrics fit the terminal, with a row for the last minute and one for the last 15 minutes", () => {
  const busy = { ok: 7_654_321, failed: 12, unknown: 3, perSecond: 8_504.8, p50Ms: 0.41, p99Ms: 112, maxMs: 4_321 };
  const none = { ok: 0, failed: 0, unknown: 0, perSecond: 0, p50Ms: 0, p99Ms: 0, maxMs: 0 };
  const operations = [
    { operation: "delete", level: "quorum" as const, ...busy, lastMinute: none, last15Minutes: busy },
  ];
  const counts = { epoch: 1, inFlight: 12, queued: 0, slotsHeld: 128, shed: 0, inDoubt: 0, readRepairs: 1 };
  const lines = metricsLines({ id: 1, status: "ok", operations, ...counts }, PLAIN);
  expect(lines[1]).toMatch(/^delete +quorum +1 min +0 +0 +0 +0 +- +- +-$/);
  expect(lines[2]).toMatch(/^ +15 min +7654321 +12 +3 +8505 +0\.4 ms +112 ms +4\.3 s$/);
  expect(lines.at(-1)).toMatch(/128 slots on hold$/);
  for (const line of lines) expect(line.length, line).toBeLessThanOrEqual(80);
});

test("slow operations fit the terminal, newest first, with the node that most of them waited for", () => {
  const one = { op: "put", level: "all", result: "ok", totalMs: 812, queuedMs: 3, replicasMs: 809 } as const;
  const late = {
    ...one,
    result: "TIMEOUT",
    key: "k".repeat(200),
    agoMs: 250_000,
    slowest: ["B", "C"] as NodeId[],
  } as const;
  const lines = slowLines([{ ...one, key: "a", agoMs: 12_000, slowest: ["B"] as NodeId[] }, late], {
    columns: 80,
    style: PLAIN,
  });
  expect(lines[1]).toMatch(/^ +12\.0 s +put +812 ms +3 ms +809 ms +B +ok +a$/);
  for (const line of lines) expect(line.length, line).toBeLessThanOrEqual(80);
  expect(lines.at(-1)).toBe("Waited for: B in 2 of 2 operations, C in 1");
});

test("a slow operation shows its key and its caller whole, on two lines if need be", () => {
  const who = { app: "shop", token: "2", name: "checkout-worker-3" };
  const one = { op: "put", level: "all", result: "ok", totalMs: 812, agoMs: 0, key: "shop/cart:1234", ...who } as const;
  const at = (columns: number) => slowLines([one], { columns, style: PLAIN }).slice(1, 3);
  expect(at(80)).toEqual([expect.stringMatching(/ shop\/cart:1234$/), "  who: shop/2 checkout-worker-3"]);
  expect(at(120)[0]).toMatch(/ shop\/cart:1234 +shop\/2 checkout-worker-3$/);
});

describe("help", () => {
  test("the banner is that of the original program", () => {
    expect(BANNER).toEqual([
      "Distributed KV Store with Consistent Hashing",
      "Commands: addnode <id> <port>, removenode <id>, put <k> <v>, get <k>, del <k>, setreplica <N>, show, stats, exit",
    ]);
  });

  test("it begins with the commands of the banner, in their order", () => {
    const names = ["addnode", "removenode", "put", "get", "del", "setreplica", "show", "stats", "exit"];
    const [firstGroup = ""] = helpLines(COMMANDS, PLAIN)
      .join("\n")
      .split(/\n(?=\S)/);
    expect(firstGroup.match(/(?<=^ {2})\w+/gm)).toEqual(names);
  });

  test("every command is listed once, and its help has the usage and an example", () => {
    const lines = helpLines(COMMANDS, PLAIN);
    for (const line of lines) expect(line.length, line).toBeLessThanOrEqual(80);
    for (const command of COMMANDS) {
      const own = lines.filter((line) => line.startsWith(`  ${command.name} `));
      expect(own, command.name).toHaveLength(1);
      const detail = commandHelpLines(command, PLAIN);
      expect(detail[0]).toBe(usageLine(command));
      for (const line of detail.slice(1)) expect(line.length, line).toBeLessThanOrEqual(80);
      expect(detail.at(-1)).toMatch(/example: /);
    }
  });

  test("names and aliases are distinct", () => {
    const names = COMMANDS.flatMap((command) => [command.name, ...(command.aliases ?? [])]);
    expect(new Set(names).size).toBe(names.length);
  });
});
