// The engine does not read the table for a write that is certainly newer than everything in it.
import { expect, test } from "vitest";
import { SLOTS } from "../../../shared/limits.ts";
import { ZERO, type Version } from "../../../shared/model/record.ts";
import { RegisterStore } from "../../../storage-node/engine/register-store.ts";
import { emptySummary } from "../../../storage-node/engine/slot-summary.ts";
import type { GuardedTable } from "../../../storage-node/engine/table/guarded-table.ts";

test("N4: the table is only read if it may have a newer version", () => {
  const lookups: string[] = [];
  const version = (_slot: number, key: string): Version => {
    lookups.push(key);
    return [2, 5];
  };
  const summaries = Array.from({ length: SLOTS }, emptySummary);
  const options = { summaries, purged: () => ZERO, newestInTable: [2, 7] as const };
  const registers = new RegisterStore({ version } as unknown as GuardedTable, options);
  expect(registers.version(1, "newer", undefined, [2, 8])).toBeUndefined();
  expect(registers.version(1, "the same", undefined, [2, 7])).toEqual([2, 5]);
  expect(registers.version(1, "older", undefined, [2, 6])).toEqual([2, 5]);
  expect(registers.version(1, "any")).toEqual([2, 5]);
  expect(lookups).toEqual(["the same", "older", "any"]);
});
