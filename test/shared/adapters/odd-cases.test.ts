// What the adapters do with keys that look like another's, without a request, and in an outage.
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { KeyvStore } from "../../../shared/adapters/keyv.ts";
import { SessionStore } from "../../../shared/adapters/session.ts";
import driver from "../../../shared/adapters/unstorage.ts";
import { data, opened, useDataDirectories } from "../../coordinator/embedded/folders.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { toArray } from "../../support/to-array.ts";
import { kv, useStore } from "../client/collections/users.ts";

useStore();
useDataDirectories();

test("Keyv without a namespace lists and clears its keys with a separator, and no namespace's", async () => {
  const store = new KeyvStore(kv);
  await Object.assign(new KeyvStore(kv), { namespace: "ips" }).set("::1", "of a namespace");
  for (const key of ["127.0.0.1", "::1", "::2", "::3"]) await store.set(key, "own", 3_600_000);
  await store.set("::3", "expired", -1);
  expect([await store.delete("::2"), await store.delete("::2"), await store.get("::1")]).toEqual([true, false, "own"]);
  expect(Object.fromEntries(await toArray(store.iterator()))).toEqual({ "127.0.0.1": "own", "::1": "own" });
  await store.clear();
  expect(await toArray(kv.scan())).toEqual(["cache:ips::::1"]);
});

test("a namespace that Keyv 6 has put into the key gets no marker", async () => {
  const store = new KeyvStore(kv);
  expect(store.capabilities).toBeUndefined(); // only Keyv 6 reads this
  await store.set("weather::oslo", "sunny");
  expect(await toArray(kv.scan())).toEqual(["cache:weather::oslo"]);
});

test("load returns the data of a session if generate needs a real request", async () => {
  const store = Object.assign(new SessionStore(kv), { generate: () => expect.unreachable("no real request") });
  await new Promise((resolve) => store.set("id", { cookie: {} }, resolve));
  expect(await promisify(store.load.bind(store))("id")).toEqual({ cookie: {} });
});

test("a watch of unstorage that begins in an outage waits for the store, or for dispose", async () => {
  const options = { ...PATIENT, addresses: data, connectTimeoutMs: 200 };
  const [kept, disposed] = [driver(options), driver(options)];
  const changed: string[] = [];
  const watching = kept.watch((_event, key) => void changed.push(key));
  const ended = expect(disposed.watch(() => {})).rejects.toMatchObject({ code: "NO_LEADER" });
  await expect(kept.getItem("a")).rejects.toMatchObject({ code: "NO_LEADER" });
  await disposed.dispose?.();
  await ended;
  await opened(data, { shared: true });
  await watching;
  await kept.setItem("a", "1");
  await soon(() => expect(changed).toEqual(["a"]));
  await kept.dispose?.();
});
