// Records the latency histograms and the slow log of data operations. Both see the same operations,
// so whatever makes a latency high is in the slow log, too.
//
// There is one history for each operation and level, such as "get at quorum". It has a histogram
// for every ten seconds of the last 15 minutes, and one for everything before. An operation is
// counted in the latest one. Longer periods are only added up on request.

import type { KvError } from "../../../shared/errors.ts";
import { type HistogramSnapshot, LatencyHistogram } from "../../../shared/metrics/latency-histogram.ts";
import { SLOW_LOG_MAX, SLOW_MS } from "../../../shared/limits.ts";
import { INTERVAL_MS, intervalOf, MINUTE_INTERVALS, Traffic } from "../../../shared/metrics/traffic.ts";
import { AppTable } from "../../../shared/model/applications.ts";
import type { BatchableRequest, OperationMetrics, OperationWindow } from "../../../shared/protocol/client-messages.ts";
import type { CallerFields, SlowOperation } from "../../../shared/protocol/answers/slowlog.ts";
import { DATA_NAMES, type Level } from "../../../shared/protocol/operations.ts";
import type { ClientNumber, Timing } from "../sequencer/operation.ts";

const MEASURED = [...DATA_NAMES, "atomic", "scan"] as const;
/** `-` is for scans, which have no level. */
const METRIC_LEVELS = ["one", "quorum", "all", "-"] as const;
const METRIC_OUTCOMES = ["ok", "failed", "unknown"] as const;

export type MeasuredOperation = (typeof MEASURED)[number];
/** A key that was not found counts as ok. */
export type MeasuredOutcome = (typeof METRIC_OUTCOMES)[number];

const QUARTER_HOUR_INTERVALS = 90;

/** A histogram for Prometheus. */
export interface LatencySeries extends HistogramSnapshot {
  readonly operation: MeasuredOperation;
  readonly level: Level | "-";
  readonly outcome: MeasuredOutcome;
}

export class Metrics {
  /** One for each operation and level. Undefined until it is used. */
  readonly #histories: (LatencyHistory | undefined)[] = [];
  readonly #slowLog = new SlowLog();
  /** The keys of requests, by application. */
  readonly reads = new Traffic();
  readonly writes = new Traffic();
  applications = new AppTable([]);
  readonly #callerOf: (client: ClientNumber) => CallerFields;

  /** @param callerOf Names a client in the slow log. */
  constructor(callerOf: (client: ClientNumber) => CallerFields = () => ({})) {
    this.#callerOf = callerOf;
  }

  /** Counts the keys that a request reads or changes, whatever its outcome will be. */
  arrived(request: BatchableRequest, now: number): void {
    const { applications } = this;
    if (request.op === "get") this.reads.count(request.key, applications, now);
    else if (request.op !== "atomic") this.writes.count(request.key, applications, now);
    else for (const { key } of request.changes ?? []) this.writes.count(key, applications, now);
  }

  ended({ op, key, level, error, startedAt, now, timing, client }: OperationEnd): void {
    const outcome = error === undefined || error.code === "NOT_FOUND" ? "ok" : error.outcome;
    this.record(op, op === "scan" ? "-" : level, outcome, { startedAt, now });
    if (now - startedAt < SLOW_MS) return;
    const result = error?.code ?? "ok";
    this.#slowLog.add({ op, key, level, result, ...this.#callerOf(client), startedAt, endedAt: now, timing });
  }

  /** The latest slow operations, newest first, for the command `slowlog`. */
  slowOperations(now: number): SlowOperation[] {
    return this.#slowLog.operations(now);
  }

  /** Counts an operation. Its latency is `now - startedAt`, in ms. */
  record(
    operation: MeasuredOperation,
    level: Level | "-",
    outcome: MeasuredOutcome,
    { startedAt, now }: { readonly startedAt: number; readonly now: number },
  ): void {
    const index = MEASURED.indexOf(operation) * METRIC_LEVELS.length + METRIC_LEVELS.indexOf(level);
    const history = (this.#histories[index] ??= new LatencyHistory(operation, level, now));
    history.record(outcome, now - startedAt, now);
  }

  /** For the `metrics` command. */
  rows(now: number): OperationMetrics[] {
    return this.#used().map((history) => {
      const lastMinute = history.window(MINUTE_INTERVALS, now);
      return {
        operation: history.operation,
        level: history.level,
        ...history.sinceStart(lastMinute),
        lastMinute,
        last15Minutes: history.window(QUARTER_HOUR_INTERVALS, now),
      };
    });
  }

  /** Everything since the start of this process, for Prometheus. */
  series(): LatencySeries[] {
    return this.#used().flatMap((history) =>
      METRIC_OUTCOMES.map((outcome) => ({ outcome, latency: history.total(outcome) }))
        .filter(({ latency }) => latency.count > 0)
        .map(({ outcome, latency }) => ({
          operation: history.operation,
          level: history.level,
          outcome,
          ...latency.counted(),
        })),
    );
  }

  #used(): LatencyHistory[] {
    return this.#histories.filter((history) => history !== undefined);
  }
}

type Latencies = Partial<Record<MeasuredOutcome, LatencyHistogram>>;

interface Interval {
  readonly number: number;
  readonly latencies: Latencies;
}

/** The latencies of one operation at one level. */
class LatencyHistory {
  readonly operation: MeasuredOperation;
  readonly level: Level | "-";
  readonly #since: number;
  /** Everything before the current interval. */
  readonly #before: Latencies = {};
  /** The last 15 minutes, oldest first. Intervals without any operation are missing. */
  readonly #intervals: Interval[] = [];
  #present: Interval;

  constructor(operation: MeasuredOperation, level: Level | "-", now: number) {
    this.operation = operation;
    this.level = level;
    this.#since = now;
    this.#present = { number: intervalOf(now), latencies: {} };
    this.#intervals.push(this.#present);
  }

  record(outcome: MeasuredOutcome, durationMs: number, now: number): void {
    const number = intervalOf(now);
    if (number !== this.#present.number) this.#begin(number);
    (this.#present.latencies[outcome] ??= new LatencyHistogram()).record(durationMs);
  }

  #begin(number: number): void {
    merge(this.#before, this.#present.latencies);
    this.#present = { number, latencies: {} };
    this.#intervals.push(this.#present);
    while ((this.#intervals[0]?.number ?? number) <= number - QUARTER_HOUR_INTERVALS) this.#intervals.shift();
  }

  total(outcome: MeasuredOutcome): LatencyHistogram {
    const total = new LatencyHistogram();
    for (const part of [this.#before[outcome], this.#present.latencies[outcome]]) if (part) total.add(part);
    return total;
  }

  /** The latest intervals, including the current one. */
  window(intervals: number, now: number): OperationWindow {
    const first = intervalOf(now) - intervals + 1;
    const latencies: Latencies = {};
    for (const interval of this.#intervals) if (interval.number >= first) merge(latencies, interval.latencies);
    const seconds = Math.max(1, (now - Math.max(first * INTERVAL_MS, this.#since)) / 1_000);
    const summary = summaryOf(latencies);
    return { ...summary, perSecond: (summary.ok + summary.failed + summary.unknown) / seconds };
  }

  sinceStart({ perSecond }: Pick<OperationWindow, "perSecond">): OperationWindow {
    const latencies = Object.fromEntries(METRIC_OUTCOMES.map((outcome) => [outcome, this.total(outcome)]));
    return { ...summaryOf(latencies), perSecond };
  }
}

function summaryOf(latencies: Latencies): Omit<OperationWindow, "perSecond"> {
  const all = new LatencyHistogram();
  for (const latency of Object.values(latencies)) all.add(latency);
  return {
    ok: latencies.ok?.count ?? 0,
    failed: latencies.failed?.count ?? 0,
    unknown: latencies.unknown?.count ?? 0,
    p50Ms: rounded(all.quantile(0.5)),
    p99Ms: rounded(all.quantile(0.99)),
    maxMs: rounded(all.maxMs),
  };
}

function merge(into: Latencies, from: Latencies): void {
  for (const outcome of METRIC_OUTCOMES) {
    const latency = from[outcome];
    if (latency) (into[outcome] ??= new LatencyHistogram()).add(latency);
  }
}

/** To a microsecond. */
function rounded(ms: number): number {
  return Math.round(ms * 1_000) / 1_000;
}

interface OperationEnd extends Pick<SlowOperation, "op" | "key" | "level"> {
  readonly client: ClientNumber;
  readonly error: KvError | undefined;
  readonly startedAt: number;
  readonly now: number;
  /** Where the time went. Undefined if that is not known. */
  readonly timing: Timing | undefined;
}

interface SlowOperationEnd extends CallerFields, Pick<SlowOperation, "op" | "key" | "level" | "result"> {
  readonly startedAt: number;
  readonly endedAt: number;
  readonly timing: Timing | undefined;
}

class SlowLog {
  /** Oldest first. */
  readonly #latest: { readonly endedAt: number; readonly shown: Omit<SlowOperation, "agoMs"> }[] = [];

  add({ startedAt, endedAt, timing, ...operation }: SlowOperationEnd): void {
    const totalMs = Math.round(endedAt - startedAt);
    if (this.#latest.length === SLOW_LOG_MAX) this.#latest.shift();
    this.#latest.push({ endedAt, shown: { ...operation, totalMs, ...partsOf(totalMs, startedAt, timing) } });
  }

  /** Newest first. */
  operations(now: number): SlowOperation[] {
    return this.#latest.toReversed().map(({ endedAt, shown }) => ({ ...shown, agoMs: Math.round(now - endedAt) }));
  }
}

/** How the time is divided between waiting in the leader and waiting for replicas. */
function partsOf(
  totalMs: number,
  startedAt: number,
  timing: Timing | undefined,
): Pick<SlowOperation, "queuedMs" | "replicasMs" | "slowest"> {
  if (!timing) return {};
  const { sentAt, slowest } = timing;
  if (sentAt === undefined) return { queuedMs: totalMs, replicasMs: 0 };
  const queuedMs = Math.min(totalMs, Math.max(0, Math.round(sentAt - startedAt)));
  return { queuedMs, replicasMs: totalMs - queuedMs, ...(slowest.length > 0 && { slowest: [...slowest] }) };
}
