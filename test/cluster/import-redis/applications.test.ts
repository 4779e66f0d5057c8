// `import redis://` and `retype` with an application's token.
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { openSession, type Session } from "../../../shared/client/connection/session.ts";
import { addApp } from "../../coordinator/redis/apps/shared-port.ts";
import { type Printed, runWords } from "../../coordinator/shell/run-shell.ts";
import { PATIENT } from "../../support/patient.ts";
import { HAS_REDIS, send, startRedis, startTarget, type Target } from "./setup.ts";

let target: Target;
let operator: Session;

beforeAll(async () => {
  target = await startTarget();
  operator = await openSession(target.address, PATIENT);
});
afterAll(async () => {
  await operator.close();
  await target[Symbol.asyncDispose]();
});

function runWith(token: string, ...words: string[]): Promise<Printed> {
  return runWords(words, { connect: () => openSession(target.address, { ...PATIENT, credentials: { token } }) });
}

describe.skipIf(!HAS_REDIS)("import (needs redis-server)", () => {
  test.each([
    ["shop", undefined, { "key over 1019 bytes": 0 }, "2"],
    ["old", "k", { "outside the prefix": 0, "database above 0": 1 }, expect.stringMatching(/^-NOPERM/)],
  ])(
    "the keys that do not fit %s are named first, and the port finds the others",
    async (app, prefix, reasons, second) => {
      await using redis = await startRedis();
      await send(
        redis,
        ["HSET", "key", "a", 1],
        ["SET", "k".repeat(1_020), 1],
        ["SET", "other", 1],
        ["SELECT", 1],
        ["SET", "key", 2],
      );
      const token = await addApp(operator, app, prefix);
      const refused = await runWith(token, "import", redis.url, "--json");
      const { skippedKeys } = JSON.parse(refused.output) as { skippedKeys: { reason: string; database: number }[] };
      expect([
        refused.status,
        Object.fromEntries(skippedKeys.map(({ reason, database }) => [reason, database])),
      ]).toEqual([2, reasons]);
      expect(await send(target, ["AUTH", token], ["EXISTS", "key"])).toEqual(["+OK", 0]);
      expect(await runWith(token, "import", redis.url, "--skip-unsupported")).toMatchObject({ status: 0 });
      const [, first, , other] = await send(
        target,
        ["AUTH", token],
        ["HGET", "key", "a"],
        ["SELECT", 1],
        ["GET", "key"],
      );
      expect([first, other]).toEqual(["1", second]);
    },
  );
});

test.each([
  ["blog", undefined],
  ["wiki", "list"],
])("retype lists and converts only the keys of %s", async (app, prefix) => {
  const token = await addApp(operator, app, prefix);
  const lookalike = `\u0001list ${JSON.stringify(["x".repeat(9_000)])}`;
  await send(target, ["SET", "of the admin", lookalike], ["AUTH", token], ["SET", "list", lookalike]);
  expect(JSON.parse((await runWith(token, "retype", "--list", "--json")).output)).toMatchObject({
    candidates: [{ key: "list" }],
    checked: 1,
  });
  expect(await runWith(token, "retype", "list")).toMatchObject({ status: 0 });
  expect(await send(target, ["AUTH", token], ["LLEN", "list"])).toEqual(["+OK", 1]);
});
