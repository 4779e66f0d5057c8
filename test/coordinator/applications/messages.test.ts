// The text and the data of errors: what programs decide by, and how keys appear in them.
import { isNotConnectionError } from "bullmq";
import { once } from "node:events";
import net from "node:net";
import { createInterface } from "node:readline";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { quoteWord } from "../../../coordinator/shell/words.ts";
import { isOutage, rethrow, unreachable } from "../../../shared/adapters/bullmq/store/connection.ts";
import { errorWithoutPrefix } from "../../../shared/client/requests/prefix.ts";
import { KvError } from "../../../shared/errors.ts";
import { parseAddress } from "../../../shared/model/address.ts";
import { asTyped } from "../../../shared/process/command-line.ts";
import { damagedError } from "../../../storage-node/engine/table/damage.ts";
import { PATIENT } from "../../support/patient.ts";
import { ADMIN, Team } from "./team.ts";

type Line = Record<string, unknown>;

const HELLO = { op: "hello", protocol: [2, 2] };

let team: Team;

beforeAll(async () => {
  team = await Team.start({ hasAdminToken: true });
  await team.kv.put("max", String(2n ** 63n - 1n));
  await team.kv.put("text", "x");
});
afterAll(() => team.close());

/** The answer to the last request, as it is on the wire. */
async function answerTo(...requests: readonly Line[]): Promise<Line> {
  const socket = net.connect(parseAddress(team.address));
  const lines = createInterface({ input: socket });
  let answer = "";
  for (const [id, request] of requests.entries()) {
    socket.write(`${JSON.stringify({ id, ...request })}\n`);
    [answer] = (await once(lines, "line")) as [string];
  }
  socket.destroy();
  return JSON.parse(answer) as Line;
}

const asAdmin = (request: Line): Line[] => [
  { ...HELLO, token: ADMIN },
  { ...request, timeoutMs: PATIENT.timeoutMs },
];
const commitOf = (change: Line): Line => ({ op: "atomic", checks: [], changes: [change] });

describe("an error", () => {
  test.each([
    ["no-token", [HELLO]],
    ["wrong-token", [{ ...HELLO, token: `not-${ADMIN}` }]],
    ["overflow", asAdmin({ op: "increment", key: "max" })],
    ["overflow", asAdmin(commitOf({ op: "increment", key: "max" }))],
  ])("has the reason %s", async (reason, requests) => {
    expect(await answerTo(...requests)).toMatchObject({ reason });
  });

  test.each<Line>([
    { op: "increment", key: "text" },
    { op: "put", key: "text", value: "y", ifAbsent: true },
    { op: "get", key: "absent" },
    { op: "expire", key: "absent", ttlMs: 1_000 },
    commitOf({ op: "increment", key: "absent", max: "0" }),
    { ...commitOf({ op: "delete", key: "other" }), checks: [{ key: "text", version: null }] },
  ])("has the key in double quotes, where a client removes its prefix: %j", async (request) => {
    expect((await answerTo(...asAdmin(request)))["message"]).toMatch(/^[^"]*"(?:text|absent)"/);
  });

  test("is an outage for BullMQ, also after it was thrown again", async () => {
    const cause = new KvError("NO_LEADER", "no leader");
    const thrown = await Promise.reject(cause)
      .catch(rethrow)
      .catch(rethrow)
      .catch((error: Error) => error);
    for (const error of [thrown, unreachable(cause), unreachable(thrown)]) {
      expect(error.message).toBe("the cluster is unavailable (ECONNREFUSED): no leader");
      expect([isOutage(error), isNotConnectionError(error)]).toEqual([true, false]);
    }
  });
});

describe("a key", () => {
  test.each(["plain", "$&", 'a"b\n', "p:plain", "k".repeat(300)])("loses its prefix in errors (%#)", async (key) => {
    const kv = team.kv.prefix("p:");
    await expect(kv.put(key, "x", { ifPresent: true })).rejects.toThrow(`expected "${key}" to`);
    await expect(kv.atomic().check(key, "1.1").put("plain", "x").commit()).rejects.toMatchObject({
      message: expect.stringContaining(`expected "${key}" to`) as string,
      details: { key },
    });
    const checks = [key, "plain"].map((one) => ({ key: one, version: null }));
    const commit = { op: "atomic", operation: undefined, checks, changes: [] } as const;
    expect(errorWithoutPrefix(damagedError(1, `p:${key}`), commit, "p:").message).toBe(damagedError(1, key).message);
  });

  test.each(["npx holdfast up", "npx holdfast-node", "./runtime"])("stays %s in the shell", async (key) => {
    const printed = async (...words: readonly string[]): Promise<string> => {
      const { output, errors } = await team.run(ADMIN, ...words);
      return output + errors;
    };
    expect(await printed("get", key, "--raw")).toContain(`key not found: "${key}"`);
    await team.kv.put(key, "x");
    expect(await printed("get", key)).toBe(`${key} -> x\n`);
    for (const command of ["incr", "where"]) expect(await printed(command, key)).toContain(`"${key}" is`);
    expect(asTyped(`del --prefix ${quoteWord(key)}`)).toBe(`del --prefix "${key}"`);
    expect(asTyped(`"a" ${key}" is lost: npx holdfast verify`)).toBe(`"a" ${key}" is lost: ./runtime verify`);
  });
});
