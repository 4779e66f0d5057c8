// Checks that a write in flight at a failover ends unknown only because of a concurrent write (C8):
// one that ended less than a second before the call, or later.
//
// docs/internals/protocol.md has one exception. A write skips its ping if less than two round trips
// of its timeout would remain after it, and then any write during the silence counts. The round
// trip is that of the handshake or the previous such ping, also if the leader has stalled in it. The
// checker times those itself.
import type { KvClient } from "../../../shared/client/client.ts";
import type { Call } from "../../../shared/client/connection/calls.ts";
import { CLIENT_INTERNALS } from "../../../shared/client/requests/client-internals.ts";
import type { Session } from "../../../shared/client/connection/session.ts";
import { mayChange } from "../../../shared/client/requests/retries/retry.ts";
import type { KvError } from "../../../shared/errors.ts";
import { DEADLINE_MS_MAX } from "../../../shared/limits.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { replace } from "../world/virtual-time.ts";
import type { Operation } from "./history.ts";

const CONCURRENT_MS = 1_000;
const NS_PER_MS = 1e6;

/** A write that had no time for a ping. In ms. */
interface Hurried {
  readonly sentAt: number;
  readonly silentSince: number;
}

/** For a new client, whose concurrent writes are all called at the same time. */
export class UnknownOutcomes {
  readonly #hurried: Hurried[] = [];

  constructor(kv: KvClient) {
    const { finder } = CLIENT_INTERNALS.get(kv)!;
    const open = finder.open.bind(finder);
    const observed: typeof open = (...args) => {
      const [dialedAt, opening] = [monotonicMs(), open(...args)];
      opening.then((session) => this.#observe(session, dialedAt), ignore);
      return opening;
    };
    replace(finder, { open: observed });
  }

  /**
   * @param error Of a write of this client
   * @param calledAt In ms
   */
  violationIn(error: KvError, calledAt: number, history: readonly Operation[]): string | undefined {
    const [, version] = /was written since \(version ([\d.]+)\)/.exec(error.message) ?? [];
    const silences = this.#hurried.filter(({ sentAt }) => sentAt >= calledAt).map(({ silentSince }) => silentSince);
    const endedBy = Math.min(calledAt - CONCURRENT_MS, ...silences) * NS_PER_MS;
    const earlier = history.find(
      ({ result, completed }) => result?.version === version && (completed ?? Infinity) <= endedBy,
    );
    if (version === undefined || !earlier) return undefined;
    const agoMs = Math.round(calledAt - Number(earlier.completed) / NS_PER_MS);
    return `C8: a write ends unknown because of version ${version}, which was confirmed ${agoMs} ms before the call`;
  }

  #observe(session: Session, dialedAt: number): void {
    let [silentSince, roundTripMs] = [dialedAt, monotonicMs() - dialedAt];
    const [call, submit] = [session.call.bind(session), session.submit.bind(session)];
    const timed: typeof call = (message, onProgress, options) => {
      const [askedAt, answer] = [monotonicMs(), call(message, onProgress, options)];
      // The pings of the failure detector have a shorter timeout.
      if (message.op === "ping" && options?.timeoutMs === DEADLINE_MS_MAX)
        answer.then(() => ([silentSince, roundTripMs] = [askedAt, monotonicMs() - askedAt]), ignore);
      return answer;
    };
    const noted = (sent: Call): void => {
      const sentAt = monotonicMs();
      const afterPingMs = sent.deadlineAtMs - sentAt - roundTripMs;
      if (mayChange(sent.message ?? sent) && afterPingMs < 2 * roundTripMs) this.#hurried.push({ sentAt, silentSince });
      submit(sent);
    };
    replace(session, { call: timed, submit: noted });
  }
}

/** The client handles these errors. */
function ignore(): void {}
