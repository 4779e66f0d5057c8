// Runs random programs on Debian's redis-server and on the Redis port, and compares the replies and
// the keys after each step. programs/ has the generator.
//
// Each program has a seed of its own. SEED is the first one, and PROGRAMS says how many run.
import fc from "fast-check";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { createContext } from "../../../coordinator/redis/context.ts";
import { LONG } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { SEED } from "../../support/seed.ts";
import { addApp, operatorOf } from "./apps/shared-port.ts";
import { memoryStore } from "./memory-store.ts";
import { ARGUMENTS_OF } from "./programs/commands.ts";
import { compare } from "./programs/compare.ts";
import { NOT_COMPARED } from "./programs/differences.ts";
import { programsOf } from "./programs/program.ts";
import { LONG_KEY } from "./programs/words.ts";
import { HAS_REDIS, type Servers, startServers } from "./servers.ts";
import { ask } from "./talk.ts";

const PROGRAMS = Number(process.env["PROGRAMS"] ?? (LONG ? 150 : 40));
/** Programs per test. */
const GROUP = 100;
const SHRINK_MS = 60_000;
const OTHERS_KEYS = ["a", "b", "c"].flatMap((key) => [`shop/${key}`, `shop/~db1:${key}`]);
const NAMES = [...createContext({ kv: memoryStore(), devCommands: true }).commands.keys()];

test("each command of the port has a generator, or a reason why it has none", () => {
  const excused = Object.values(NOT_COMPARED).flatMap((names) => names.split(" "));
  expect(NAMES.filter((name) => !ARGUMENTS_OF.has(name) && !excused.includes(name))).toEqual([]);
});

describe.skipIf(!HAS_REDIS)("the Redis port (needs redis-server)", () => {
  let servers: Servers;
  beforeAll(async () => void (servers = await startServers()));
  afterAll(() => servers.stop());

  const property = fc.asyncProperty(programsOf(NAMES), (program) => compare(program, servers));
  const groups = Array.from({ length: Math.ceil(PROGRAMS / GROUP) }, (_, index) => [
    SEED + index * GROUP,
    SEED + Math.min(PROGRAMS, (index + 1) * GROUP) - 1,
  ]);
  test.each(groups)("the programs with the seeds %i to %i do the same as on Redis", async (first, last) => {
    for (let seed = first; seed <= last; seed++) {
      const options = { seed, numRuns: 1, unbiased: true, includeErrorInReport: true };
      await expect(fc.assert(property, { ...options, skipAllAfterTimeLimit: SHRINK_MS })).resolves.toBeUndefined();
    }
  });

  test("programs do the same with an application's token, and leave another application's keys alone", async () => {
    await using operator = await operatorOf(servers.cluster);
    const [token, other] = [await addApp(operator, "blog"), await addApp(operator, "shop")];
    await ask(servers.ourPort, `AUTH ${other}`, "MSET a 1 b 2 c 3", "SELECT 1", "MSET a 1 b 2 c 3");
    const othersVersions = async (): Promise<unknown> =>
      (await servers.kv.getMany(OTHERS_KEYS)).map((result) => result.status === "fulfilled" && result.value?.version);
    const before = await othersVersions();
    const asApp = { ...servers, token, kv: await servers.cluster.connect({ ...PATIENT, token }) };
    // RESET ends the login, and the longest key has no room for a prefix.
    const programs = programsOf(NAMES.filter((name) => name !== "reset")).filter(
      (program) => !JSON.stringify(program).includes(JSON.stringify(LONG_KEY)),
    );
    const options = { numRuns: Math.ceil(PROGRAMS / 4), unbiased: true, includeErrorInReport: true };
    await fc.assert(
      fc.asyncProperty(programs, (program) => compare(program, asApp)),
      options,
    );
    expect(await othersVersions()).toEqual(before);
  });
});
