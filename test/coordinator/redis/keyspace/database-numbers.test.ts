// What SELECT does, with and without `--database-0-for`.
import { afterAll, beforeAll, expect, test } from "vitest";
import { portCommand } from "../../../../coordinator/cli/up/local-redis.ts";
import { RedisServer } from "../../../../coordinator/redis/server.ts";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import { NO_SECURITY } from "../../../../shared/net/security.ts";
import { ask } from "../talk.ts";
import { PATIENT } from "../../../support/patient.ts";

let cluster: TestCluster;

beforeAll(async () => {
  cluster = await startCluster();
});
afterAll(async () => {
  await cluster.close();
});

/** Opens a port, sends it the lines of each client, and returns the last replies and the log. */
async function talkTo(
  database0For: readonly number[],
  ...clients: readonly (readonly string[])[]
): Promise<{ readonly last: readonly unknown[]; readonly log: readonly string[] }> {
  const log: string[] = [];
  const kv = await cluster.connect(PATIENT);
  const server = await RedisServer.start({
    host: "127.0.0.1",
    port: 0,
    kv,
    security: NO_SECURITY,
    devCommands: false,
    database0For,
    log: (text) => void log.push(text),
  });
  const last: unknown[] = [];
  for (const lines of clients) last.push((await ask(Number(server.address.split(":")[1]), ...lines)).at(-1));
  await server.stop();
  return { last, log };
}

test("--database-0-for lets clients find what they have in database 0, and hides the other database", async () => {
  await talkTo([], ["SET old 1"]);
  const without = await talkTo([], ["SELECT 1", "GET old"], ["SELECT 1", "GET old"], ["SELECT 16", "GET old"]);
  expect(without.last).toEqual([null, null, expect.stringMatching(/^-NOPERM nothing was done/)]);
  expect(without.log).toEqual([
    expect.stringMatching(/database 1, which is empty.* with --database-0-for 1$/),
    expect.stringMatching(/^refused "get" on "old" from .*: NOPERM /),
  ]);

  const used = await talkTo([], ["SELECT 1", "SET new 1"], ["SELECT 2", "SET new 2"]);
  expect(used.log).toHaveLength(2);
  expect((await talkTo([], ["SELECT 1", "GET new"])).log).toEqual([]);

  const mapped = await talkTo(
    [1, 20],
    ["SELECT 1", "GET old"],
    ["SELECT 20", "GET old"],
    ["SELECT 1", "GET new"],
    ["SELECT 2", "GET new"],
    ["SELECT 1", "FLUSHDB"],
  );
  expect(mapped.last).toEqual(["1", "1", null, "2", expect.stringMatching(/^-NOPERM FLUSHDB works in databases 1/)]);
  expect(mapped.log).toEqual([
    "database 1 has keys, which clients do not see while --database-0-for names it",
    expect.stringMatching(/^refused "flushdb".*: NOPERM /),
  ]);
  expect((await talkTo([], ["SELECT 1", "GET new"])).last).toEqual(["1"]);
});

test("`up` starts the port with the same databases", () => {
  const flags = { host: "127.0.0.1", security: NO_SECURITY, securityArguments: [], database0For: [1, 2] };
  expect(portCommand(flags, 6379)).toMatch(/redis --port 6379 --database-0-for '1,2'$/);
});
