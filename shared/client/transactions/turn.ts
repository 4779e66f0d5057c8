// The place of one transaction in the leader's queues, through all its runs (T17). The leader's
// side is coordinator/core/transactions/turns.ts.
//
// Until it loses, a transaction sends nothing here, and its commit gives way to older claims. After
// that, it waits for its turn before each run, and never gives way again. So it is refused at most
// once.
import { KvError } from "../../errors.ts";
import { TURN_MS, TURN_POLL_MS } from "../../limits.ts";
import { partitionKeyOf } from "../../model/hash.ts";
import { compareKeys, endOfPrefix } from "../../model/record.ts";
import { monotonicMs } from "../../process/clock.ts";
import type { KeyRange } from "../../protocol/range-check.ts";
import type { Session } from "../connection/session.ts";
import type { ClientInternals } from "../requests/client-internals.ts";
import { type Backoff, CONCURRENT } from "../requests/retries/retry-conflicts.ts";
import type { CommitOptions } from "../values/options.ts";

/**
 * A commit that was in flight at its claim can cause one. More show a rival that takes no turns.
 */
const LOSSES_IN_TURN_MAX = 2;

/** Registered, because an adapter and its client may come from two copies of the library. */
export const TAKES_NO_TURNS = Symbol.for("holdfast.takesNoTurns");

/** The key of the option in which a collection passes a `WriteBacklog` to its transaction. */
export const BACKLOG = Symbol("backlog");

/** The writes to one record that this client has queued behind its running transaction. */
export interface WriteBacklog {
  /** How many of them have waited for half of their `timeoutMs`. */
  overdueWrites: number;
  /** Ends the running transaction's wait for its turn. */
  stopWaiting?: () => void;
}

export interface TurnOptions extends CommitOptions {
  readonly [BACKLOG]?: WriteBacklog;
}

/** What a run has depended on and changed, without the client's prefix. */
export interface UsedKeys {
  readonly reads: readonly string[];
  readonly ranges: readonly KeyRange[];
  readonly writes: readonly string[];
}

let lastNumber = 0;

export class Turn {
  readonly #internals: ClientInternals;
  readonly #signal: AbortSignal | undefined;
  /** Half of its `timeoutMs`. The other half is for runs that wait for no other. */
  readonly #patientUntilMs: number;
  readonly #backlog: WriteBacklog | undefined;
  readonly #number = ++lastNumber;
  /** Where it may have a claim. */
  #session: Session | null = null;
  #hasLost = false;
  #lossesInTurn = 0;
  /** The leader has not taken its last claim. */
  #isUnavailable = false;
  /** How long the last run has taken up to its commit. */
  #functionMs = 0;

  constructor(internals: ClientInternals, { timeoutMs = Infinity, signal, [BACKLOG]: backlog }: TurnOptions) {
    this.#backlog = backlog;
    this.#internals = internals;
    this.#signal = signal;
    this.#patientUntilMs = monotonicMs() + timeoutMs / 2;
  }

  /** Its turn would lapse before its commit, so a claim would only delay the others. */
  get isTooSlow(): boolean {
    return this.#functionMs >= TURN_MS;
  }

  /** Call it before each commit. @returns whether that gives way */
  committing(functionMs: number): boolean {
    this.#functionMs = functionMs;
    return !this.#hasLost && this.#patienceMs > 0;
  }

  /** After a conflict. It leaves the queue for a pause, so that it holds up no other meanwhile. */
  readonly backoff: Backoff = (run, runMs) => {
    const mayWait = this.#patienceMs > 0 && !this.#isUnavailable;
    if (mayWait && (this.#session === null || ++this.#lossesInTurn < LOSSES_IN_TURN_MAX)) return 0;
    this.leave();
    // A transaction that has waited for a turn has skipped a pause, and makes up for it here.
    // Otherwise a shorter burst of plain writes would use up all its runs.
    return (mayWait ? LOSSES_IN_TURN_MAX : 1) * CONCURRENT(run, runMs);
  };

  /** Resolves when the next run may begin, be it without a turn. */
  async take(used: UsedKeys): Promise<void> {
    this.#hasLost = true;
    if (this.#backlog) this.#backlog.stopWaiting = () => this.leave(); // the leader then answers the claim
    const { finder, timeoutMs } = this.#internals;
    const request = { op: "waitturn", turn: this.#number, prefix: this.#appPrefix, ...this.#claimOf(used) } as const;
    try {
      while (this.#patienceMs > 0 && finder.session) {
        this.#session = finder.session;
        const limits = { timeoutMs: Math.min(TURN_POLL_MS + timeoutMs, this.#patienceMs), signal: this.#signal };
        const { isFirst } = await this.#session.call(request, undefined, limits);
        this.#isUnavailable = false;
        if (isFirst) return;
      }
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      this.#isUnavailable = true; // if more is wrong, the next run finds out
    }
    this.leave();
  }

  leave(): void {
    // If this is lost, the claim lapses.
    this.#session?.call({ op: "waitturn", turn: this.#number, prefix: this.#appPrefix }).catch(() => {});
    this.#session = null;
    this.#lossesInTurn = 0;
  }

  /** How long it may still wait. A closing client would give up on it. */
  get #patienceMs(): number {
    if (this.isTooSlow || !this.#internals.gate.isOpen || (this.#backlog?.overdueWrites ?? 0) > 0) return 0;
    return this.#patientUntilMs - this.#functionMs - monotonicMs();
  }

  /** The leader checks it, and adds it to each name. */
  get #appPrefix(): string {
    return this.#internals.finder.grant?.prefix ?? "";
  }

  #claimOf({ reads, ranges, writes }: UsedKeys): Record<"reads" | "writes" | "starts" | "ends", string[]> {
    const own = this.#internals.prefix;
    const hulls = hullsOf(ranges.map((range) => ({ ...range, key: own + range.key })));
    const namesOf = (keys: readonly string[]): string[] => keys.map((key) => key.slice(this.#appPrefix.length));
    return {
      reads: namesOf([...reads.map((key) => own + key), ...hulls.keys()]),
      writes: namesOf(writes.map((key) => own + key)),
      starts: namesOf([...hulls.values()].map(({ start }) => start)),
      ends: namesOf([...hulls.values()].map(({ end }) => end)),
    };
  }
}

/** By partition, the smallest range that has all those in it. */
function hullsOf(ranges: readonly KeyRange[]): Map<string, Record<"start" | "end", string>> {
  const hulls = new Map<string, Record<"start" | "end", string>>();
  for (const { key, from, to } of ranges) {
    const partition = `${partitionKeyOf(key)}~`;
    const [start, end] = [key + from, to === undefined ? (endOfPrefix(key) as string) : key + to];
    const hull = hulls.get(partition) ?? { start, end };
    if (compareKeys(start, hull.start) < 0) hull.start = start;
    if (compareKeys(end, hull.end) > 0) hull.end = end;
    hulls.set(partition, hull);
  }
  return hulls;
}
