// INFO keyspace, from which monitoring tools take the number of keys.
import { expect, test } from "vitest";
import type { Store } from "../../../../coordinator/redis/store.ts";
import { KvError } from "../../../../shared/errors.ts";
import { clientOf } from "../memory-store.ts";
import { soon } from "../../../support/polling.ts";

test("INFO never says that there are no keys because it could not count them", async () => {
  let isSlow = true;
  let timeouts = 0;
  const scanPage: Store["scanPage"] = async () => {
    if (!isSlow) return { keys: ["a"] };
    timeouts++;
    throw new KvError("TIMEOUT", "no answer");
  };
  const send = clientOf({ scanPage } as Store);
  expect(await send("INFO")).not.toContain("Keyspace");

  isSlow = false;
  await soon(async () => expect(await send("INFO keyspace")).toContain("db0:keys=1,"));

  [isSlow, timeouts] = [true, 0];
  await soon(async () => {
    await send("INFO keyspace");
    expect(timeouts).toBeGreaterThan(0);
  });
  expect(await send("INFO keyspace")).toContain("db0:keys=1,");
});
