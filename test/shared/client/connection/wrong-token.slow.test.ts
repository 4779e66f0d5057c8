// A connected program whose token is refused for a while, as when a server restarts with the wrong
// token file. A proxy ends its connections, and garbles the token of the next ones.
import { once } from "node:events";
import { type AddressInfo, createConnection, createServer, type Socket } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { open } from "../../../../coordinator/embedded/embedded.ts";
import { connect, type KvClient } from "../../../../shared/client/client.ts";
import { PATIENT } from "../../../support/patient.ts";
import { until } from "../../../support/polling.ts";
import { freePort } from "../../../support/ports.ts";

const TOKEN = "admin-".repeat(8);
const TTL_MS = 3_600_000;
/** Enough for a client to have reacted to the first one. */
const REFUSALS = 4;

/** Begins to wait. `end` uses the other client to give it what it waits for: "1". */
type Waiter = (kv: KvClient, other: KvClient) => Promise<{ wait(): Promise<unknown>; end(): Promise<unknown> }>;

const WAITERS: Readonly<Record<string, Waiter>> = {
  "a watch": async (kv, other) => {
    const watch = kv.watch();
    await watch.ready;
    return { wait: () => firstValue(watch), end: () => other.put("a", "1") };
  },
  "a live map": async (kv, other) => {
    const map = await kv.live();
    const wait = () => until("the map has the key", () => map.has("a")).then(() => map.get("a")?.text());
    return { wait, end: () => other.put("a", "1") };
  },
  "a reader": async (kv, other) => {
    const messages = kv.stream("log").read({ after: 0 });
    await messages.ready;
    const loop = messages[Symbol.asyncIterator]();
    await Promise.all([loop.next(), other.stream("log").add("0")]);
    return { wait: () => firstValue(loop), end: () => other.stream("log").add("1") };
  },
  "a new reader": async (kv, other) => ({
    wait: () => firstValue(kv.stream("log").read({ after: 0 })),
    end: () => other.stream("log").add("1"),
  }),
  "a waiter for a lock": async (kv, other) => {
    const held = await other.lock("1", { ttlMs: TTL_MS });
    const wait = async (): Promise<string> => {
      await using lock = await kv.lock("1", { ttlMs: TTL_MS, waitMs: TTL_MS });
      return lock.name;
    };
    return { wait, end: () => held.release() };
  },
};

async function firstValue(items: AsyncIterable<{ readonly value: unknown }>): Promise<unknown> {
  for await (const { value } of items) return value;
  return undefined;
}

test.for(Object.entries(WAITERS))("%s outlives a wrong token", async ([, begin]) => {
  const port = await freePort();
  await using other = await open(":memory:", { ...PATIENT, port, token: TOKEN });
  const sockets: Socket[] = [];
  let refusalsLeft = 0;
  const proxy = createServer((near) => {
    const far = createConnection(port, "127.0.0.1");
    sockets.push(near);
    far.on("error", () => near.destroy()).pipe(near);
    near.on("error", () => {}).on("close", () => far.destroy());
    near.once("data", (hello) => {
      far.write(refusalsLeft-- > 0 ? String(hello).replace(TOKEN, TOKEN.toUpperCase()) : hello);
      near.pipe(far);
    });
  }).listen(0, "127.0.0.1");
  onTestFinished(() => void proxy.close());
  await once(proxy, "listening");
  await using kv = await connect(`127.0.0.1:${(proxy.address() as AddressInfo).port}`, { ...PATIENT, token: TOKEN });
  const waiter = await begin(kv, other);

  refusalsLeft = REFUSALS;
  for (const socket of sockets) socket.destroy();
  const [value] = await Promise.all([waiter.wait(), waiter.end()]);
  expect(value).toBe("1");
  expect(refusalsLeft).toBeLessThan(0);
});
