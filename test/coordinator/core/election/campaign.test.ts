// V5: what the leader does when a new voter refuses the current epoch.

import { expect, test } from "vitest";
import type { Leadership } from "../../../../coordinator/core/election/agreement.ts";
import { campaign, VoterAgreement, type VoterCandidate } from "../../../../coordinator/core/election/campaign.ts";
import type { Voters } from "../../../../coordinator/core/election/voters.ts";
import type { Answer } from "../../../../coordinator/core/replicas/link.ts";
import type { ClusterState, Voter } from "../../../../shared/model/cluster-state.ts";
import { Future, run } from "../../../../coordinator/core/coroutine.ts";
import { Timers } from "../../../../shared/timers.ts";

const voter = (id: string): Voter => ({ id, kind: "node", address: `${id}:1` });
const PROMISED_TO_OTHER = { status: "error", code: "OUT_PROMISED", promised: 9 };

/**
 * B shall vote beside A, but has promised epoch 9 to another candidate. Returns how many new epochs
 * were requested.
 */
function newEpochs({ leadsStill }: { readonly leadsStill: boolean }): number {
  const answer = new Future<Answer>();
  const agreement = new VoterAgreement(new Timers(0), { accept: () => answer } as unknown as Voters);
  const before = { members: [], operations: [], slots: [], voters: [voter("A")] } as unknown as ClusterState;
  const next = { ...before, voters: [voter("A"), voter("B")] };
  let started = 0;
  let accepted: boolean | undefined;
  let active = true;
  const leading = { active: () => active, startNewEpoch: () => void started++ } as Leadership;
  run(agreement.accept({ ballot: [9, 2], before, next }, leading)).whenDone((found) => (accepted = found));
  active = leadsStill;
  answer.resolve(PROMISED_TO_OTHER);
  expect(accepted).toBe(false);
  return started;
}

test("V5: a leader starts a new epoch if a new voter has promised the current one to another candidate", () => {
  expect(newEpochs({ leadsStill: true })).toBe(1);
});

test("V5: a leader whose epoch has ended in the meantime starts none", () => {
  expect(newEpochs({ leadsStill: false })).toBe(0);
});

test("a node that was removed does not take the place of another one with its name", () => {
  const recorded: string[] = [];
  const inspected = (address: string, incarnation: string): Future<Answer> => {
    const answer = new Future<Answer>();
    const voted = { node: "A", voter: null, promised: 1, fence: 1, ballot: [0, 0], state: "" };
    answer.resolve({ status: "ok", cluster: "c", incarnation, address, ...voted });
    return answer;
  };
  const voters = {
    local: { inspect: () => ({ status: "error" }), isDisplaced: () => false },
    logs: { record: () => {} },
    knownAddresses: [],
    inspect: (address: string) => inspected(address, address === "new:1" ? "new" : "old"),
    recordAddress: (id: string, address: string) => void recorded.push(`${id} ${address}`),
    addressOf: ({ address }: Voter) => address,
    whyUnreachable: () => ({ reason: "no answer" }),
    redial: () => undefined,
  } as unknown as Voters;
  const members = [{ id: "A", incarnation: "new", address: "new:1" }];
  const leader = { address: "me:1" };
  const state = { cluster: "c", leader, members, slots: [], voters: [voter("B")] } as unknown as ClusterState;
  const candidate = { voters, timers: new Timers(0), cluster: "c", knownAddresses: ["old:1"], address: "me:1" };
  run(
    campaign(candidate as unknown as VoterCandidate, { newest: { ballot: [1, 1], state }, minEpoch: 1, prevote: true }),
  );
  expect(recorded).toEqual(["A new:1"]);
});
