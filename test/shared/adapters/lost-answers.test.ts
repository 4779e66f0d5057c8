// The adapters repeat a write whose outcome is unknown. The first attempt may have been applied or
// not, and another request may come before the second one.
import { promisify } from "node:util";
import { describe, expect, test } from "vitest";
import { KeyvStore } from "../../../shared/adapters/keyv.ts";
import { RateLimitStore } from "../../../shared/adapters/rate-limit.ts";
import { type Callback, SessionStore } from "../../../shared/adapters/session.ts";
import { storageDriver } from "../../../shared/adapters/unstorage.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { KvError } from "../../../shared/errors.ts";
import { kv, otherClient, useStore } from "../client/collections/users.ts";

useStore();

const OWN = { prefix: "own:" };

type Send = () => Promise<unknown>;

/** A client whose first writes pass through these functions, one each. */
function withFaults(...faults: ((send: Send) => Promise<never>)[]): KvClient {
  const client = otherClient();
  for (const method of ["put", "delete", "expire", "increment"] as const) {
    const write = client[method].bind(client) as (...given: unknown[]) => Promise<unknown>;
    const faulty = (...given: unknown[]) => (faults.shift() ?? ((send: Send) => send()))(() => write(...given));
    Object.assign(client, { [method]: faulty });
  }
  return client;
}

const timeOut = (): Promise<never> => Promise.reject(new KvError("TIMEOUT", "no answer"));
const refuse = (): Promise<never> => Promise.reject(new KvError("NO_LEADER", "nothing was sent"));
const sessionOf = (generation: string, by: string) => ({ cookie: {}, by, __fastifySessionMetadata: { generation } });
const withSessions = (write: (store: SessionStore, done: Callback) => void) => (client: KvClient) =>
  promisify(write)(new SessionStore(client, OWN));

describe.each<[string, (client: KvClient) => Promise<unknown>, string | undefined]>([
  ["SessionStore.set", withSessions((store, done) => store.set("a", { cookie: {} }, done)), '{"cookie":{}}'],
  ["SessionStore.touch", withSessions((store, done) => store.touch("a", { cookie: {} }, done)), "1"],
  ["SessionStore.destroy", withSessions((store, done) => store.destroy("a", done)), undefined],
  ["KeyvStore.set", (client) => new KeyvStore(client, OWN).set("a", ""), ""],
  ["KeyvStore.delete", (client) => new KeyvStore(client, OWN).delete("a"), undefined],
  ["setItem", (client) => storageDriver(client, OWN).setItem("a", ""), ""],
  ["removeItem", (client) => storageDriver(client, OWN).removeItem("a"), undefined],
  ["RateLimitStore.increment", (client) => new RateLimitStore(client, OWN).increment("a"), "2"],
  ["RateLimitStore.resetKey", (client) => new RateLimitStore(client, OWN).resetKey("a"), undefined],
])("%s", (_, write, stored) => {
  test("is repeated only after an unknown outcome, which stays unknown if the retry fails", async () => {
    await kv.put("own:a", "1");
    await expect(write(withFaults(refuse))).rejects.toMatchObject({ outcome: "failed" });
    await expect(write(withFaults(timeOut, refuse))).rejects.toMatchObject({ outcome: "unknown" });
    await write(withFaults(timeOut));
    expect((await kv.get("own:a"))?.text()).toBe(stored);
  });
});

const RIVALS = {
  "nothing happens": async () => {},
  "another request saves it": () => kv.putJson("own:a", sessionOf("first", "rival")),
  "another request regenerates it": () => kv.putJson("own:a", sessionOf("third", "rival")),
  "another request ends it": () => kv.delete("own:a"),
};

test.each(Object.entries(RIVALS))("compareAndSet is truthful if %s before its retry", async (name, rival) => {
  for (const generation of ["first", "second"])
    for (const isApplied of [false, true]) {
      await kv.putJson("own:a", sessionOf("first", "old"));
      const client = withFaults(async (send) => {
        if (isApplied) await send();
        await rival();
        return await timeOut();
      });
      const save = withSessions((store, done) => store.compareAndSet("a", "first", sessionOf(generation, "us"), done));
      const end = await save(client).then(
        () => "saved",
        ({ code }: KvError) => code,
      );
      const isSaved = (await kv.get("own:a"))?.json<{ by: string }>().by === "us";
      expect([end, isSaved]).toEqual(/regenerates|ends/.test(name) ? ["ENOENT", false] : ["saved", true]);
    }
});
