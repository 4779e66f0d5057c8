// Runs Redis's own tests on our Redis port. Those in redis-suite.txt must pass, and the list may
// only grow. Keys expire in virtual time, which the pauses of the tests advance.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { type AddressInfo, createServer, type Server } from "node:net";
import path from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { expect, test } from "vitest";
import { REDIS_SOURCE } from "./packages.ts";
import { type RedisPort, startPort } from "./port.ts";
import { stopClock } from "./stopped-clock.ts";

const UNITS = [
  "protocol",
  "keyspace",
  "scan",
  "type/string",
  "type/incr",
  "expire",
  "multi",
  "quit",
  "other",
  "pubsub",
];
/** Afterwards, all commands on keys fail. So it runs alone. */
const OUT_OF_RANGE = "SELECT an out of range DB";
/** These take too long with one command at a time, or leave the test's connection unusable. */
const SKIPPED = [
  "/^SET 10000 numeric keys",
  "/^SETNX against expired volatile key",
  "/^Very big payload",
  "/^Big payload",
  "/fuzzing$",
  "/stresser",
  "/^raw protocol",
  "/^Keyspace notifications",
  "/^RESP3 attributes",
  "/^Regression for a crash with blocking",
  "/^ZSCAN scores: regression",
  "/^SCAN regression test for issue #4906",
  `/^${OUT_OF_RANGE}`,
];
const FLAGS = ["--durable", "--ignore-encoding", "--ignore-digest", "--no-latency", "--clients", "1"];

test.skipIf(REDIS_SOURCE === undefined)(
  "the listed tests of Redis pass (test/clients/install installs them)",
  async () => {
    const listed = readFileSync(new URL("redis-suite.txt", import.meta.url), "utf8")
      .trim()
      .split("\n");
    await using port = await startPort({ devCommands: true, blockingPops: true });
    using clock = stopClock();
    await using clockServer = createServer((socket) => {
      createInterface({ input: socket }).on("line", (ms) => socket.write(`${clock.advance(Number(ms))}\n`));
    });
    await once(clockServer.listen(0, "127.0.0.1"), "listening");
    const units = UNITS.flatMap((unit) => ["--single", `unit/${unit}`]);
    const skipped = SKIPPED.flatMap((name) => ["--skiptest", name]);
    const passed = new Set([
      ...(await passedIn(port, clockServer, [...units, ...skipped])),
      ...(await passedIn(port, clockServer, ["--single", "unit/other", "--only", OUT_OF_RANGE])),
    ]);
    const others = [...passed].filter((name) => !listed.includes(name));
    if (others.length > 0)
      process.stderr.write(`These pass, too. Add them to redis-suite.txt:\n${others.join("\n")}\n`);
    expect(listed.filter((name) => !passed.has(name))).toEqual([]);
  },
);

/** Runs some of the tests. Returns the names of those that passed. */
async function passedIn({ port }: RedisPort, clock: Server, options: readonly string[]): Promise<string[]> {
  const where = ["--host", "127.0.0.1", "--port", String(port)];
  const suite = spawn("tclsh", [path.join(import.meta.dirname, "redis-suite.tcl"), ...where, ...FLAGS, ...options], {
    cwd: REDIS_SOURCE,
    env: { ...process.env, CLOCK_PORT: String((clock.address() as AddressInfo).port) },
    stdio: ["ignore", "pipe", "ignore"],
  });
  const output = await text(suite.stdout);
  return [...output.matchAll(/^\S*\[\S*ok\S*\]: (.*) \(\d+ ms\)/gm)].map(([, name = ""]) => name);
}
