// Runs random Lua scripts (programs.ts) on Debian's redis-server and on the port, and compares the
// replies byte for byte.
//
// Each program has a seed of its own. SEED is the first one, and PROGRAMS says how many run.
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { connect } from "node:net";
import fc from "fast-check";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { createContext } from "../../../../coordinator/redis/context.ts";
import { encode } from "../../../../coordinator/redis/resp.ts";
import { RedisSession } from "../../../../coordinator/redis/session.ts";
import { LONG } from "../../../support/long.ts";
import { memoryStore } from "../memory-store.ts";
import { request } from "../talk.ts";
import { soon } from "../../../support/polling.ts";
import { freePort } from "../../../support/ports.ts";
import { SEED } from "../../../support/seed.ts";
import { programs } from "./programs.ts";

const PROGRAMS = Number(process.env["PROGRAMS"] ?? (LONG ? 1_000 : 200));
/** Programs per test. */
const GROUP = 100;
const HAS_REDIS = spawnSync("redis-server", ["--version"]).status === 0;

type Commands = readonly (readonly string[])[];

/** Shows what the scripts have written. */
const READ_ALL: Commands = ["a", "b", "undeclared"].flatMap((key) => [
  ["GET", key],
  ["HGETALL", key],
  ["LRANGE", key, "0", "-1"],
  ["ZRANGE", key, "0", "-1"],
]);

/** SCRIPT FLUSH gives each script a fresh Lua state, as the port promises, and ends its reply. */
async function onRedis(port: number, commands: Commands): Promise<string[]> {
  const separator = request("SCRIPT", "FLUSH", "SYNC") + request("ECHO", "next reply");
  const socket = connect({ port, host: "127.0.0.1" }).setEncoding("latin1");
  socket.end([["FLUSHALL"], ...commands].map((words) => request(...words) + separator).join(""), "latin1");
  const output = (await socket.toArray()).join("");
  return output.split("+OK\r\n$10\r\nnext reply\r\n").slice(1, -1);
}

async function onPort(commands: Commands): Promise<string[]> {
  const session = new RedisSession(createContext({ kv: memoryStore() }), { id: 1, peer: "test" });
  const replies: string[] = [];
  for (const words of commands) replies.push(encode(await session.execute(words), 2));
  return replies;
}

describe.skipIf(!HAS_REDIS)("scripts (needs redis-server)", () => {
  let server: ChildProcess;
  let port: number;

  beforeAll(async () => {
    port = await freePort();
    server = spawn("redis-server", ["--port", String(port), "--bind", "127.0.0.1", "--save", ""], { stdio: "ignore" });
    await soon(async () => expect(await onRedis(port, [["PING"]])).toEqual(["+PONG\r\n"]));
  });
  afterAll(() => void server.kill());

  const property = fc.asyncProperty(programs, async (program) => {
    const commands = [...program, ...READ_ALL];
    const [real, ours] = await Promise.all([onRedis(port, commands), onPort(commands)]);
    const at = ours.findIndex((reply, index) => reply !== real[index]);
    if (at >= 0) throw new Error(`reply ${at}\nRedis: ${JSON.stringify(real[at])}\nport:  ${JSON.stringify(ours[at])}`);
  });

  const groups = Array.from({ length: Math.ceil(PROGRAMS / GROUP) }, (_, index) => [
    SEED + index * GROUP,
    SEED + Math.min(PROGRAMS, (index + 1) * GROUP) - 1,
  ]);
  test.each(groups)("the programs with the seeds %i to %i do the same as on Redis", async (first, last) => {
    for (let seed = first; seed <= last; seed++) {
      const options = { seed, numRuns: 1, unbiased: true, includeErrorInReport: true };
      await expect(fc.assert(property, options)).resolves.toBeUndefined();
    }
  });
});
