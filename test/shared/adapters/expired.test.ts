// A value that has expired when an adapter writes it is gone at once, however fast the next read is.
import { promisify } from "node:util";
import { expect, onTestFinished, test, vi } from "vitest";
import { open } from "../../../coordinator/embedded/embedded.ts";
import { KeyvStore } from "../../../shared/adapters/keyv.ts";
import { type Callback, SessionStore } from "../../../shared/adapters/session.ts";
import { storageDriver } from "../../../shared/adapters/unstorage.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { timeSource } from "../../../shared/process/time-source.ts";
import { PATIENT } from "../../support/patient.ts";

const OWN = { prefix: "own:" };
const EXPIRED = { cookie: { expires: new Date(1) } };

const withSessions = (write: (store: SessionStore, done: Callback) => void) => (kv: KvClient) =>
  promisify(write)(new SessionStore(kv, OWN));

test.each(
  Object.entries<(kv: KvClient) => Promise<unknown>>({
    "SessionStore.set": withSessions((store, done) => store.set("a", EXPIRED, done)),
    "SessionStore.touch": withSessions((store, done) => store.touch("a", EXPIRED, done)),
    "SessionStore.compareAndSet": withSessions((store, done) => store.compareAndSet("a", "a", EXPIRED, done)),
    "KeyvStore.set": (kv) => new KeyvStore(kv, OWN).set("a", "new", -1),
    setItem: (kv) => storageDriver(kv, OWN).setItem("a", "new", { ttl: -1 }),
  }),
)("%s leaves nothing to read, even if no time passes", async (_name, write) => {
  await using kv = await open(":memory:", PATIENT);
  await kv.put("own:a", "{}", { ttlMs: 3_600_000 });
  for (const clock of ["monotonicMs", "wallClockMs"] as const) {
    const now = timeSource[clock]();
    const stopped = vi.spyOn(timeSource, clock).mockReturnValue(now);
    onTestFinished(() => stopped.mockRestore());
  }
  await write(kv);
  expect(await kv.get("own:a")).toBeNull();
});
