// Results of adapters that released programs may rely on, but that would surprise in silence.
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { KeyvStore } from "../../../../shared/client/adapters/keyv.ts";
import { SessionStore } from "../../../../shared/client/adapters/session.ts";
import driver from "../../../../shared/client/adapters/unstorage.ts";
import { startCluster } from "../../../support/test-cluster.ts";
import { kv, useStore } from "../collections/users.ts";
import { useWarnings, warned } from "../collections/warned.ts";

useStore();
useWarnings();

test("Keyv warns of a key that its clear would skip", async () => {
  const store = new KeyvStore(kv);
  await store.set("ip:127.0.0.1", "1");
  await Object.assign(new KeyvStore(kv), { namespace: "ips" }).set("::1", "1");
  expect(warned()).toEqual([]);
  await store.set("::1", "1");
  expect(warned()).toEqual(["KEYV_WITHOUT_NAMESPACE"]);
});

test("a namespace that Keyv 6 has put into the key causes no warning", async () => {
  const store = new KeyvStore(kv);
  expect(store.capabilities).toBeUndefined(); // only Keyv 6 reads this
  await store.set("weather::oslo", "sunny");
  expect(warned()).toEqual([]);
});

test("load warns if it returns a session without methods", async () => {
  const store = Object.assign(new SessionStore(kv), { generate: () => expect.unreachable("no real request") });
  await new Promise((resolve) => store.set("id", { cookie: {} }, resolve));
  expect(await promisify(store.load.bind(store))("id")).toEqual({ cookie: {} });
  expect(warned()).toEqual(["PLAIN_SESSION"]);
});

test("a failed watch of unstorage says how to try again", async () => {
  const cluster = await startCluster();
  const { addresses } = cluster;
  await cluster.close();
  await expect(driver({ addresses, timeoutMs: 10 }).watch(() => {})).rejects.toMatchObject({
    code: "NO_LEADER",
    message: expect.stringContaining("storage.unwatch()"),
  });
});
