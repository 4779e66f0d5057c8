// program.cjs in Jest's default mode, CommonJS. Its configuration decides when the fakes come.
/* global jest, test, expect */
const isInstalled = "clock" in setTimeout;
const { KvError } = require("holdfast");
const { bullmqBackend } = require("holdfast/bullmq");
const { open } = require("holdfast/embedded");
const { advanceClock, startCluster, TestCluster } = require("holdfast/testing");
const { runPrograms } = require("./program.cjs");

const HOUR_MS = 3_600_000;

test("fake timers change nothing", async () => {
  const fakes = {
    install: () => jest.useFakeTimers(),
    remove: () => jest.useRealTimers(),
    advance: (ms) => jest.advanceTimersByTime(ms),
    runAll: () => jest.runAllTimers(),
    count: () => jest.getTimerCount(),
  };
  await runPrograms({ KvError, open, startCluster }, fakes, isInstalled);
});

test("errors, values and advanceClock cross the border of the sandbox", async () => {
  jest.useRealTimers();
  await expect(startCluster({ nodes: 0 })).rejects.toBeInstanceOf(KvError);
  await expect(open(__dirname)).rejects.toThrow("has other files");
  const cluster = await startCluster({ nodes: 1, electionTimeoutMs: 60_000 });
  try {
    expect(cluster).toBeInstanceOf(TestCluster);
    const kv = await cluster.connect();
    await kv.putJson("a", { list: [1] });
    expect((await kv.get("a")).json()).toStrictEqual({ list: [1] });
    const lock = await kv.lock("lock", { ttlMs: HOUR_MS });
    const backend = bullmqBackend(kv)("mail", {});
    await backend.addJob({ name: "job", data: "{}", opts: { delay: HOUR_MS }, timestamp: Date.now() }, "later");
    await cluster.advanceClock(HOUR_MS);
    expect(lock.signal.aborted).toBe(true);
    expect((await backend.moveToActive("token"))[1]).toBe("later");
  } finally {
    await cluster.close();
  }
});

test("advanceClock reaches the store of an application that is loaded anew", async () => {
  jest.useRealTimers();
  jest.resetModules();
  const kv = await require("holdfast/embedded").open(":memory:", { shared: true, timeoutMs: 60_000 });
  try {
    const backend = require("holdfast/bullmq").bullmqBackend(kv)("mail", {});
    await backend.addJob({ name: "job", data: "{}", opts: { delay: HOUR_MS }, timestamp: Date.now() }, "later");
    await advanceClock(kv, HOUR_MS);
    expect((await backend.moveToActive("token"))[1]).toBe("later");
  } finally {
    await kv.close();
  }
});
