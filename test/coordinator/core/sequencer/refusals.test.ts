// A refused write has no effect, and its error names the cause that an operator can remove.
import { equal } from "node:assert/strict";
import { expect, test } from "vitest";
import { tooFewAcks } from "../../../../coordinator/core/sequencer/operation.ts";
import { tuples } from "../../../models/subsets.ts";
import { ScriptedCluster } from "../../../simulation/scripts/script.ts";
import type { Message } from "../../../simulation/world/network.ts";

test("of the replicas' refusals, damage comes first, and then a full disk, in any order and mix", () => {
  for (const refusals of tuples(["NODE_UNREACHABLE", "DISK_FULL", "DAMAGED", "OVERLOADED"], 3)) {
    const progress = { acks: 0, hasQuorum: false, hadNoEffect: true, refusals };
    const { code, message } = tooFewAcks(2, progress, false, undefined);
    equal(code, ["DAMAGED", "DISK_FULL"].find((cause) => refusals.includes(cause)) ?? "NO_QUORUM");
    equal(
      message.startsWith("only 0 of 2"),
      refusals.every((refusal) => refusal === "NODE_UNREACHABLE"),
    );
    equal(tooFewAcks(2, progress, true, undefined).outcome, "unknown");
    equal(tooFewAcks(2, { ...progress, hadNoEffect: false }, false, undefined).outcome, "unknown");
  }
});

test.each([1_500, 3_000, 6_000])(
  "C10: a write that is refused in %i ms without voters is never applied",
  (outageMs) => {
    const cluster = new ScriptedCluster(1, new Set(), { slots: 1 });
    const answers = new Map<string, () => Message>();
    const end = cluster.drop(({ message }) => message["op"] === "heartbeat");
    for (let ms = 0; ms < outageMs; ms += 100) {
      for (const timeoutMs of [300, 30_000]) {
        const key = `after ${ms}, within ${timeoutMs}`;
        answers.set(key, cluster.send({ op: "put", key, value: "applied", timeoutMs }));
      }
      cluster.world.runFor(100);
    }
    end();
    cluster.world.runFor(10_000);
    const refused = [...answers].filter(([, answer]) => answer()["code"] === "NO_LEADER").map(([key]) => key);
    expect(refused).not.toEqual([]);
    expect(refused.filter((key) => cluster.get(key) === "applied")).toEqual([]);
  },
);
