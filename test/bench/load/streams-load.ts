// What the load process does with streams: it adds messages, waits for them, or reads old ones.
//
// Both stores get the same JSON messages, and their readers parse them. Redis is driven with
// node-redis, which pipelines concurrent commands, and its streams are never trimmed.
import { setTimeout as sleep } from "node:timers/promises";
import { load } from "../../clients/packages.ts";
import { openClient } from "../systems/driver.ts";
import type { Measured, StreamOrder } from "./load-process.ts";
import { openShop } from "./order-commits.ts";
import { Tally } from "./tally.ts";

type Notify = (moment: "measuring" | "measuredUntil") => void;

const MESSAGE = { order: 1_042, user: "ann@example.com", item: "green tea", quantity: 2, at: "2026-05-01T12:00:00Z" };
/** Lets the reader fall asleep again. */
const IDLE_MS = 10;
/** Two connections are faster than one, because the client encodes while Redis works. */
const REDIS_CONNECTIONS = 2;
const REDIS_PAGE = "1000";

/** One stream, with connections of its own, as another process would have them. */
interface Side {
  add(): Promise<unknown>;
  /** Delivers the messages from the first one on, until `received` returns false. */
  read(received: (message: unknown) => boolean): Promise<void>;
  close(): Promise<void>;
}

export async function measureStream(order: StreamOrder, notify: Notify): Promise<Measured> {
  if (order.work === "commit") return await commit(order, notify);
  const open = order.target.store === "holdfast" ? openHoldfast : openRedis;
  const [writer, reader] = [await open(order), await open(order)];
  try {
    if (order.work === "add") return await add(writer, order, notify);
    return order.work === "read" ? await read(reader, order, notify) : await deliver(writer, reader, order, notify);
  } finally {
    await Promise.all([writer.close(), reader.close()]);
  }
}

async function commit(order: StreamOrder, notify: Notify): Promise<Measured> {
  const shop = await openShop(order.target, order.name);
  try {
    return await add(shop, order, notify);
  } finally {
    await shop.close();
  }
}

async function add(writer: Pick<Side, "add">, order: StreamOrder, notify: Notify): Promise<Measured> {
  const { inFlight = 1, messages = Infinity, ms = Infinity, pauseMsMax } = order;
  const tally = new Tally();
  notify("measuring");
  const beganAtMs = performance.now();
  let left = messages;
  const caller = async (): Promise<void> => {
    for (let nowMs = beganAtMs; nowMs - beganAtMs < ms && left-- > 0; nowMs = performance.now()) {
      await writer.add();
      tally.done(performance.now() - nowMs);
      if (pauseMsMax !== undefined) await sleep(Math.random() * pauseMsMax);
    }
  };
  await Promise.all(Array.from({ length: inFlight }, caller));
  const measured = tally.measured((performance.now() - beganAtMs) / 1_000);
  notify("measuredUntil");
  return measured;
}

/** A message's latency is the time since the reader began. */
async function read(reader: Side, { messages = 0 }: StreamOrder, notify: Notify): Promise<Measured> {
  const tally = new Tally();
  notify("measuring");
  const beganAtMs = performance.now();
  let left = messages;
  await reader.read(() => {
    tally.done(performance.now() - beganAtMs);
    return --left > 0;
  });
  const measured = tally.measured((performance.now() - beganAtMs) / 1_000);
  notify("measuredUntil");
  return measured;
}

/** The pauses between the messages do not count, and neither does the first, which connects. */
async function deliver(writer: Side, reader: Side, { ms = 0 }: StreamOrder, notify: Notify): Promise<Measured> {
  let arrived = (): void => {};
  let isWanted = true;
  const reading = reader.read(() => {
    arrived();
    return isWanted;
  });
  const sendOne = async (): Promise<number> => {
    await sleep(IDLE_MS);
    const beganAtMs = performance.now();
    const arriving = new Promise<number>((resolve) => (arrived = () => resolve(performance.now() - beganAtMs)));
    const [tookMs] = await Promise.all([arriving, writer.add()]);
    return tookMs;
  };
  const measure = async (): Promise<Measured> => {
    const tally = new Tally();
    let allMs = 0;
    await sendOne();
    notify("measuring");
    for (const endAtMs = performance.now() + ms; performance.now() < endAtMs;) {
      const tookMs = await sendOne();
      tally.done(tookMs);
      allMs += tookMs;
    }
    notify("measuredUntil");
    isWanted = false;
    await sendOne(); // ends the reader
    return tally.measured(allMs / 1_000);
  };
  const [measured] = await Promise.all([measure(), reading]);
  return measured;
}

async function openHoldfast({ target, name }: StreamOrder): Promise<Side> {
  const kv = await openClient(target);
  const stream = kv.stream(name);
  return {
    add: () => stream.add(MESSAGE),
    read: async (received) => {
      for await (const { value } of stream.read({ after: 0 })) if (!received(value)) return;
    },
    close: () => kv.close(),
  };
}

/** What we use of a node-redis client. */
interface Client {
  on(event: "error", listener: () => void): void;
  connect(): Promise<unknown>;
  destroy(): void;
  sendCommand(words: readonly string[]): Promise<unknown>;
}

type RedisPage = readonly [readonly [name: string, entries: readonly (readonly [id: string, [string, string]])[]]];

async function openRedis({ target, name, ms }: StreamOrder): Promise<Side> {
  const { createClient } = load<{ createClient: (this: void, options: { url: string }) => Client }>("redis");
  const clients = Array.from({ length: REDIS_CONNECTIONS }, () => createClient({ url: `redis://${target.address}` }));
  for (const client of clients) client.on("error", () => {}); // the commands fail, too
  await Promise.all(clients.map((client) => client.connect()));
  let turn = 0;
  const send = (words: readonly string[]): Promise<unknown> =>
    (clients[turn++ % clients.length] as Client).sendCommand(words);
  return {
    add: () => send(["XADD", name, "*", "json", JSON.stringify(MESSAGE)]),
    read: async (received) => {
      for (let after = "0"; ;) {
        const page = await send(["XREAD", "COUNT", REDIS_PAGE, "BLOCK", "0", "STREAMS", name, after]);
        for (const [id, [, json]] of (page as RedisPage)[0][1]) {
          if (!received(JSON.parse(json))) return;
          after = id;
        }
      }
    },
    close: async () => {
      if (ms !== undefined) await send(["UNLINK", name]); // or all turns together take gigabytes
      for (const client of clients) client.destroy();
    },
  };
}
