// Answers `usage`, `appstats` and `hotkeys`.
//
// Writes all pass through the leader, but most reads go straight to the storage nodes. So the
// leader adds their reports to its own. An application is only told about its own keys.

import type { KvError } from "../../../shared/errors.ts";
import { HOT_KEYS_DEFAULT } from "../../../shared/limits.ts";
import { hottest } from "../../../shared/metrics/traffic.ts";
import type { Application, Grant } from "../../../shared/model/applications.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import type { RequestOf } from "../../../shared/protocol/operations.ts";
import type { AppStats, AppStatsAnswer, HotKey, HotKeysAnswer } from "../../../shared/protocol/answers/usage.ts";
import type { TrafficReport } from "../../../shared/protocol/usage-messages.ts";
import { all, type Coroutine, run, wait } from "../coroutine.ts";
import type { Metrics } from "../requests/metrics.ts";
import type { Epoch } from "../epoch.ts";
import { Sizes } from "./sizes.ts";

const TRAFFIC_TIMEOUT_MS = 1_000;
/** A key's reads are spread over its replicas, and it may rank lower at each of them. */
const CANDIDATE_FACTOR = 4;

type Request = RequestOf<"usage" | "appstats" | "hotkeys">;

interface Reports {
  readonly writes: TrafficReport;
  /** The reads that the leader has served. */
  readonly reads: TrafficReport;
  readonly direct: ReadonlyMap<NodeId, TrafficReport>;
  readonly notes: readonly string[];
}

export class UsageRequests {
  readonly #metrics: Metrics;
  #sizes: Sizes | undefined;
  /** Direct reads by prefix: what each node has last reported, and the sum of all increases. */
  readonly #reported = new Map<NodeId, Map<string, number>>();
  readonly #directReads = new Map<string, number>();

  constructor(metrics: Metrics) {
    this.#metrics = metrics;
  }

  /**
   * @param grant Undefined for an operator.
   * @throws KvError at once, if the request is refused
   */
  answer(epoch: Epoch, request: Request, grant: Grant | undefined): Coroutine<object | KvError> {
    if (this.#sizes?.epoch !== epoch) this.#sizes = new Sizes(epoch);
    if (request.op === "usage") return this.#sizes.usage(request);
    if (request.op === "hotkeys") return this.#hotKeys(epoch, request, grant);
    return this.#appStats(this.#sizes, request, grant);
  }

  *#hotKeys(
    epoch: Epoch,
    request: RequestOf<"hotkeys">,
    grant: Grant | undefined,
  ): Coroutine<Omit<HotKeysAnswer, "id">> {
    const { limit = HOT_KEYS_DEFAULT } = request;
    const { writes, reads, direct, notes } = yield* this.#reports(epoch, grant, CANDIDATE_FACTOR * limit);
    const applications = epoch.state.applications ?? [];
    const keysOf = (reports: readonly TrafficReport[]): HotKey[] =>
      hottest(
        reports.map(({ hot }) => hot),
        limit,
      ).map(([key, perSecond]) => {
        const app = applications.find(({ prefix }) => key.startsWith(prefix))?.name;
        return { key, ...(app !== undefined && { app }), perSecond: rounded(perSecond) };
      });
    const rateOf = (reports: readonly TrafficReport[]): number =>
      rounded([...ratesOf(reports).values()].reduce((sum, rate) => sum + rate, 0));
    const allReads = [reads, ...direct.values()];
    return {
      status: "ok",
      readsPerSecond: rateOf(allReads),
      writesPerSecond: rateOf([writes]),
      reads: keysOf(allReads),
      writes: keysOf([writes]),
      ...(notes.length > 0 && { notes }),
    };
  }

  *#appStats(
    sizes: Sizes,
    { fresh }: RequestOf<"appstats">,
    grant: Grant | undefined,
  ): Coroutine<Omit<AppStatsAnswer, "id">> {
    const { epoch } = sizes;
    const shown = (epoch.state.applications ?? []).filter(({ prefix }) => !grant || prefix === grant.prefix);
    if (shown.length === 0) return { status: "ok", apps: [], sizeAgeMs: 0 };
    const measuring = run(sizes.ofApplications(fresh === true));
    const reports = yield* this.#reports(epoch, grant, 0);
    this.#countDirectReads(epoch, reports.direct);
    const cached = yield* wait(measuring);
    const [readRates, writeRates] = [ratesOf([reports.reads, ...reports.direct.values()]), ratesOf([reports.writes])];
    const [reads, writes] = [totalsOf(reports.reads), totalsOf(reports.writes)];
    const statsOf = ({ name, prefix }: Application): AppStats => ({
      app: name,
      ...(cached.sizes.get(prefix) ?? { keys: null, bytes: null, exact: false }),
      readsPerSecond: rounded(readRates.get(prefix) ?? 0),
      writesPerSecond: rounded(writeRates.get(prefix) ?? 0),
      reads: (reads.get(prefix) ?? 0) + (this.#directReads.get(prefix) ?? 0),
      writes: writes.get(prefix) ?? 0,
    });
    const notes = [...cached.notes, ...reports.notes];
    return { status: "ok", apps: shown.map(statsOf), sizeAgeMs: cached.ageMs, ...(notes.length > 0 && { notes }) };
  }

  *#reports({ peers, timers }: Epoch, grant: Grant | undefined, hot: number): Coroutine<Reports> {
    const options = { hot, ...(grant && { prefix: grant.prefix }) };
    const asked = peers.all();
    const answers = yield* wait(all(asked.map((peer) => peer.call({ op: "traffic", ...options }, TRAFFIC_TIMEOUT_MS))));
    const direct = new Map<NodeId, TrafficReport>();
    const notes: string[] = [];
    for (const [index, { id }] of asked.entries()) {
      const answer = answers[index] ?? {};
      if (answer["status"] === "ok") direct.set(id, answer as typeof answer & TrafficReport);
      else notes.push(`node ${id} does not answer, so reads that go straight to it are not counted`);
    }
    const { reads, writes } = this.#metrics;
    return { reads: reads.report(timers.now, options), writes: writes.report(timers.now, options), direct, notes };
  }

  /** Adds up increases, so that the counters do not fall when a node restarts or is down. */
  #countDirectReads({ peers, state }: Epoch, reports: ReadonlyMap<NodeId, TrafficReport>): void {
    for (const [id, { apps }] of reports) {
      const reported = this.#reported.get(id) ?? new Map<string, number>();
      this.#reported.set(id, reported);
      for (const [prefix, total] of apps) {
        const before = reported.get(prefix) ?? 0;
        this.#directReads.set(prefix, (this.#directReads.get(prefix) ?? 0) + (total < before ? total : total - before));
        reported.set(prefix, total);
      }
    }
    const prefixes = new Set(state.applications?.map(({ prefix }) => prefix));
    for (const id of this.#reported.keys()) if (!peers.get(id)) this.#reported.delete(id);
    for (const counts of [this.#directReads, ...this.#reported.values()])
      for (const prefix of counts.keys()) if (!prefixes.has(prefix)) counts.delete(prefix);
  }
}

/** Operations per second, by prefix. */
function ratesOf(reports: readonly TrafficReport[]): Map<string, number> {
  const rates = new Map<string, number>();
  for (const { apps } of reports)
    for (const [prefix, , rate] of apps) rates.set(prefix, (rates.get(prefix) ?? 0) + rate);
  return rates;
}

function totalsOf({ apps }: TrafficReport): Map<string, number> {
  return new Map(apps.map(([prefix, total]) => [prefix, total]));
}

function rounded(rate: number): number {
  return Math.round(rate * 100) / 100;
}
