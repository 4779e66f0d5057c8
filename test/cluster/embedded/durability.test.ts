// A write that an embedded store has confirmed survives its process. The simulated power cuts are
// in test/coordinator/embedded/failures.slow.test.ts.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import fc from "fast-check";
import { expect, test } from "vitest";
import { open } from "../../../coordinator/embedded/embedded.ts";
import { LONG } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { killProcess } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { parseTrace, straceInto, type SystemCall } from "../../support/processes/system-calls.ts";
import { runApplication, startApplication } from "./applications.ts";

useOwnFolders();

const traceable = spawnSync("strace", ["-f", "-o", "/dev/null", "true"]).status === 0;

const LIFE = fc.record({
  writers: fc.integer({ min: 1, max: 32 }),
  /** The largest ones fill segments, and start checkpoints. */
  bytes: fc.constantFrom(0, 100, 20_000, ...(LONG ? [100_000, 100_000] : [])),
  /** 0: the kill comes while it opens. */
  confirmed: LONG
    ? fc.oneof({ arbitrary: fc.nat(1_000), weight: 4 }, fc.constant(0))
    : fc.integer({ min: 1, max: 100 }),
  afterMs: fc.nat(LONG ? 300 : 5),
});

/** Each writer numbers its writes. Odd ones also write a twin of each key, in a transaction. */
const writing = (life: number, writers: number, bytes: number): string => `
  import fs from "node:fs";
  await load();
  console.log("loaded");
  const kv = await open();
  const confirmed = fs.openSync("confirmed", "a");
  for (let writer = 0; writer < ${writers}; writer++) (async () => {
    for (let number = 0; ; number++) {
      const key = "${life}:" + writer + ":" + number;
      const value = key.padEnd(${bytes}, "x");
      const written = writer % 2 === 0 ? kv.put(key, value) : kv.atomic().put(key, value).put("twin:" + key, "").commit();
      const result = await written.catch((error) => { if (error.code !== "OVERLOADED") throw error; });
      if (result) fs.writeSync(confirmed, key + " " + value.length + " " + result.version + "\\n");
    }
  })();`;

test("kill -9 under load loses no confirmed write, and tears no transaction", async () => {
  const file = path.join(folder, "confirmed");
  const confirmed = (): string[] => fs.readFileSync(file, "utf8").split("\n").slice(0, -1);
  fs.writeFileSync(file, "");
  // No shrinking: the lives share a directory, so that each recovers from the one before.
  const lives = fc.sample(LIFE, { numRuns: LONG ? 4 : 1 });
  for (const [life, { writers, bytes, confirmed: wanted, afterMs }] of lives.entries()) {
    const before = confirmed().length;
    const application = startApplication(writing(life, writers, bytes));
    await application.ready;
    await soon(() => expect(confirmed().length, application.said()).toBeGreaterThanOrEqual(before + wanted));
    await new Promise((resolve) => setTimeout(resolve, afterMs));
    expect(await killProcess(application)).toMatchObject({ signal: "SIGKILL", stderr: "" });
  }
  await using kv = await open(path.join(folder, "data"), PATIENT);
  const found = new Map<string, string>();
  for await (const entry of kv.scan({ values: true })) {
    const text = entry.text();
    const isIntact = text === entry.key.padEnd(text.length, "x");
    found.set(entry.key, `${entry.key} ${isIntact ? text.length : "damaged"} ${entry.version}`);
  }
  expect(confirmed().filter((line) => found.get(line.split(" ")[0] ?? "") !== line)).toEqual([]);
  const keys = [...found.keys()];
  const twins = keys.filter((key) => /^\d+:\d*[13579]:/.test(key)).map((key) => `twin:${key}`);
  expect(keys.filter((key) => key.startsWith("twin:")).sort()).toEqual(twins.sort());
});

test.runIf(traceable)("the new directories and each write are synced before the write is confirmed", async () => {
  const trace = path.join(folder, "trace");
  await runApplication(
    `import fs from "node:fs";
     const kv = await open();
     const confirmed = fs.openSync("confirmed", "a");
     const put = (key) => kv.put(key, "value").then(() => fs.writeSync(confirmed, key));
     for (let round = 0; round < 10; round++) await Promise.all([0, 1, 2].map((one) => put("traced:" + round + one)));`,
    // A put can share its batch with the records of the start, which take 12 KB.
    straceInto(trace).map((argument) => (argument === "1000000" ? "65536" : argument)),
  );
  const isConfirmation = ({ name, on }: SystemCall): boolean => name === "write" && on.endsWith("/confirmed");
  const calls = await soon(() => {
    const parsed = parseTrace(fs.readFileSync(trace, "utf8")); // strace ends after the application
    expect(parsed.filter(isConfirmation)).toHaveLength(30);
    return parsed;
  });
  for (const { data: key, beganAt } of calls.filter(isConfirmation)) {
    const earlier = calls.filter(({ endedAt }) => endedAt < beganAt);
    const written = earlier.findIndex(({ on, data }) => /\/log-\d+$/.test(on) && data.includes(key));
    const isOpening = ({ name, descriptor }: SystemCall): boolean =>
      name === "openat" && descriptor === earlier[written]?.descriptor;
    expect(earlier.slice(0, written).findLast(isOpening)?.text, key).toContain("O_DSYNC");
    const synced = earlier.filter(({ name }) => name === "fsync").map(({ on }) => on);
    const directories = ["", "data", "data/up", "data/up/A"].map((name) => path.join(fs.realpathSync(folder), name));
    expect(synced).toEqual(expect.arrayContaining(directories));
  }
});
