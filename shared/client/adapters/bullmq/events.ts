// The event stream behind BullMQ's `QueueEvents`. Each transaction stores its events in one key,
// which expires after an hour. A listener reads live events from the buffer in `QueueState`, and
// scans the stored ones when it resumes from an id.

import { type EventRecord, type Fields, nextOrder } from "./store/schema.ts";
import type { QueueEvent, QueueState } from "./store/queue-state.ts";

export class Listener {
  readonly #queue: QueueState;
  /** The listener's offset in the event buffer. */
  #position: number;
  /** The id of the last event delivered. */
  #last: string | undefined;

  constructor(queue: QueueState) {
    this.#queue = queue;
    this.#position = queue.eventCount;
  }

  /**
   * @param after An event id, or `$` for new events only
   * @returns no events after a timeout
   */
  async read(after: string, timeoutMs: number, signal: AbortSignal): Promise<readonly QueueEvent[]> {
    const begin = performance.now();
    let events: readonly QueueEvent[] = [];
    if (after !== "$" && after !== this.#last) events = await this.#readStored(after);
    while (events.length === 0) {
      events = this.#queue.eventsFrom(this.#position);
      this.#position = this.#queue.eventCount;
      const leftMs = timeoutMs - (performance.now() - begin);
      if (events.length > 0 || signal.aborted || (timeoutMs > 0 && leftMs <= 0)) break;
      await this.#queue.waitForChange(timeoutMs > 0 ? leftMs : Infinity, signal);
    }
    this.#last = events.at(-1)?.id ?? this.#last;
    return await Promise.all(events.map(async ({ id, fields }) => ({ id, fields: await this.#withResult(fields) })));
  }

  async #readStored(after: string): Promise<readonly QueueEvent[]> {
    this.#position = this.#queue.eventCount;
    const [order = "", process = "", index = "-1"] = after.split("/");
    const events: QueueEvent[] = [];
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

  /** Fetches a large result, which has a key of its own. */
  async #withResult(fields: Fields): Promise<Fields> {
    const { large, ...rest } = fields;
    if (large === undefined) return fields;
    return { ...rest, returnvalue: await this.#queue.getLarge(large) };
  }
}

/** Publishes a custom event. @returns an id that sorts after the event */
export async function publish(queue: QueueState, fields: Readonly<Record<string, string | number>>): Promise<string> {
  const { event = "", ...rest } = fields;
  await queue.run(async (tx) => tx.event(queue.key, String(event), rest));
  return nextOrder();
}

/** Deletes the oldest event keys. Both counts are in transactions, not in events. */
export async function trimEvents(queue: QueueState, most: number): Promise<number> {
  const keys = (await queue.keys("event/", { reverse: true })).slice(most);
  await queue.deleteAll(keys);
  return keys.length;
}
