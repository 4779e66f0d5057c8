import { spawnSync } from "node:child_process";
import { beforeAll, expect, test } from "vitest";
import { buildProgram } from "../../support/processes/node-process.ts";

beforeAll(buildProgram);

const MODULE = new URL("../../../dist/shared/process/garbage-collection.js", import.meta.url);

/**
 * How many of 500 arrays V8 allocated in the old generation, in a process where most arrays live
 * long.
 */
function allocatedOld(prepare: string): number {
  const script = `
    ${prepare}
    const kept = new Array(100_000).fill(null);
    const make = (i) => [i, { i }];
    let old = 0;
    for (let i = 0; i < 500_000; i++) {
      const made = make(i);
      if (i % 1_000 === 0 && !%InYoungGeneration(made)) old++;
      kept[i % kept.length] = made;
    }
    console.log(old);`;
  // V8 starts to allocate in the old generation once the young one has its full size: here 1 MB.
  // Without `--predictable`, the result would depend on when its background threads run.
  const flags = ["--allow-natives-syntax", "--max-semi-space-size=1", "--predictable", "--input-type=module"];
  const { stdout, stderr } = spawnSync(process.execPath, [...flags, "-e", script], { encoding: "utf8" });
  expect(stderr).toBe(""); // V8 reports a flag that it does not know here, and continues
  return Number(stdout);
}

test("the V8 flag for servers keeps new arrays in the young generation", () => {
  // If the first line fails, V8 no longer needs the flag: delete it.
  expect(allocatedOld("")).toBeGreaterThan(250);
  expect(allocatedOld(`(await import("${MODULE.href}")).tuneGarbageCollection();`)).toBe(0);
});
