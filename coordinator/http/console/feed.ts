// Publishes the cluster's state to open console pages. While there are any, the leader polls the
// slot table four times a second, and everything else once a second.
//
// An event is sent after a state that includes it, so that a page never shows "done" beside "64 %".

import { openSession } from "../../../shared/client/connection/session.ts";
import { SLOTS } from "../../../shared/limits.ts";
import { type NodeDelays, slowLimits } from "../../../shared/metrics/node-stalls.ts";
import { monotonicMs, wallClockMs } from "../../../shared/process/clock.ts";
import { clearInterval, setInterval, sleep } from "../../../shared/process/timers.ts";
import type { RingAnswer } from "../../../shared/protocol/answers/placement.ts";
import type { SlowlogAnswer } from "../../../shared/protocol/answers/slowlog.ts";
import type { StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import { HELLO } from "../../../shared/protocol/version.ts";
import type { LatencySeries } from "../../core/requests/metrics.ts";
import type { Gauges } from "../../core/requests/status.ts";
import type { Explanation } from "../../diagnosis/explain.ts";
import type { Backend } from "../backend.ts";
import type { LoggedEvent } from "../events.ts";
import type { ProcessMetrics } from "../prometheus.ts";
import type { Explainer } from "./explainer.ts";

const POLL_MS = 250;
const POLLS_PER_STATE = 4;
const EVENTS_SHOWN = 100;
const SLOW_SHOWN = 6;
/** The timeout for asking another coordinator for its HTTP address, and the result's TTL. */
const HELLO_MS = 500;
const ADDRESS_TTL_MS = 10_000;

/** A console page, or a coordinator that relays to one. */
export interface Watcher {
  readonly send: (text: string) => void;
  /** This coordinator no longer leads, or does not answer. */
  readonly ended: () => void;
}

type Size = Pick<Snapshot, "keys" | "bytes">;

export class Feed {
  readonly #backend: Backend;
  readonly #processMetrics: ProcessMetrics;
  readonly #explainer: Explainer;
  readonly #history: History;
  readonly #watchers = new Set<Watcher>();
  readonly #addresses = new Map<string, { readonly http: string | undefined; readonly at: number }>();
  /** What each node held when it last answered. */
  readonly #sizes = new Map<string, Size>();
  /** The last event sent to the pages. Later ones wait for the next state. */
  #publishedId = 0;
  #ring: RingAnswer | undefined;
  #state: Snapshot | undefined;
  #polls = 0;
  #running = false;

  constructor(backend: Backend, processMetrics: ProcessMetrics, explainer: Explainer) {
    this.#explainer = explainer;
    this.#backend = backend;
    this.#processMetrics = processMetrics;
    this.#history = new History(processMetrics, (sample) => this.#publish({ event: "sample", data: sample }));
  }

  /** Returns a function that unsubscribes. */
  watch(watcher: Watcher): () => void {
    if (!this.#running) this.#publishedId = this.#latestId;
    this.#watchers.add(watcher);
    for (const frame of this.#beginning()) watcher.send(frameText(frame));
    if (!this.#running) void this.#run();
    return () => void this.#watchers.delete(watcher);
  }

  close(): void {
    this.#history.close();
  }

  *#beginning(): Generator<Frame> {
    yield { event: "history", data: this.#history.samples };
    if (this.#ring) yield { event: "ring", data: shownRing(this.#ring) };
    if (this.#state) yield { event: "state", data: this.#state };
    const published = this.#processMetrics.events.all().filter(({ id }) => id <= this.#publishedId);
    yield { event: "events", data: published.slice(-EVENTS_SHOWN) };
  }

  /** Runs while there are watchers. Never rejects. */
  async #run(): Promise<void> {
    this.#running = true;
    this.#polls = 0;
    while (this.#watchers.size > 0) {
      try {
        await this.#poll();
      } catch {
        this.#lost(); // the stream finds out why
        break;
      }
      await sleep(POLL_MS);
    }
    this.#running = false;
    this.#ring = undefined;
    this.#state = undefined;
  }

  async #poll(): Promise<void> {
    const latest = this.#latestId;
    this.#showRing(await this.#backend.call<"ring">({ op: "ring" }));
    if (latest > this.#publishedId) this.#polls = 0;
    if (this.#polls++ % POLLS_PER_STATE === 0) await this.#showState();
    this.#publishEvents(latest);
  }

  get #latestId(): number {
    return this.#processMetrics.events.all().at(-1)?.id ?? 0;
  }

  #publishEvents(latest: number): void {
    const news = this.#processMetrics.events.all().filter(({ id }) => id > this.#publishedId && id <= latest);
    this.#publishedId = latest;
    if (news.length > 0) this.#publish({ event: "events", data: news });
  }

  #showRing(ring: RingAnswer): void {
    const before = this.#ring;
    this.#ring = ring;
    if (before?.ballot === ring.ballot) return;
    if (before === undefined || idsOf(before) !== idsOf(ring) || before.rf !== ring.rf)
      return this.#publish({ event: "ring", data: shownRing(ring) });
    const moved = ring.slots.flatMap((members, slot) =>
      String(members) === String(before.slots[slot]) ? [] : [[slot, members] as const],
    );
    if (moved.length > 0) this.#publish({ event: "moved", data: moved });
  }

  async #showState(): Promise<void> {
    const [status, metrics, slow] = await Promise.all([
      this.#backend.call<"status">({ op: "status" }),
      this.#backend.call<"metrics">({ op: "metrics" }),
      this.#backend.call<"slowlog">({ op: "slowlog" }),
    ]);
    const { id: _id, status: _status, nodes, ...shown } = status;
    const { inFlight, queued, shed } = metrics;
    this.#state = {
      at: wallClockMs(),
      ...shown,
      ...this.#sizeOf(nodes),
      problems: await this.#explainer.explain(status.problems),
      nodes: nodes.map((node) => ({ ...node, opsPerSecond: this.#history.opsPerSecond(node.id) })),
      slowFrom: slowLimits(nodes),
      inFlight,
      queued,
      shed,
      slow: slow.operations.slice(0, SLOW_SHOWN),
      startsNodes: this.#processMetrics.startNode !== undefined,
      coordinators: await this.#coordinators(status.standbys),
    };
    this.#publish({ event: "state", data: this.#state });
  }

  /**
   * The number of distinct keys, and the bytes of all copies. For a node that does not answer, the
   * last known size counts, or else the average of the others.
   */
  #sizeOf(nodes: StatusAnswer["nodes"]): Size {
    for (const known of this.#sizes.keys()) if (!nodes.some(({ id }) => id === known)) this.#sizes.delete(known);
    for (const { id, keys, bytes } of nodes) if (keys !== null && bytes !== null) this.#sizes.set(id, { keys, bytes });
    const sum = { slots: 0, keys: 0, bytes: 0 };
    for (const { id, slots } of nodes) {
      const size = this.#sizes.get(id);
      if (!size) continue;
      sum.slots += slots;
      sum.keys += size.keys;
      sum.bytes += size.bytes;
    }
    const placed = nodes.reduce((all, { slots }) => all + slots, 0);
    if (sum.slots === 0) return { keys: 0, bytes: 0 };
    return { keys: Math.round((sum.keys / sum.slots) * SLOTS), bytes: (sum.bytes / sum.slots) * placed };
  }

  /** Where this coordinator and its standbys serve HTTP. */
  async #coordinators(standbys: readonly string[]): Promise<string[]> {
    const { http } = await this.#backend.call<"hello">(HELLO);
    const others = await Promise.all(standbys.map((address) => this.#httpOf(address)));
    return [http, ...others].filter((address) => address !== undefined);
  }

  async #httpOf(address: string): Promise<string | undefined> {
    const known = this.#addresses.get(address);
    if (known && monotonicMs() - known.at < ADDRESS_TTL_MS) return known.http;
    try {
      const session = await openSession(address, {
        timeoutMs: HELLO_MS,
        credentials: this.#processMetrics.credentials,
      });
      const { http } = session.hello;
      this.#addresses.set(address, { http, at: monotonicMs() });
      await session.close();
      return http;
    } catch {
      this.#addresses.set(address, { http: known?.http, at: monotonicMs() }); // it may just be slow
      return known?.http;
    }
  }

  #publish(frame: Frame): void {
    if (this.#watchers.size === 0) return;
    const text = frameText(frame);
    for (const watcher of this.#watchers) watcher.send(text);
  }

  #lost(): void {
    this.#publishEvents(this.#latestId);
    const all = [...this.#watchers];
    this.#watchers.clear();
    for (const watcher of all) watcher.ended();
  }
}

function shownRing({ rf, members, slots }: RingAnswer): Pick<RingAnswer, "rf" | "members" | "slots"> {
  return { rf, members, slots };
}

function idsOf({ members }: RingAnswer): string {
  return members.map(({ id }) => id).join(" ");
}

// Rates and latencies for the charts, from the difference of two samples of the counters.

export interface Load {
  readonly readsPerSecond: number;
  readonly writesPerSecond: number;
  /** Of reads and writes together. Null if there were none. */
  readonly p50Ms: number | null;
  readonly p99Ms: number | null;
}

const READS: readonly string[] = ["get", "scan"];

export function loadBetween(before: readonly LatencySeries[], after: readonly LatencySeries[], seconds: number): Load {
  const old = new Map(before.map((series) => [nameOf(series), series]));
  const sums = { reads: 0, writes: 0 };
  const buckets: number[] = [];
  for (const series of after) {
    const past = old.get(nameOf(series));
    const count = series.count - (past?.count ?? 0);
    if (READS.includes(series.operation)) sums.reads += count;
    else sums.writes += count;
    series.buckets.forEach((bucket, index) => {
      buckets[index] = (buckets[index] ?? 0) + bucket.count - (past?.buckets[index]?.count ?? 0);
    });
  }
  const bounds = after[0]?.buckets.map(({ upToSeconds }) => upToSeconds * 1_000) ?? [];
  const total = sums.reads + sums.writes;
  return {
    readsPerSecond: sums.reads / seconds,
    writesPerSecond: sums.writes / seconds,
    p50Ms: quantile(0.5, { bounds, buckets, total }),
    p99Ms: quantile(0.99, { bounds, buckets, total }),
  };
}

function nameOf({ operation, level, outcome }: LatencySeries): string {
  return `${operation} ${level} ${outcome}`;
}

interface Counted {
  /** Upper bounds in ms, ascending. */
  readonly bounds: readonly number[];
  /** For each bound, how many operations were at most that long. */
  readonly buckets: readonly number[];
  readonly total: number;
}

function quantile(share: number, { bounds, buckets, total }: Counted): number | null {
  if (total === 0) return null;
  const wanted = share * total;
  const index = buckets.findIndex((count) => count >= wanted);
  if (index === -1) return bounds.at(-1) ?? null;
  const [from = 0, to = 0] = [bounds[index - 1], bounds[index]];
  const [below = 0, upTo = 0] = [buckets[index - 1], buckets[index]];
  return from + ((to - from) * (wanted - below)) / Math.max(1, upTo - below);
}

// The messages of the stream. Each is one server-sent event. stream.js and cluster.js in the page
// receive them.

/** The cluster at one moment, as its leader sees it. Sent once a second. */
export interface Snapshot extends Omit<StatusAnswer, "id" | "status" | "nodes" | "problems"> {
  /** Milliseconds since 1970, by the leader's clock. */
  readonly at: number;
  readonly problems: readonly Explanation[];
  readonly nodes: readonly (StatusAnswer["nodes"][number] & {
    /** In the last second. */
    readonly opsPerSecond: number;
  })[];
  /** The thresholds above which a node counts as slow. */
  readonly slowFrom: NodeDelays;
  /** Distinct keys. */
  readonly keys: number;
  /** Size of all copies. */
  readonly bytes: number;
  readonly inFlight: number;
  readonly queued: number;
  readonly shed: number;
  /** The latest slow operations, newest first. */
  readonly slow: SlowlogAnswer["operations"];
  /** Whether the leader can start another node. */
  readonly startsNodes: boolean;
  /** HTTP addresses of all coordinators. A page uses another one if its own disappears. */
  readonly coordinators: readonly string[];
}

/** There is no leader to show: the role of this coordinator, and the reason. */
export interface Standing {
  readonly role: string;
  readonly message: string;
  /** Empty during an election. */
  readonly problems: readonly Explanation[];
}

export type Frame =
  | { readonly event: "standing"; readonly data: Standing }
  /** The whole slot table. Sent first, and whenever members change. */
  | { readonly event: "ring"; readonly data: Pick<RingAnswer, "rf" | "members" | "slots"> }
  /** Slots that have other members now. */
  | { readonly event: "moved"; readonly data: readonly (readonly [slot: number, members: readonly number[]])[] }
  | { readonly event: "state"; readonly data: Snapshot }
  /** The last 15 minutes. Sent first. */
  | { readonly event: "history"; readonly data: readonly Sample[] }
  /** The last second. */
  | { readonly event: "sample"; readonly data: Sample }
  /** Older events first, then each new one, after a state that includes it. */
  | { readonly event: "events"; readonly data: readonly LoggedEvent[] };

export function frameText({ event, data }: Frame): string {
  return `event: ${event}\ndata: ${JSON.stringify(data)}\n\n`;
}

// The load of the last 15 minutes, for the charts. The leader takes a sample every second, even if
// no page is open. A new leader starts without history.

const SAMPLE_MS = 1_000;
/** 15 minutes. */
const SAMPLES_MAX = 900;

/** One point of the charts. */
export interface Sample extends Load {
  /** Milliseconds since 1970. */
  readonly at: number;
}

interface Counters {
  readonly at: number;
  readonly series: readonly LatencySeries[];
  readonly gauges: Gauges;
}

export class History {
  readonly #processMetrics: Pick<ProcessMetrics, "series" | "gauges">;
  readonly #sampled: (sample: Sample) => void;
  readonly #timer = setInterval(() => this.#takeSample(), SAMPLE_MS).unref();
  readonly #nodes = new Map<string, number>();
  #before: Counters | undefined;
  readonly #samples: Sample[] = [];

  constructor(processMetrics: Pick<ProcessMetrics, "series" | "gauges">, sampled: (sample: Sample) => void) {
    this.#processMetrics = processMetrics;
    this.#sampled = sampled;
  }

  /** Oldest first. */
  get samples(): readonly Sample[] {
    return this.#samples;
  }

  /** Operations that leader and clients sent to the node in the last second. */
  opsPerSecond(node: string): number {
    return this.#nodes.get(node) ?? 0;
  }

  close(): void {
    clearInterval(this.#timer);
  }

  #takeSample(): void {
    const gauges = this.#processMetrics.gauges();
    const before = this.#before;
    const now = gauges && { at: monotonicMs(), series: this.#processMetrics.series(), gauges };
    this.#before = now;
    this.#nodes.clear();
    if (!before || !now) return;
    const seconds = (now.at - before.at) / 1_000;
    let readAtNodes = 0;
    for (const { id, reads, writes, clientReads } of now.gauges.nodes) {
      const past = before.gauges.nodes.find((node) => node.id === id);
      if (!past) continue;
      const read = Math.max(0, clientReads - past.clientReads); // the node counts from 0 when it restarts
      readAtNodes += read / seconds;
      this.#nodes.set(id, Math.max(0, reads + writes + read - past.reads - past.writes) / seconds);
    }
    const load = loadBetween(before.series, now.series, seconds);
    const sample = { at: wallClockMs(), ...load, readsPerSecond: load.readsPerSecond + readAtNodes };
    this.#samples.push(sample);
    if (this.#samples.length > SAMPLES_MAX) this.#samples.shift();
    this.#sampled(sample);
  }
}
