// An idle store shortens its log, so that the next `open` has little to replay.
import { expect, test, vi } from "vitest";
import { timeSource } from "../../../shared/process/time-source.ts";
import { DiskEngine } from "../../../storage-node/engine/disk-engine.ts";
import { soon } from "../../support/polling.ts";
import { opened, useDataDirectories } from "./folders.ts";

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
