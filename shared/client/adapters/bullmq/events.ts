// The events of a queue, for one listener. They come from the queue's transactions, and are kept
// for an hour.

import { type EventRecord, type Fields, nextOrder } from "./store/schema.ts";
import type { KnownEvent, SharedQueue } from "./store/queue-state.ts";

export class Listener {
  readonly #queue: SharedQueue;
  /** Up to here, the listener has all events that this process knows. */
  #position: number;
  /** The id of the last event that it got. Undefined: it has got none. */
  #last: string | undefined;

  /** It hears what happens from now on. */
  constructor(queue: SharedQueue) {
    this.#queue = queue;
    this.#position = queue.eventCount;
  }

  /**
   * @param after `$`: what happens from now on. Otherwise, the id of an event.
   * @returns nothing if there was no event in time
   */
  async read(after: string, timeoutMs: number, signal: AbortSignal): Promise<readonly KnownEvent[]> {
    const begin = performance.now();
    let events: readonly KnownEvent[] = [];
    if (after !== "$" && after !== this.#last) events = await this.#readStored(after);
    while (events.length === 0) {
      events = this.#queue.eventsFrom(this.#position);
      this.#position = this.#queue.eventCount;
      const leftMs = timeoutMs - (performance.now() - begin);
      if (events.length > 0 || signal.aborted || (timeoutMs > 0 && leftMs <= 0)) break;
      await this.#queue.change(timeoutMs > 0 ? leftMs : Infinity, signal);
    }
    this.#last = events.at(-1)?.id ?? this.#last;
    return await Promise.all(events.map(async ({ id, fields }) => ({ id, fields: await this.#complete(fields) })));
  }

  async #readStored(after: string): Promise<readonly KnownEvent[]> {
    this.#position = this.#queue.eventCount;
    const [order = "", process = "", index = "-1"] = after.split("/");
    const events: KnownEvent[] = [];
    const from = order.includes("-") || order === "0" ? "" : order;
    for (const key of await this.#queue.keys("event/", { from })) {
      const id = key.slice("event/".length);
      const record = await this.#queue.get<EventRecord | null>(key);
      const start = id === `${order}/${process}` ? Number(index) + 1 : 0;
      for (const [at, fields] of (record?.events ?? []).entries())
        if (at >= start) events.push({ id: `${id}/${at}`, fields });
    }
    return events;
  }

  /** A large result has a key of its own. */
  async #complete(fields: Fields): Promise<Fields> {
    const { large, ...rest } = fields;
    if (large === undefined) return fields;
    return { ...rest, returnvalue: await this.#queue.getLarge(large) };
  }
}

/** Adds an event that an application has thought of. @returns its id */
export async function publish(queue: SharedQueue, fields: Readonly<Record<string, string | number>>): Promise<string> {
  const { event = "", ...rest } = fields;
  await queue.run(async (tx) => tx.event(queue.key, String(event), rest));
  return nextOrder();
}

/** Deletes the oldest events. @returns how many transactions are forgotten */
export async function trimEvents(queue: SharedQueue, most: number): Promise<number> {
  const keys = (await queue.keys("event/", { reverse: true })).slice(most);
  await queue.deleteAll(keys);
  return keys.length;
}
