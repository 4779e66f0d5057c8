// Plants bugs where the code has no switch for a rule, as in the client library. Each one replaces
// a method.
import { type Coroutine, resolved, run, wait } from "../../../coordinator/core/coroutine.ts";
import { Heartbeats } from "../../../coordinator/core/election/heartbeats.ts";
import type { Leader } from "../../../coordinator/core/leader.ts";
import { ApplicationRequests } from "../../../coordinator/core/requests/applications.ts";
import { StaleConnectionCheck } from "../../../coordinator/core/requests/stale-connections.ts";
import { TransitTime } from "../../../coordinator/core/requests/transit-time.ts";
import { RelayedChannels } from "../../../shared/client/connection/channels.ts";
import { RelayLink } from "../../../shared/client/connection/relay-link.ts";
import { KeyOrder } from "../../../shared/client/requests/per-key-ordering.ts";
import { LockClaim } from "../../../shared/client/lock.ts";
import { StreamCommit } from "../../../shared/client/streams/commit.ts";
import { KvError } from "../../../shared/errors.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { replace } from "../world/virtual-time.ts";

type Method<This, Args extends unknown[]> = (this: This, ...args: Args) => unknown;

const BUGS: Readonly<Record<string, () => () => void>> = {
  /** The leader does not wait for the voters. */
  A1: () => {
    const change = Reflect.get(ApplicationRequests.prototype, "change") as Method<ApplicationRequests, unknown[]>;
    return replace(ApplicationRequests.prototype, {
      change(this: ApplicationRequests, { active, relayLease, standbys, epoch }: Leader, ...rest: unknown[]) {
        function* propose(next: Parameters<typeof epoch.propose>[0]): Coroutine<boolean> {
          run(epoch.propose(next));
          return yield* wait(resolved(true));
        }
        const { peers, timers, disabledRules } = epoch;
        return change.call(
          this,
          { active, relayLease, standbys, epoch: { peers, timers, disabledRules, propose } },
          ...rest,
        );
      },
    });
  },
  /** The lease never seems to run out. */
  "A5-lease": () => replace(Heartbeats.prototype, { unconfirmedMs: 0 }),
  /** An operation is sent again although a later one on its key may have taken effect. */
  "C3-retry": () => {
    const enter = Reflect.get(KeyOrder.prototype, "enter") as Method<KeyOrder, [string, boolean]>;
    return replace(KeyOrder.prototype, {
      enter(this: KeyOrder, key: string, writes: boolean) {
        return Object.defineProperty(enter.call(this, key, writes), "overtaken", { value: false });
      },
    });
  },
  /** A leader answers its standbys although no majority answers it. */
  "C10-follow": () => replace(Heartbeats.prototype, { hasMajority: true }),
  /** The leader does not know which connections belong to one client. */
  C14: () => {
    const connected = Reflect.get(StaleConnectionCheck.prototype, "connected") as Method<
      StaleConnectionCheck,
      [number]
    >;
    return replace(StaleConnectionCheck.prototype, {
      connected(this: StaleConnectionCheck, client: number) {
        connected.call(this, client);
      },
    });
  },
  /** No request counts as late. */
  C15: () => replace(TransitTime.prototype, { measure: () => 0 }),
  /** Subscribers are not told that the link has ended. */
  P3: () => replace(RelayedChannels.prototype, { loseSubscribers: () => {} }),
  /** A port never gives a link up. */
  "P4-port": () => replace(RelayLink.prototype, { abandon: () => {} }),
  /** Every publish that was not answered counts as not sent. */
  P5: () => {
    const failed = Reflect.get(RelayedChannels.prototype, "publishFailed") as Method<
      RelayedChannels,
      [unknown, KvError]
    >;
    return replace(RelayedChannels.prototype, {
      publishFailed(this: RelayedChannels, batch: unknown) {
        failed.call(this, batch, new KvError("NO_LEADER", "nothing was sent"));
      },
    });
  },
  /** A commit does not check the head. */
  S1: () => {
    const send = Reflect.get(StreamCommit.prototype, "send") as Method<StreamCommit, [object, unknown]>;
    return replace(StreamCommit.prototype, {
      send(this: StreamCommit, request: object, heads: unknown) {
        return send.call(this, { ...request, checks: [] }, heads);
      },
    });
  },
  /** A writer never takes the turn. */
  S2: () => replace(StreamCommit.prototype, { takeTurn: () => Promise.resolve() }),
  /** A commit with an unknown outcome counts as failed. */
  S3: () => replace(StreamCommit.prototype, { lookUp: () => Promise.resolve(undefined) }),
  /** The message is looked up while the commit may still be applied. */
  "S3-fence": () => replace(StreamCommit.prototype, { fence: () => Promise.resolve(false) }),
  /** The TTL of a lock counts from the answer. */
  U4: () => {
    const succeeded = Reflect.get(LockClaim.prototype, "succeeded") as Method<LockClaim, [number]>;
    return replace(LockClaim.prototype, {
      succeeded(this: LockClaim) {
        succeeded.call(this, monotonicMs());
      },
    });
  },
  /** The client does not check whether the lease has expired when the response arrives. */
  "U4-late": () => replace(LockClaim.prototype, { isHeld: () => true }),
};

/** @returns a function that restores the methods */
export function plantBugs(disabledRules: ReadonlySet<string>): () => void {
  const restores = Object.entries(BUGS).flatMap(([rule, plant]) => (disabledRules.has(rule) ? plant() : []));
  return () => {
    for (const each of restores) each();
  };
}
