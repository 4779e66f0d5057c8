// Scripted scenarios in which background work meets what an earlier leader has left (E6, T7).
import { isJournal, JOURNAL_PREFIX } from "../../../shared/model/journal.ts";
import type { Passing } from "../world/network.ts";
import {
  A,
  B,
  C,
  FIRST,
  resultOf,
  type ScriptedCluster,
  type Scripts,
  SECOND,
  step,
  writes,
  writesIn,
} from "./script.ts";

const D = "127.0.0.1:5004";
export const [SEAT, TICKET] = ["show~seat", "show~ticket"];
export const TAKE_SEAT = { op: "put", key: SEAT, value: "bob", ifAbsent: true, timeoutMs: 30_000 };

export function listsJournals({ message }: Passing): boolean {
  return JSON.stringify(message["ops"] ?? []).includes(`"prefix":"${JOURNAL_PREFIX}"`);
}

function rewritesBooking({ message }: Passing): boolean {
  return writesIn(message).some(({ key, value }) => isJournal(String(key)) && value !== null);
}

/**
 * Ann takes the seat if it is free, and gets a ticket. That reaches only the journal of A.
 * @returns a function that lets writes reach the other nodes again
 */
export function bookOnA(cluster: ScriptedCluster): () => void {
  const heal = cluster.drop(writes({ from: FIRST, to: [B, C] }));
  const changes = [SEAT, TICKET].map((key) => ({ op: "put", key, value: "ann" }));
  cluster.send({ op: "atomic", checks: [{ key: SEAT, version: null }], changes });
  cluster.world.runFor(100);
  return heal;
}

export const RECOVERY_SCRIPTS: Scripts = {
  // The next leader rewrites the empty journal of B and C. Meanwhile a move is undone, which gives
  // the slot a new stamp, and A begins to answer.
  "T7-once": {
    slots: 1,
    copies: 4,
    run(cluster) {
      const { world } = cluster;
      bookOnA(cluster);
      const hearA = cluster.hold((passing) => passing.to === A && listsJournals(passing));
      const release = cluster.hold(writes({ from: SECOND }));
      cluster.failOver();
      const taken = cluster.send(TAKE_SEAT);
      cluster.runUntilSent(writes({ from: SECOND }));
      hearA();
      cluster.drop((passing) => passing.to === C && listsJournals(passing));
      world.addNode(D);
      cluster.send({ op: "addnode", node: "D", address: D });
      cluster.runUntilSent(step("incoming"));
      world.crashNode(D);
      world.runFor(100);
      release();
      // A second rewrite, of A's journal, must end after Bob has the seat: before, it is harmless.
      const releaseBooking = cluster.hold(rewritesBooking);
      const result = resultOf(taken());
      releaseBooking();
      world.runFor(100);
      return [result, cluster.get(TICKET)];
    },
    withRule: ["ok", "NOT_FOUND"],
    withoutRule: ["ok", "NO_QUORUM"], // recovery has ended, so the key stays locked
  },

  // The next leader's rewrite of A's journal is lost. A dies and is removed, so all members agree.
  "T7-doubt": {
    slots: 1,
    run(cluster) {
      const { world } = cluster;
      bookOnA(cluster);
      const endDrop = cluster.drop(writes({ from: SECOND }));
      cluster.failOver();
      cluster.runUntilSent(writes({ from: SECOND }));
      const release = cluster.hold(listsJournals);
      world.crashNode(A);
      cluster.must({ op: "removenode", node: "A" });
      endDrop();
      release();
      const result = resultOf(cluster.ask(TAKE_SEAT));
      world.runFor(5_000);
      world.crashCoordinator(SECOND);
      world.startCoordinator(SECOND);
      world.runUntil(() => world.leader !== undefined);
      return [result, cluster.get(TICKET)];
    },
    withRule: ["ok", "NOT_FOUND"],
    withoutRule: ["ok", "ann"],
  },
};
