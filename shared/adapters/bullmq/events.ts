// The event stream behind BullMQ's `QueueEvents`. Each transaction stores its events in one key,
// which expires after an hour.
//
// A listener buffers live events until BullMQ reads them. It scans the stored ones when it resumes
// from an id, when its buffer has overflowed, and when the watch has had a gap. A process without
// a listener keeps no events.

import { monotonicMs } from "../../process/clock.ts";
import { SetQueue } from "../../set-queue.ts";
import type { EventSink, QueueState } from "./store/queue-state.ts";
import { EVENT_TTL_MS, type EventRecord, type Fields } from "./store/schema.ts";

/** The size of a listener's buffer, as JSON. */
const BUFFER_CHARS_MAX = 4_000_000;
/** A scan, and a watch that resumes, may repeat records. This many of their ids are kept. */
const SEEN_MAX = 10_000;
/** The large results that one read fetches. Each can have a mebibyte. */
const LARGE_RESULTS_MAX = 8;

/** An event, with the id from which a listener can resume: `ORDER/PROCESS/INDEX`. */
export interface QueueEvent {
  readonly id: string;
  readonly fields: Fields;
}

export class Listener implements EventSink {
  readonly #queue: QueueState;
  /** Live events, by `ORDER/PROCESS`. */
  readonly #buffer = new Map<string, readonly Fields[]>();
  #bufferedChars = 0;
  /** Events for the next results. They stay here if a large result cannot be read. */
  #taken: QueueEvent[] = [];
  /** The id of the last event delivered. */
  #last: string | undefined;
  /** While the listener catches up: the id after which the scan continues. */
  #resumeAfter: string | undefined;
  /** On the monotonic clock. A scan skips older events, unless the caller has asked for them. */
  #sinceMs = monotonicMs();
  #seen = new SetQueue<string>();

  constructor(queue: QueueState) {
    this.#queue = queue;
    queue.sinks.add(this);
  }

  close(): void {
    this.#queue.sinks.delete(this);
  }

  push(id: string, events: readonly Fields[], chars: number): void {
    if (events.length === 0 || this.#seen.has(id)) return;
    this.#buffer.set(id, events);
    this.#bufferedChars += chars;
    if (this.#bufferedChars > BUFFER_CHARS_MAX) this.catchUp();
  }

  catchUp(): void {
    this.#resumeAfter ??= this.#taken.at(-1)?.id ?? this.#last ?? "0";
    this.#buffer.clear();
    this.#bufferedChars = 0;
  }

  /**
   * @param after An event id, or `$` for new events only
   * @returns no events after a timeout, or if the watch has to be restarted
   */
  async read(after: string, timeoutMs: number, signal: AbortSignal): Promise<readonly QueueEvent[]> {
    if (after !== "$" && after !== this.#last) this.#seek(after);
    const endAtMs = timeoutMs > 0 ? monotonicMs() + timeoutMs : Infinity;
    while (this.#taken.length === 0 && !signal.aborted && this.#queue.subscription.isLive) {
      if (this.#resumeAfter !== undefined) await this.#takeStored(this.#resumeAfter);
      else if (this.#buffer.size > 0) this.#takeLive();
      else if (monotonicMs() >= endAtMs) break;
      else await this.#queue.waitForChange(endAtMs - monotonicMs(), signal);
    }
    let large = 0;
    const end = this.#taken.findIndex(({ fields }) => fields["large"] !== undefined && ++large > LARGE_RESULTS_MAX);
    const next = end < 0 ? this.#taken : this.#taken.slice(0, end);
    const events = await Promise.all(
      next.map(async ({ id, fields }) => ({ id, fields: await this.#withResult(fields) })),
    );
    this.#taken = this.#taken.slice(events.length);
    this.#last = events.at(-1)?.id ?? this.#last;
    return events;
  }

  #seek(after: string): void {
    this.#taken = [];
    this.#seen = new SetQueue();
    this.#last = after;
    this.#resumeAfter = after;
    this.#sinceMs = -Infinity;
    this.catchUp();
  }

  #takeLive(): void {
    for (const [id, events] of this.#buffer) this.#take(id, events, 0);
    this.#buffer.clear();
    this.#bufferedChars = 0;
  }

  #needsScan(): boolean {
    return this.#resumeAfter !== undefined;
  }

  /** Takes one page. */
  async #takeStored(after: string): Promise<void> {
    const [order = "", process = "", index = "-1"] = after.split("/");
    const first = order.includes("-") || order === "0" ? "" : process === "" ? order : `${order}/${process}`;
    // From here on, an overflow or a gap asks for another scan.
    this.#resumeAfter = undefined;
    const { records, isLast } = await this.#queue.eventPage(first).catch((error: unknown) => {
      this.#resumeAfter = after;
      throw error;
    });
    for (const { id, events, ttlMs } of records) {
      this.#buffer.delete(id);
      // The cluster's clock may run 1 % fast.
      const isTooOld = monotonicMs() - 0.99 * (EVENT_TTL_MS - ttlMs - 1) < this.#sinceMs;
      this.#take(id, isTooOld ? [] : events, id === first ? Number(index) + 1 : 0);
    }
    if (isLast && !this.#needsScan()) return;
    // The space sorts the position directly behind that record.
    const last = records.at(-1);
    this.#resumeAfter = last ? `${last.id} ` : after;
  }

  #take(id: string, events: readonly Fields[], start: number): void {
    if (this.#seen.has(id)) return;
    this.#seen.add(id);
    if (this.#seen.size > SEEN_MAX) this.#seen.shift();
    for (const [index, fields] of events.entries())
      if (index >= start) this.#taken.push({ id: `${id}/${index}`, fields });
  }

  /** Fetches a large result, which has a key of its own. */
  async #withResult(fields: Fields): Promise<Fields> {
    const { large, ...rest } = fields;
    if (large === undefined) return fields;
    return { ...rest, returnvalue: (await this.#queue.getLarge(large)) ?? "null" };
  }
}

/** Publishes a custom event. @returns its id */
export async function publish(queue: QueueState, fields: Readonly<Record<string, string | number>>): Promise<string> {
  const { event = "", ...rest } = fields;
  const { done, index } = await queue.run(async (tx) => {
    const before = tx.events.filter(([queueKey]) => queueKey === queue.key).length;
    tx.event(queue.key, String(event), rest);
    return { done: tx, index: before };
  });
  return `${done.order}/${queue.registry.process}/${index}`;
}

/**
 * Deletes the oldest events, and keeps at least `most`: a transaction's events stay together.
 * @returns how many were deleted
 */
export async function trimEvents(queue: QueueState, most: number): Promise<number> {
  const kv = await queue.registry.kv;
  const keys: string[] = [];
  let [kept, deleted] = [0, 0];
  for await (const entry of kv.scan({ prefix: queue.keyOf("event/"), reverse: true, values: true })) {
    const count = entry.json<EventRecord | null>()?.events.length ?? 0;
    if (kept < most) kept += count;
    else {
      deleted += count;
      keys.push(entry.key.slice(queue.keyOf("").length));
    }
  }
  await queue.deleteAll(keys);
  return deleted;
}
