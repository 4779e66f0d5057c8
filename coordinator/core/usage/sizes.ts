// Answers `usage`, and caches the size of each application for `appstats` and the metrics.
//
// The cache has no timer. A request renews it in the background if a key was written since, and if
// the previous measurement is long enough ago. So a scrape waits for no large measurement, and an
// idle cluster does none.

import { KvError } from "../../../shared/errors.ts";
import {
  USAGE_LIMIT_DEFAULT,
  USAGE_TIMEOUT_MS_DEFAULT,
  USAGES_MAX,
  USAGES_WAITING_MAX,
} from "../../../shared/limits.ts";
import type { Application } from "../../../shared/model/applications.ts";
import { parentOf } from "../../../shared/model/folders.ts";
import { equal, type Version } from "../../../shared/model/record.ts";
import * as field from "../../../shared/protocol/fields.ts";
import type { RequestOf } from "../../../shared/protocol/operations.ts";
import type { AppSize, UsageAnswer } from "../../../shared/protocol/answers/usage.ts";
import { type Coroutine, type Future, gather, run, wait } from "../coroutine.ts";
import type { Epoch } from "../epoch.ts";
import { Permits } from "../permits.ts";
import type { Estimate, Measured } from "./estimate.ts";
import { Measurement } from "./measurement.ts";

/** A background measurement works a fifth of its time. With this pause, that is 1 % in all. */
const PAUSE_FACTOR = 20;
const PAUSE_MS_MIN = 1_000;
/** How long a request waits for a measurement, before it takes the cached sizes. */
const WAIT_MS = 1_000;
const FRESH_WAIT_MS = 1_500;
const BACKGROUND_MS_MAX = 3_600_000;

export interface CachedSizes {
  /** By the prefix of the application. */
  readonly sizes: ReadonlyMap<string, Measured>;
  readonly ageMs: number | null;
  readonly notes: readonly string[];
}

export class Sizes {
  readonly epoch: Epoch;
  readonly #permits = new Permits(USAGES_MAX);
  #cached: ReadonlyMap<string, Measured> = new Map();
  #cachedAt: number | undefined;
  /** The cache has all writes up to this version. Undefined if it is incomplete. */
  #cachedUpTo: Version | undefined;
  #notes: readonly string[] = [];
  /** The applications for which a measurement was last started. */
  #measured: readonly Application[] = [];
  #renewal: Future<void> | undefined;
  #renewAt = -Infinity;
  #isAwaited = false;

  constructor(epoch: Epoch) {
    this.epoch = epoch;
  }

  /** @throws KvError at once, if the request is refused */
  usage(request: RequestOf<"usage">): Coroutine<Omit<UsageAnswer, "id"> | KvError> {
    if (request.prefix) field.keyIn(request.prefix, "prefix");
    if (this.#permits.waiting >= USAGES_WAITING_MAX) {
      const text = `${USAGES_WAITING_MAX} measurements are waiting, which is the limit: try again in a moment`;
      throw new KvError("OVERLOADED", text);
    }
    const { now } = this.epoch.timers;
    return this.#permits.run(() => this.#usage(request, now));
  }

  *#usage(request: RequestOf<"usage">, arrivedAt: number): Coroutine<Omit<UsageAnswer, "id"> | KvError> {
    const { prefix = "", limit = USAGE_LIMIT_DEFAULT, timeoutMs = USAGE_TIMEOUT_MS_DEFAULT } = request;
    const pace = { deadline: arrivedAt + timeoutMs, lateAt: arrivedAt + timeoutMs / 2, isBackground: () => false };
    const measurement = new Measurement(this.epoch, pace);
    const estimate = yield* measurement.estimate(prefix, limit);
    if (estimate instanceof KvError) return estimate;
    const below = this.#applications.filter((application) => application.prefix.startsWith(prefix));
    const sizes = yield* sizesOf(below, measurement, { top: prefix, known: estimate });
    if (sizes instanceof KvError) return sizes;
    const { total, entries, hasSeenAll } = estimate;
    const other = {
      keys: entries.reduce((left, { keys }) => Math.max(0, left - keys), total.keys),
      bytes: entries.reduce((left, { bytes }) => Math.max(0, left - bytes), total.bytes),
    };
    const apps = below.map(({ name, prefix: own }): AppSize => ({ app: name, ...(sizes.get(own) as Measured) }));
    const notes = [
      ...unreadNotes(measurement),
      ...(hasSeenAll ? [] : ["there are too many names to compare them all, so some may be missing from the list"]),
    ];
    return {
      status: "ok",
      prefix,
      ...total,
      exact: total.exact && measurement.unread.size === 0,
      entries,
      other,
      apps: apps.sort((a, b) => b.bytes - a.bytes),
      ...(notes.length > 0 && { notes }),
    };
  }

  get #applications(): readonly Application[] {
    return this.epoch.state.applications ?? [];
  }

  /** @param fresh Whether to measure at once, and at full speed, if anything has changed. */
  *ofApplications(fresh: boolean): Coroutine<CachedSizes> {
    const { timers } = this.epoch;
    const isNew = this.#applications !== this.#measured && !this.#hasAll;
    if (fresh || isNew)
      yield* wait(gather(timers, [run(this.#catchUp())], fresh ? FRESH_WAIT_MS : WAIT_MS, () => false));
    else if (timers.now >= this.#renewAt && !this.#isCurrent) this.#renew();
    const ageMs = this.#cachedAt === undefined ? null : Math.round(timers.now - this.#cachedAt);
    return { sizes: this.#cached, ageMs: this.#isCurrent ? 0 : ageMs, notes: this.#notes };
  }

  get #hasAll(): boolean {
    return this.#applications.every(({ prefix }) => this.#cached.has(prefix));
  }

  get #isCurrent(): boolean {
    return this.#cachedUpTo !== undefined && equal(this.#cachedUpTo, this.epoch.latest) && this.#hasAll;
  }

  /** A measurement that is running may have begun before the caller's last write. */
  *#catchUp(): Coroutine<void> {
    this.#isAwaited = true;
    if (this.#renewal) yield* wait(this.#renewal);
    this.#isAwaited = !this.#isCurrent;
    if (!this.#isCurrent) yield* wait(this.#renew());
  }

  #renew(): Future<void> {
    if (this.#renewal) return this.#renewal;
    const renewal = run(this.#measureAll());
    this.#renewal = renewal;
    renewal.whenDone(() => (this.#renewal = undefined));
    return renewal;
  }

  *#measureAll(): Coroutine<void> {
    const { timers } = this.epoch;
    const [startedAt, upTo] = [timers.now, this.epoch.settledUpTo()];
    const deadline = startedAt + BACKGROUND_MS_MAX;
    const measurement = new Measurement(this.epoch, {
      deadline,
      lateAt: deadline,
      isBackground: () => !this.#isAwaited,
    });
    this.#measured = this.#applications;
    const sizes = yield* sizesOf(this.#measured, measurement, { top: "" });
    this.#renewAt = timers.now + Math.max(PAUSE_MS_MIN, PAUSE_FACTOR * (timers.now - startedAt));
    this.#isAwaited = false;
    this.#notes = sizes instanceof KvError ? [sizes.message] : unreadNotes(measurement);
    this.#cachedUpTo = this.#notes.length === 0 ? upTo : undefined;
    if (sizes instanceof KvError) return;
    this.#cached = sizes;
    this.#cachedAt = startedAt;
  }
}

/**
 * The size of each application, by its prefix. Most prefixes are folders of the same level, so one
 * estimate has them all.
 * @param level A prefix that all of them begin with, and its estimate if there is one.
 */
function* sizesOf(
  applications: readonly Application[],
  measurement: Measurement,
  { top, known }: { readonly top: string; readonly known?: Estimate },
): Coroutine<ReadonlyMap<string, Measured> | KvError> {
  const byParent = new Map<string | undefined, string[]>();
  for (const { prefix } of applications) {
    const parent = parentOf(prefix, top);
    byParent.set(parent, [...(byParent.get(parent) ?? []), prefix]);
  }
  const estimateOf = function* (prefix: string): Coroutine<Estimate | KvError> {
    return known && prefix === top ? known : yield* measurement.estimate(prefix, 1);
  };
  const sizes = new Map<string, Measured>();
  for (const [parent, prefixes] of byParent) {
    const level = parent === undefined ? undefined : yield* estimateOf(parent);
    if (level instanceof KvError) return level;
    for (const prefix of prefixes) {
      const found = level?.folder(prefix) ?? (yield* estimateOf(prefix));
      if (found instanceof KvError) return found;
      const size = "total" in found ? found.total : found;
      sizes.set(prefix, { ...size, exact: size.exact && measurement.unread.size === 0 });
    }
  }
  return sizes;
}

function unreadNotes({ unread: { size } }: Measurement): string[] {
  return size === 0 ? [] : [`${size} slots have no copy on a node that answers, so their keys are not counted`];
}
