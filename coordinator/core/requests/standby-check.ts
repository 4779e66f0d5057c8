// Finds out for `status` why another coordinator is away, or would be after a restart.
//
// An open connection outlives a wrong name, CA or token, and a coordinator that cannot connect
// tells the leader nothing. So `status` makes the leader probe the coordinators that it has met.
// Nothing is sent while nobody asks.
//
// A coordinator may have been stopped on purpose, and its name may be gone or reused. So one that
// does not follow is only reported if a process at its address refuses us, or reports a problem.

import type { ClusterId } from "../../../shared/model/record.ts";
import { mayBeStopped, unreachedText } from "../../../shared/model/unreachable.ts";
import type { Timers } from "../../../shared/timers.ts";
import { type Coroutine, type Future, gather, run, wait } from "../coroutine.ts";
import type { StandbyList } from "../election/standby-list.ts";
import { type ProbeResult, type ReachCheck, whyUnreached } from "./reach.ts";

/** How long `status` waits for a probe. The next one shows a later result. */
const WAIT_MS_MAX = 500;
/** The shortest pause between two probes of one address. */
const PAUSE_MS_MIN = 2_000;
/** A result of this age is not shown any more. */
const RESULT_AGE_MS_MAX = 30_000;
/** A coordinator that seems stopped for this long is not probed any more. */
const STOPPED_MS_MAX = 3_600_000;
const COORDINATORS_MAX = 16;
const PROBLEM_CHARS_MAX = 1_024;

type Standbys = Pick<StandbyList, "addresses" | "isUnverified">;

interface Known {
  readonly address: string;
  probing?: Future<void>;
  last?: Finding;
  /** Since when every probe has found it neither following nor with a problem. */
  stoppedSince?: number | undefined;
}

interface Finding {
  readonly at: number;
  /** Whether it was among the standbys when the probe began. */
  readonly isListed: boolean;
  readonly isSilent: boolean;
  readonly problem: string | undefined;
}

export class StandbyCheck {
  readonly #timers: Timers;
  readonly #reach: ReachCheck;
  /** By address. The one that was met last comes last. */
  readonly #known = new Map<string, Known>();

  constructor(timers: Timers, reach: ReachCheck) {
    this.#timers = timers;
    this.#reach = reach;
  }

  /** Another coordinator has led this one, or followed it. Ends what was found there before. */
  met(address: string): void {
    this.#known.delete(address);
    this.#known.set(address, { address });
    const [oldest = address] = this.#known.keys();
    if (this.#known.size > COORDINATORS_MAX) this.#known.delete(oldest);
  }

  /** Brings `problems` up to date, as far as that is quick. */
  *probe(standbys: Standbys, cluster: ClusterId): Coroutine<void> {
    const probes = this.#checked(standbys).flatMap((known) => this.#refresh(known, standbys, cluster) ?? []);
    if (probes.length > 0) yield* wait(gather(this.#timers, probes, WAIT_MS_MAX, () => false));
  }

  /** One sentence for each coordinator that has a problem. */
  problems(standbys: Standbys): string[] {
    return this.#checked(standbys).flatMap((known) => this.#current(known, standbys)?.problem ?? []);
  }

  /** The list itself probes and reports those that it has not verified yet. */
  #checked(standbys: Standbys): Known[] {
    return [...this.#known.values()].filter(({ address }) => !standbys.isUnverified(address));
  }

  #current({ address, last }: Known, standbys: Standbys): Finding | undefined {
    if (last === undefined || this.#timers.now - last.at > RESULT_AGE_MS_MAX) return undefined;
    return last.isListed === standbys.addresses.includes(address) ? last : undefined;
  }

  /** @returns the probe, if it is worth waiting for */
  #refresh(known: Known, standbys: Standbys, cluster: ClusterId): Future<void> | undefined {
    const current = this.#current(known, standbys);
    if (current && this.#timers.now - current.at < PAUSE_MS_MIN) return undefined;
    if (known.probing?.done !== false)
      known.probing = run(this.#probeOne(known, standbys.addresses.includes(known.address), cluster));
    return current?.isSilent === true ? undefined : known.probing;
  }

  *#probeOne(known: Known, isListed: boolean, cluster: ClusterId): Coroutine<void> {
    const { address } = known;
    const result = yield* wait(this.#reach.probe(address));
    const { now } = this.#timers;
    const problem = isListed ? problemOfListed(result, address, cluster) : problemOfAbsent(result, address, cluster);
    known.last = { at: now, isListed, isSilent: "why" in result && result.why.reason === "no answer", problem };
    known.stoppedSince = isListed || problem !== undefined ? undefined : (known.stoppedSince ?? now);
    if (now - (known.stoppedSince ?? now) > STOPPED_MS_MAX && this.#known.get(address) === known)
      this.#known.delete(address);
  }
}

/** One that is stopping is listed for a moment longer. */
function problemOfListed(result: ProbeResult, address: string, cluster: ClusterId): string | undefined {
  const why = whyUnreached(result, { address, cluster });
  return !why || mayBeStopped(why.reason) ? undefined : unreachedText([{ who: "the standby", address, ...why }]);
}

function problemOfAbsent(result: ProbeResult, address: string, cluster: ClusterId): string | undefined {
  const why = whyUnreached(result, { address, cluster });
  if (why?.reason === "token" || why?.reason === "certificate")
    return unreachedText([{ who: "the coordinator", address, ...why }]);
  const reported = !why && "hello" in result ? result.hello["leaderProblem"] : undefined;
  if (typeof reported !== "string") return undefined;
  return `the coordinator at ${address} ${reported.slice(0, PROBLEM_CHARS_MAX)}`;
}
