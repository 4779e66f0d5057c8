// program.cjs in `node:test`. With EARLY, the fakes are there before the library loads.
import { mock, test } from "node:test";
import { runPrograms } from "./program.cjs";

const fakes = {
  install: () => mock.timers.enable(),
  remove: () => mock.timers.reset(),
  advance: (ms) => mock.timers.tick(ms),
  runAll: () => mock.timers.runAll(),
};
const isEarly = process.env.EARLY === "1";
if (isEarly) fakes.install();
const { KvError } = await import("holdfast");
const { open } = await import("holdfast/embedded");
const { startCluster } = await import("holdfast/testing");

await test("fake timers change nothing", () => runPrograms({ KvError, open, startCluster }, fakes, isEarly));
