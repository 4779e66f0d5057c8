// The timers and clocks of a process whose fakes came first. That depends on the version of
// Node.js. test/clients/fake-timers/ runs the whole library under fakes.
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { buildProgram } from "../../support/processes/node-process.ts";

const dist = (name: string): string => JSON.stringify(new URL(`../../../dist/shared/process/${name}`, import.meta.url));

const PROGRAM = `import { mock } from "node:test";
mock.timers.enable();
const timers = await import(${dist("timers.js")});
const { wallClockMs } = await import(${dist("clock.js")});
const log = [];
timers.clearTimeout(timers.setTimeout(() => log.push("cleared timeout"), 1));
timers.clearImmediate(timers.setImmediate(() => log.push("cleared immediate")));
timers.setInterval(() => {}, 1).unref(); // must not keep the process alive
await timers.nextIteration();
await new Promise((resolve) => {
  const interval = timers.setInterval(() => log.push("tick") === 3 && resolve(timers.clearInterval(interval)), 1);
});
await timers.sleep(5);
console.log(JSON.stringify({ log, fake: Date.now(), real: wallClockMs() }));`;

test("timers fire, repeat and are cleared, although `node:test` has hidden the real ones", async () => {
  buildProgram();
  const startedAt = Date.now();
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", PROGRAM]);
  const { real, ...rest } = JSON.parse(stdout) as { real: number };
  expect(rest).toEqual({ log: ["tick", "tick", "tick"], fake: 0 });
  expect(real).toBeGreaterThanOrEqual(startedAt);
});
