// program.cjs under `@sinonjs/fake-timers`, whose folder is the argument. The fakes come first.
const FakeTimers = require(process.argv[2]);
const { runPrograms } = require("./program.cjs");

let clock;
const fakes = {
  install: () => (clock = FakeTimers.install({ toNotFake: ["nextTick", "queueMicrotask"] })),
  remove: () => clock.uninstall(),
  advance: (ms) => clock.tick(ms),
  runAll: () => clock.runAll(),
  count: () => clock.countTimers(),
};
fakes.install();
const { KvError } = require("holdfast");
const { open } = require("holdfast/embedded");
const { startCluster } = require("holdfast/testing");

void runPrograms({ KvError, open, startCluster }, fakes, true).then(() => console.log("passed"));
