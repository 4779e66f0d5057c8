// A new leader must send heartbeats between the parts of its start, or a standby deposes it on a
// slow machine, and begins the same work again. cluster/failover/starved.test.ts shows the pauses.
import { execFile } from "node:child_process";
import path from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";

const LOADER = new URL("../../support/runner/loader/register.mjs", import.meta.url).href;
const PROGRAM = path.join(import.meta.dirname, "leader-starts.ts");
/** Of the CPU time of a whole start. A share depends less on the machine than a duration does. */
const SHARE_MAX = 0.08;

test("no iteration of a new leader has much of its start", async () => {
  // In a process of its own, as a coordinator has. The state that other tests leave in V8 changes the shares.
  const { stdout } = await promisify(execFile)(process.execPath, ["--import", LOADER, PROGRAM]);
  const runs = JSON.parse(stdout) as number[][];
  expect(new Set(runs.map(({ length }) => length)).size, "the runs are alike").toBe(1);
  const times = (runs[0] ?? []).map((_, index) => Math.min(...runs.map((run) => run[index] ?? 0)));
  const totalMs = times.reduce((sum, each) => sum + each);
  console.log(`the longest iteration takes ${Math.max(...times).toFixed(1)} of ${totalMs.toFixed(0)} ms`);
  expect(Math.max(...times)).toBeLessThan(SHARE_MAX * totalMs);
});
