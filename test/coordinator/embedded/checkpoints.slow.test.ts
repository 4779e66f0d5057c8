// An idle store shortens its log, so that the next `open` has little to replay.
import fs from "node:fs";
import path from "node:path";
import { expect, test, vi } from "vitest";
import { SharedAccess } from "../../../coordinator/embedded/sharing/shared-access.ts";
import { sharedDirectory } from "../../../coordinator/embedded/sharing/shared-directory.ts";
import { timeSource } from "../../../shared/process/time-source.ts";
import { DiskEngine } from "../../../storage-node/engine/disk-engine.ts";
import { ENGINE_LIMITS } from "../../../storage-node/engine/engine.ts";
import { GuardedTable } from "../../../storage-node/engine/table/guarded-table.ts";
import { longTest } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon, until } from "../../support/polling.ts";
import { data, opened, useDataDirectories } from "./folders.ts";

useDataDirectories();

const KEYS = 6_000;

test("after an idle time, the next open replays almost nothing", async () => {
  const { setInterval } = timeSource;
  vi.spyOn(timeSource, "setInterval").mockImplementation((callback, ms) => setInterval(callback, Math.min(ms, 500)));
  const checkpoint = vi.spyOn(DiskEngine.prototype, "checkpoint");
  const kv = await opened();
  await kv.putMany(Array.from({ length: KEYS }, (_, index) => [`key~${index}`, "value"] as const));
  await soon(() => expect(checkpoint.mock.settledResults[0]?.type).toBe("fulfilled"));
  await kv.close();

  const read = vi.spyOn(DiskEngine.prototype, "read");
  const again = await opened();
  expect((await again.get("key~0"))?.text()).toBe("value");
  expect((read.mock.contexts[0] as DiskEngine).logRecords).toBeLessThan(100);
  expect(await again.count({ prefix: "key~" })).toEqual({ count: KEYS });
});

test("close lets a running checkpoint end with large transactions", async () => {
  const read = vi.spyOn(DiskEngine.prototype, "read");
  const kv = await opened();
  await kv.putMany(Array.from({ length: KEYS }, (_, index) => [`key~${index}`, "value"] as const));
  await kv.get("key~0");
  const waits = vi.spyOn(DiskEngine.prototype, "checkpointed");
  const commit = Reflect.get(GuardedTable.prototype, "commit");
  const commits = vi.spyOn(GuardedTable.prototype, "commit").mockImplementation(async function (
    this: GuardedTable,
    one,
  ) {
    await until("close waits", () => waits.mock.calls.length > 0);
    return await commit.call(this, one);
  });
  const checkpoint = (read.mock.contexts[0] as DiskEngine).checkpoint();
  await until("the first transaction", () => commits.mock.calls.length > 0);
  await Promise.all([kv.close(), checkpoint]);
  const sizes = commits.mock.calls.map(([{ changes }]) => changes?.length ?? 0);
  expect(sizes).toContain(ENGINE_LIMITS.transactionOperationsMax);
  expect(sizes.reduce((sum, size) => sum + size)).toBe(KEYS);
});

longTest("the log does not grow although each holder of a shared store leaves at once", async () => {
  const kv = await opened();
  await kv.putMany(Array.from({ length: 15_000 }, (_, index) => [`key${index}`, "v".repeat(200)] as const));
  await kv.close();
  let [holder, successor] = [new SharedAccess(sharedDirectory(data)), new SharedAccess(sharedDirectory(data))];
  await holder.open(PATIENT);
  for (let handovers = 0; handovers < 20; handovers++) {
    const { reach } = await successor.open(PATIENT);
    await holder.close();
    await until("the takeover", async () => (await reach?.("", undefined).catch(() => "not yet")) === undefined);
    const logFiles = fs.readdirSync(path.join(data, "up/A")).filter((name) => name.startsWith("log-"));
    expect(logFiles.length).toBeLessThan(19);
    [holder, successor] = [successor, holder];
  }
  await holder.close();
});
