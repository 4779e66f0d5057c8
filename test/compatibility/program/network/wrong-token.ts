// A connected program whose token is refused for a while, as when a server restarts with the wrong
// token file. A proxy ends its connections, and garbles the token of the next ones.
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import type { KvClient } from "../../../../shared/client/client.ts";
import { ask, eventually, outcomeOf, PATIENCE_MS, TTL_MS } from "../answers.ts";
import type { Library } from "../library/tracking.ts";

/** Enough for a client to have reacted to the first one. */
const REFUSALS = 4;

/** Begins to wait. `end` uses the other client to give it what it waits for. */
type Waiter = (kv: KvClient, other: KvClient) => Promise<{ wait(): Promise<unknown>; end(): Promise<unknown> }>;

const WAITERS: Readonly<Record<string, Waiter>> = {
  "a watch": async (kv, other) => {
    const watch = kv.watch();
    await watch.ready;
    return { wait: () => firstValue(watch), end: () => other.put("a", "1") };
  },
  "a live map": async (kv, other) => {
    const map = await kv.live();
    return { wait: () => eventually(() => map.has("a")), end: () => other.put("a", "1") };
  },
  "a reader": async (kv, other) => {
    const messages = kv.stream("log").read({ after: 0 });
    await messages.ready;
    const loop = messages[Symbol.asyncIterator]();
    await Promise.all([loop.next(), other.stream("log").add(1)]);
    return { wait: () => firstValue(loop), end: () => other.stream("log").add(2) };
  },
  "a new reader": async (kv, other) => ({
    wait: () => firstValue(kv.stream("log").read({ after: 0 })),
    end: () => other.stream("log").add(1),
  }),
  "a waiter for a lock": async (kv, other) => {
    const held = await other.lock("a", { ttlMs: TTL_MS });
    const wait = async (): Promise<string> => (await kv.lock("a", { ttlMs: TTL_MS, waitMs: TTL_MS })).name;
    return { wait, end: () => held.release() };
  },
};

async function firstValue(items: AsyncIterable<{ readonly value: unknown }>): Promise<unknown> {
  for await (const { value } of items) return value;
  return undefined;
}

/** Each answer says whether a waiter has got its value. */
export async function liveThroughWrongToken(library: Library, port: number, token: string): Promise<void> {
  const sockets: Socket[] = [];
  let refusalsLeft = 0;
  const proxy = createServer((near) => {
    const far = connect(port, "127.0.0.1");
    sockets.push(near);
    far.on("error", () => near.destroy()).pipe(near);
    near.on("error", () => {}).on("close", () => far.destroy());
    near.once("data", (hello) => {
      far.write(refusalsLeft-- > 0 ? String(hello).replace(token, token.toUpperCase()) : hello);
      near.pipe(far);
    });
  }).listen(0, "127.0.0.1");
  await once(proxy, "listening");
  const clientAt = (at: number): Promise<KvClient> =>
    library["."].connect(`127.0.0.1:${at}`, { token, timeoutMs: PATIENCE_MS });
  const other = await clientAt(port);
  for (const [name, begin] of Object.entries(WAITERS))
    await ask(`${name} through a wrong token`, async (prefix) => {
      refusalsLeft = 0;
      const kv = await clientAt((proxy.address() as AddressInfo).port);
      const waiter = await begin(kv.prefix(prefix), other.prefix(prefix));
      refusalsLeft = REFUSALS;
      for (const socket of sockets.splice(0)) socket.destroy();
      const [outcome] = await Promise.all([outcomeOf(() => waiter.wait()), waiter.end()]);
      await kv.close();
      return outcome !== undefined && typeof outcome !== "object";
    });
  await other.close();
  proxy.close();
}
