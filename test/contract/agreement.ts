// What every implementation of coordinator/core/election/agreement.ts has to do. A harness provides
// a cluster whose first state exists already, and coordinators that compete to lead it.

import { afterEach, beforeEach, describe, expect, test } from "vitest";
import {
  type Agreement,
  type CampaignResult,
  type CampaignOptions,
  type Leadership,
  StateLog,
  type WonEpoch,
} from "../../coordinator/core/election/agreement.ts";
import type { ClusterState } from "../../shared/model/cluster-state.ts";
import type { ClusterId, OwnerId } from "../../shared/model/record.ts";
import { all, type Future, run, type Coroutine, sleep } from "../../coordinator/core/coroutine.ts";
import type { Timers } from "../../shared/timers.ts";

export interface AgreementHarness {
  readonly timers: Timers;
  readonly cluster: ClusterId;
  /** A coordinator that has just been started. */
  join(name: string): Participant;
  /** Lets time pass until the future is done. */
  until<T>(future: Future<T>): Promise<T>;
  /** Makes the voters or etcd unreachable, or reachable again. */
  setUnreachable(unreachable: boolean): Promise<void>;
  dispose(): Promise<void>;
}

export interface Participant {
  readonly owner: OwnerId;
  readonly address: string;
  readonly agreement: Agreement;
  /** Sends heartbeats as a leader does, if this kind of agreement needs them. */
  startHeartbeats(leading: Leadership, log: StateLog): void;
}

/** One leadership. */
interface Term {
  readonly log: StateLog;
  active: boolean;
  /** The higher epoch that ended it. */
  lostTo: number | undefined;
}

const TRIES_MAX = 60;
/** How long to wait while nothing can be agreed. */
const A_WHILE_MS = 3_000;

/**
 * Declares the tests. `open` returns a new harness for each of them.
 * @param options.reliable False if requests may be lost. Then a healthy leader may be replaced.
 */
export function agreementContract(
  name: string,
  open: () => Promise<AgreementHarness>,
  { reliable }: { readonly reliable: boolean } = { reliable: true },
): void {
  describe(`agreement contract: ${name}`, () => {
    let harness: AgreementHarness;

    beforeEach(async () => {
      harness = await open();
    });

    afterEach(async () => {
      await harness.dispose();
    });

    const finish = async <T>(steps: Coroutine<T>): Promise<T> => await harness.until(run(steps));
    const pass = async (delayMs: number): Promise<void> => await harness.until(sleep(harness.timers, delayMs));

    function campaign(participant: Participant, terms: Partial<CampaignOptions> = {}): Coroutine<CampaignResult> {
      const { owner, address, agreement } = participant;
      const candidate = { owner, address, cluster: harness.cluster, knownAddresses: [] };
      return agreement.campaign(candidate, { minEpoch: 0, newest: undefined, prevote: true, ...terms });
    }

    /** Campaigns again and again until it wins, as a coordinator does. */
    async function win(participant: Participant, terms: Partial<CampaignOptions> = {}): Promise<WonEpoch> {
      let minEpoch = terms.minEpoch ?? 0;
      for (let tries = 0; tries < TRIES_MAX; tries++) {
        const found = await finish(campaign(participant, { ...terms, minEpoch }));
        if (found.type === "won") return found;
        if (found.type === "higherEpoch") minEpoch = Math.max(minEpoch, found.epoch);
        await pass(100);
      }
      throw new Error(`${participant.address} did not win`);
    }

    function lead(participant: Participant, won: WonEpoch): Term {
      const { owner, address, agreement } = participant;
      const leading: Leadership = {
        owner,
        address,
        epoch: won.epoch,
        active: () => term.active,
        sawHigherEpoch: (epoch) => {
          term.active = false;
          term.lostTo = epoch;
        },
        startNewEpoch: () => (term.active = false),
        confirmed: () => undefined,
      };
      const log = new StateLog(agreement, leading, won, () => undefined);
      const term: Term = { log, active: true, lostTo: undefined };
      run(agreement.announceLeader(leading));
      participant.startHeartbeats(leading, log);
      return term;
    }

    const change =
      (rf: number) =>
      (state: ClusterState): ClusterState => ({ ...state, rf });

    test("C1: of several candidates only one wins an epoch, and epochs only grow", async () => {
      const participants = ["a", "b", "c"].map((one) => harness.join(one));
      const epochs: number[] = [];
      let minEpoch = 0;
      for (let round = 0; round < TRIES_MAX && epochs.length < 4; round++) {
        const campaigns = participants.map((participant) => run(campaign(participant, { prevote: false, minEpoch })));
        const found = await harness.until(all(campaigns));
        const won = found.flatMap((result) => (result.type === "won" ? [result.epoch] : []));
        epochs.push(...won.sort((a, b) => a - b));
        for (const result of found) if ("epoch" in result) minEpoch = Math.max(minEpoch, result.epoch);
      }
      expect(epochs.length).toBeGreaterThanOrEqual(4);
      expect(epochs).toEqual([...new Set(epochs)].sort((a, b) => a - b));
    });

    test("C1: the winner has the newest accepted state, which names it as the leader", async () => {
      const [first, second] = [harness.join("a"), harness.join("b")];
      const term = lead(first, await win(first));
      for (const rf of [1, 2, 4]) expect(await finish(term.log.propose(change(rf)))).toBe(true);
      expect(term.log.ballot[1]).toBe(4);
      term.active = false;
      const won = await win(second, { prevote: false });
      expect(won).toMatchObject({ ballot: [won.epoch, 1], state: { rf: 4, leader: { owner: second.owner } } });
    });

    test("C1: once a new epoch is won, the old leader's changes are refused, and it learns why", async () => {
      const [first, second] = [harness.join("a"), harness.join("b")];
      const old = lead(first, await win(first));
      const won = await win(second, { prevote: false });
      const current = lead(second, won);
      expect(await finish(old.log.propose(change(5)))).toBe(false);
      expect(old.lostTo).toBeGreaterThan(old.log.ballot[0]);
      expect(await finish(current.log.propose(change(2)))).toBe(true);
      current.active = false;
      expect((await win(first, { prevote: false })).state.rf).toBe(2);
    });

    test("C1: a candidate wins only epochs that are higher than all it has seen", async () => {
      const only = harness.join("a");
      expect((await win(only, { minEpoch: 40 })).epoch).toBeGreaterThan(40);
      expect((await win(only)).epoch).toBeGreaterThan(41);
    });

    if (reliable)
      test("V4: a healthy leader is left alone, and one that resigns is replaced at once", async () => {
        const [first, second] = [harness.join("a"), harness.join("b")];
        const term = lead(first, await win(first));
        await pass(300);
        for (let tries = 0; tries < 10; tries++) {
          const found = await finish(campaign(second));
          if (found.type !== "waiting") expect(found).toMatchObject({ type: "leaderAlive", address: first.address });
          await pass(300);
        }
        expect(term).toMatchObject({ active: true, lostTo: undefined });
        expect((await win(second, { prevote: false })).epoch).toBeGreaterThan(term.log.ballot[0]);
        term.active = false;
      });

    test("V4: a leader that stops answering is replaced", async () => {
      const [first, second] = [harness.join("a"), harness.join("b")];
      const term = lead(first, await win(first));
      await pass(300);
      term.active = false;
      expect((await win(second)).epoch).toBeGreaterThan(term.log.ballot[0]);
    });

    test("C1: while voters or etcd are unreachable, no candidate wins, and changes wait until they are back", async () => {
      const [first, second] = [harness.join("a"), harness.join("b")];
      const term = lead(first, await win(first));
      await harness.setUnreachable(true);
      const proposed = run(term.log.propose(change(5)));
      expect(await finish(campaign(second, { prevote: false }))).toMatchObject({ type: "waiting" });
      await pass(A_WHILE_MS);
      expect(proposed.done).toBe(false);
      await harness.setUnreachable(false);
      expect(await harness.until(proposed)).toBe(true);
      expect(term.log).toMatchObject({ ballot: [term.log.ballot[0], 2], state: { rf: 5 } });
      term.active = false;
    });
  });
}
