// Catches watchers up: sends the latest state of all keys with a prefix, or of those that changed
// since a version (W3). A majority of each slot's members lists its keys. Each key then gets a
// quorum read, which also does read repair (C6).
//
// A slot that cannot be listed does not block the others: it is retried in the next round,
// together with its neighbours that failed too.
import { all, type Coroutine, Future, sleep, wait } from "../coroutine.ts";
import { partitionKeyOf, PARTITIONED_SEED_MIN, slotOf } from "../../../shared/model/hash.ts";
import { DEADLINE_MS_DEFAULT, DEADLINE_MS_MAX, PAGE_KEYS_UNDER_LOAD, SLOTS } from "../../../shared/limits.ts";
import type { NodeId, Version } from "../../../shared/model/record.ts";
import type { Timers } from "../../../shared/timers.ts";
import type { Leader } from "../leader.ts";
import { type ListedKey, listWindow } from "../scan/list-window.ts";
import type { Position } from "../replicas/listing.ts";
import { ownRead, type ReadOutcome } from "../sequencer/operation.ts";

/** Concurrent reads of one catch-up. */
const READS_AT_ONCE = 64;
/** Pause before slots that could not be listed are tried again. */
const RETRY_MS = 200;

/** The latest state of a key. Without a value, it is absent. */
export interface KeyState extends Omit<Extract<ReadOutcome, { readonly type: "value" }>, "type" | "stale"> {
  readonly key: string;
}

export interface CatchUpProgress {
  /** When the reads for the next batch began. Infinity: none is in flight. */
  readAt: number;
}

interface CatchUpRequest {
  readonly prefix: string;
  /** Undefined: all keys that have a value. */
  readonly since: Version | undefined;
  /** Whether it is throttled in favour of client traffic. */
  readonly inBackground: boolean;
  /** Whether a watcher is still subscribed. */
  readonly wanted: () => boolean;
  readonly progress: CatchUpProgress;
  /** Receives the keys in batches. The catch-up waits for it, which gives backpressure. */
  readonly send: (states: readonly KeyState[]) => Coroutine<void>;
}

/** From a position up to the slot `end`, which is not included. */
interface Range {
  readonly from: Position;
  readonly end: number;
}

interface Round {
  readonly range: Range;
  /** How long the read of a key may take. */
  readonly timeoutMs: number;
  /** Nodes that have failed to list. Each try would cost another timeout. */
  readonly avoid: Set<NodeId>;
}

/** A prefix that contains the whole partition key lies in one slot. */
function slotsOf(prefix: string, seed: number): Range {
  if (seed < PARTITIONED_SEED_MIN || partitionKeyOf(prefix) === undefined) return { from: { slot: 0 }, end: SLOTS };
  const slot = slotOf(prefix, seed);
  return { from: { slot }, end: slot + 1 };
}

/** Returns when every slot was listed, or when no watcher is left. */
export function* catchUp(leader: Leader, timers: Timers, request: CatchUpRequest): Coroutine<void> {
  const whole = slotsOf(request.prefix, leader.state.seed);
  if (whole.end === whole.from.slot + 1) leader.epoch.slot(whole.from.slot).isAwaited = true;
  let ranges: Range[] = [whole];
  const avoid = new Set<NodeId>();
  // The timeout doubles, because a large value can take longer on a slow network. With a fixed one
  // it might never arrive, and the retries would saturate the network.
  for (let timeoutMs = DEADLINE_MS_DEFAULT; ranges.length > 0; timeoutMs = Math.min(2 * timeoutMs, DEADLINE_MS_MAX)) {
    const later: Range[] = [];
    for (let range = ranges.shift(); range; range = ranges.shift()) {
      const { left, failed } = yield* listRange(leader, timers, { ...request, range, timeoutMs, avoid });
      if (!leader.active || !request.wanted()) return;
      if (left) ranges.unshift(left);
      for (const next of failed) append(later, next);
    }
    ranges = later;
    if (ranges.length > 0) yield* wait(sleep(timers, RETRY_MS));
  }
}

/** Extends the last range if the next one is adjacent, so that one window lists both. */
function append(ranges: Range[], next: Range): void {
  const last = ranges.at(-1);
  if (last?.end === next.from.slot) ranges[ranges.length - 1] = { from: last.from, end: next.end };
  else ranges.push(next);
}

/** Lists one window at the beginning of the range. Returns what is left of it, and what failed. */
function* listRange(
  leader: Leader,
  timers: Timers,
  { range: { from, end }, timeoutMs, avoid, prefix, since, inBackground, progress, send }: CatchUpRequest & Round,
): Coroutine<{ readonly left: Range | undefined; readonly failed: readonly Range[] }> {
  const window = yield* listWindow(leader, {
    from,
    width: end - from.slot,
    prefix,
    ...(since && { since }),
    limit: PAGE_KEYS_UNDER_LOAD,
    avoid,
  });
  if (window.type === "refused") for (const node of window.refusals.keys()) avoid.add(node);
  if (window.type !== "listed")
    return { left: rangeFrom({ slot: from.slot + 1 }, end), failed: [{ from, end: from.slot + 1 }] };
  const failed = new Set<number>();
  const wanted = window.found.filter(
    ({ tombstone, hasOlderValue }) => since !== undefined || !tombstone || hasOlderValue,
  );
  for (let start = 0; start < wanted.length; start += READS_AT_ONCE) {
    const group = wanted.slice(start, start + READS_AT_ONCE);
    progress.readAt = timers.now;
    const readGroup = (): Coroutine<ReadOutcome[]> => wait(all(group.map((listed) => read(leader, listed, timeoutMs))));
    const outcomes = yield* inBackground ? leader.epoch.throttle.run(readGroup) : readGroup();
    const states: KeyState[] = [];
    outcomes.forEach((outcome, index) => {
      const { key, slot } = group[index] as ListedKey;
      if (outcome.type === "error") failed.add(slot);
      else if (since !== undefined || outcome.value !== null) states.push({ ...outcome, key });
    });
    if (states.length > 0) yield* send(states);
    progress.readAt = Infinity;
  }
  // A slot with a failed read is listed again. Sending a state twice is harmless.
  return {
    left: rangeFrom(window.upTo, end),
    failed: [...failed].map((slot) => ({ from: slot === from.slot ? from : { slot }, end: slot + 1 })),
  };
}

function rangeFrom(from: Position, end: number): Range | undefined {
  return from.slot < end ? { from, end } : undefined;
}

function read({ sequencer }: Leader, listed: ListedKey, timeoutMs: number): Future<ReadOutcome> {
  const outcome = new Future<ReadOutcome>();
  const operation = ownRead(listed, sequencer.epoch.timers.now, timeoutMs);
  sequencer.read(operation, (found) => outcome.resolve(found));
  return outcome;
}
