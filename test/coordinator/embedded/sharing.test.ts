// The election with the real lock, socket and store, where test/simulation/sharing/ has models.
// Each `Clients` stands for a process.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { diskIsFull, StoreDirectory } from "../../../coordinator/embedded/directory.ts";
import { ExclusiveAccess } from "../../../coordinator/embedded/exclusive-access.ts";
import { sharedDirectory } from "../../../coordinator/embedded/sharing/shared-directory.ts";
import { EmbeddedStore } from "../../../coordinator/embedded/store.ts";
import { Clients } from "../../../coordinator/embedded/stores.ts";
import { lockDataDirectory } from "../../../shared/process/data-lock.ts";
import { soon } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { data, opened, openedElsewhere, textOf, useDataDirectories } from "./folders.ts";

useDataDirectories();

test("after a takeover on a full disk, gets and watches resume once there is space", async () => {
  const holder = await opened(data, { shared: true });
  await holder.put("a", "1");
  const real = sharedDirectory(data);
  let isFull = true;
  await using guest = await openedElsewhere({
    ...real,
    start: (...given) => (isFull ? Promise.reject(diskIsFull(data)) : real.start(...given)),
  });
  const live = await guest.live();
  await holder.close();
  await expect(guest.get("a")).rejects.toMatchObject({ code: "DISK_FULL", message: expect.stringContaining(data) });
  isFull = false;
  expect(await soon(() => textOf(guest, "a"))).toBe("1");
  await soon(() => guest.put("a", "2")); // unlike a get, it needs the next search for the leader
  await soon(() => expect(live.get("a")?.text()).toBe("2"));
});

test.each([".sock", "secret"])("the holder listens again after *%s was deleted", async (ending) => {
  const holder = await opened(data, { shared: true });
  await using earlier = await openedElsewhere(sharedDirectory(data));
  for (const name of fs.readdirSync(data, { recursive: true, encoding: "utf8" }))
    if (name.endsWith(ending)) fs.rmSync(path.join(data, name));
  await using later = await openedElsewhere(sharedDirectory(data));
  for (const kv of [holder, earlier, later]) expect((await kv.increment("count")).version).toMatch(/^1\./);
  await holder.close();
  expect(await textOf(later, "count")).toBe("3");
});

test("a holder that has the lock but no longer listens is not said to lack `shared`", async () => {
  await (await opened(data, { shared: true })).close();
  const lock = await lockDataDirectory(path.join(data, "up"));
  const message = expect.stringMatching(/\(pid \d+\) does not answer: .* raise timeoutMs$/);
  await expect(opened(data, { shared: true, timeoutMs: 1 })).rejects.toMatchObject({ code: "LOCKED", message });
  await lock.release();
});

test("concurrent calls without `shared` wait for the lock together, too", async () => {
  const home = await StoreDirectory.claim(data, 0);
  let waitedMs = 0;
  const access = new ExclusiveAccess(data, (waitMs) => {
    waitedMs += waitMs;
    return EmbeddedStore.open(data, { claim: () => StoreDirectory.claim(data, waitMs) });
  });
  const clients = new Clients(data, access, () => {});
  const calls = Array.from({ length: 5 }, () => clients.attach({ timeoutMs: 100 }));
  await Promise.all(calls.map((call) => expect(call).rejects.toMatchObject({ code: "LOCKED" })));
  expect(waitedMs).toBeLessThanOrEqual(200);
  await home.release();
});

test.each([true, false])("concurrent calls with shared: %s open their port once", async (shared) => {
  const options = { shared, port: await freePort() };
  await expect(Promise.all([opened(data, options), opened(data, options)])).resolves.toHaveLength(2);
});
