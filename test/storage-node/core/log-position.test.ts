// N11: the log position that a node reports, and those that it records for other nodes.
import { expect, test } from "vitest";
import type { Incarnation } from "../../../shared/model/record.ts";
import { Control } from "../../../storage-node/core/control.ts";
import { MemoryDisk, MemoryEngine } from "../../support/engine/memory-engine.ts";

function open(disk: MemoryDisk): { readonly engine: MemoryEngine; readonly control: Control } {
  const engine = new MemoryEngine(disk, { durable: () => undefined, failed: () => undefined });
  return { engine, control: new Control(engine) };
}

test("N11: the position counts durable records, but none about other logs, and never goes back", () => {
  const disk = new MemoryDisk("mine" as Incarnation);
  const first = open(disk);
  first.control.append([{ type: "fence", group: 0, epoch: 1 }]);
  expect(first.control.log).toEqual(["mine", 0]);
  first.engine.sync();
  expect(first.control.log).toEqual(["mine", 1]);
  first.control.recordPositions([["other", 5]]);
  expect(first.control.log).toEqual(["mine", 1]);
  first.engine.sync();
  expect(first.control.log).toEqual(["mine", 1]);
  // After a restart, the first record is about another log, and is not durable yet.
  const second = open(disk);
  second.control.recordPositions([["other", 6]]);
  expect(second.control.log).toEqual(["mine", 1]);
});

test("N11: only higher positions of other logs are written", () => {
  const disk = new MemoryDisk("mine" as Incarnation);
  const { engine, control } = open(disk);
  control.recordPositions([
    ["a", 5],
    ["b", 7],
    ["mine", 9],
  ]);
  control.recordPositions([
    ["a", 5],
    ["b", 6],
  ]);
  control.recordPositions([["a", 8]]);
  engine.sync();
  expect(disk.control.heard).toEqual([
    ["b", 7],
    ["a", 8],
  ]);
  expect(disk.position).toBe(2);
});
