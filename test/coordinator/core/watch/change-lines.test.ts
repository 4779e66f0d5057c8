// For how long a leader remembers the versions that it has sent (W3).
import assert from "node:assert/strict";
import fc from "fast-check";
import { test } from "vitest";
import type { Epoch } from "../../../../coordinator/core/epoch.ts";
import { ChangeLines } from "../../../../coordinator/core/watch/change-lines.ts";

const EPOCH = { time: () => 0 } as Epoch;
const STEPS = fc.array(fc.tuple(fc.constantFrom("begin", "end", "send", "rotate"), fc.nat()), { size: "large" });

function sends(lines: ChangeLines, key: string, number: number): boolean {
  return lines.of([{ key, value: "", origin: [1, number], expiresAt: 0 }]).length > 0;
}

test("a version is remembered while a read may have missed it, and not for longer", () => {
  const property = fc.property(STEPS, (steps) => {
    const lines = new ChangeLines(EPOCH);
    const keys: string[] = [];
    const reads: { readonly end: () => void; readonly keysBefore: number }[] = [];
    const endRead = (at: number): void => {
      for (const { end, keysBefore } of reads.splice(at, 1)) {
        for (const key of keys.slice(keysBefore)) assert(!sends(lines, key, 1), `${key} has gone backwards`);
        end();
      }
    };
    for (const [at, [step, choice]] of steps.entries()) {
      if (step === "begin") reads.push({ end: lines.readBegan(), keysBefore: keys.length });
      if (step === "end") endRead(choice % reads.length);
      if (step === "rotate") lines.rotate();
      if (step !== "send") continue;
      assert(sends(lines, `key ${at}`, 2));
      keys.push(`key ${at}`);
    }
    while (reads.length > 0) endRead(0);
    // A backup begins each read as soon as the last has ended.
    for (let round = 0; round < 2; round++) {
      const end = lines.readBegan();
      lines.rotate();
      end();
    }
    for (const key of keys) assert(sends(lines, key, 1), `${key} is still remembered`);
  });
  fc.assert(property);
});
