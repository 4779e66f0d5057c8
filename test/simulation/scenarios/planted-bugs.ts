// The rules of docs/protocol.md that can be switched off, each with the kind of scenario that needs
// it most.

import type { Shape } from "./shapes.ts";

interface PlantedBug {
  readonly without: readonly string[];
  readonly meaning: string;
  readonly shape: Shape;
  /** Seeds within which it has to be found. */
  readonly seedsMax: number;
  /** The first seed to try. It saves time if those before find nothing. */
  readonly first: number;
}

export const QUICK: readonly PlantedBug[] = [
  rule("C3-batch", "any", 200, "the writes of a batch share one version", 4),
  rule("C3-order", "hasty", 60, "a write overtakes a read of its own connection", 26),
  rule("C3-retry", "pipelining", 200, "a client repeats an operation that a later one may have overtaken", 11),
  rule("C5", "doubtful", 300, "an update ignores an earlier write that is in doubt", 120),
  rule("C6", "any", 300, "a read returns a value that no quorum agrees on", 20),
  rule("C6-issued", "hasty", 60, "the cache answers while a newer write is in flight"),
  rule("C7-origin", "any", 300, "conditions compare versions and not origins", 25),
  rule("C7-refusal", "interrupted", 200, "a condition fails because of a value that no quorum agrees on", 24),
  rule("C8-after", "any", 300, "a retry believes that a value of the same leader came before its first attempt", 3),
  rule("C9", "orphaned", 60, "repair copies a version that only one replica holds", 11),
  rule("C10-follow", "secluded", 200, "a standby waits for a leader that reaches no majority"),
  rule("C13", "divided", 200, "parts of a slot are compared although they do not end with the same key", 8),
  rule("C14", "retransmitting", 100, "a write arrives on a connection that its client has replaced", 11),
  rule("C15", "retransmitting", 100, "the write of a killed process arrives after its deadline", 19),
  rule("E1", "expiring", 200, "repair copies a value without its expiry", 12),
  rule("E2", "expiring", 200, "a new leader believes the clock that is furthest ahead", 25),
  rule("E2-step", "expiring", 200, "the cluster's time follows clocks that no majority agrees with", 41),
  rule("E2-late", "expiring", 200, "a late heartbeat turns a node's time back", 22),
  rule("E3", "expiring", 200, "an expired key is reported absent before a quorum has its tombstone", 5),
  rule("E4", "expiring", 200, "an expired value counts as present, and reads of it never end", 8),
  rule("E4-batch", "interrupted", 200, "an update finds a value that an earlier one of its batch has let expire", 10),
  rule("E5", "expiring", 200, "a node hides expired values by its own clock", 16),
  rule("E6", "sweeping", 200, "an expired key is deleted although it was written again", 40),
  rule("E6-in-flight", "sweeping", 200, "an expired key is deleted although it was being written again", 57),
  rule("U1", "updating", 200, "an update gets another value than the one that a quorum agreed on", 32),
  rule("U2", "interrupted", 200, "a retry overlooks its first attempt, because that value has expired", 5),
  rule("U3", "interrupted", 200, "an update is refused because of increments that may still fail", 89),
  rule("U4", "locking", 200, "a lock counts its TTL from the answer, and not from the request"),
  rule("U4-late", "locking", 200, "a client gets a lock whose time is over", 33),
  rule("Q1", "any", 200, "a client believes one node although another one disagrees", 3),
  rule("Q2-stamp", "lagging", 200, "a client reads from nodes that have lost the slot", 75),
  rule("Q3", "transacting", 200, "a node answers although a transaction may have changed the key", 6),
  rule("T1", "transacting", 200, "a transaction counts when one of its journals has it", 104),
  rule("T2-version", "transacting", 200, "a transaction takes its version before its locks", 7),
  rule("T4", "transacting", 200, "reads do not wait for a committed transaction", 6),
  rule("T5-fresh", "lagging", 200, "a key keeps the transaction's version although its slot has moved", 72),
  rule("T5-origin", "transacting", 200, "a new leader repeats a transaction over newer values", 14),
  rule("T6", "transacting", 200, "a journal forgets a transaction before all keys are written", 283),
  rule("T7-lock", "transacting", 200, "a new leader locks the keys of a journal too late", 130),
  rule("T10", "transacting", 200, "a transaction is repeated without looking for its first attempt", 88),
  rule("T11", "lagging", 200, "a transaction writes a key before the one that it follows", 3159),
  rule("N11", "restored", 200, "a node goes on with an old copy of its data", 47),
  rule("N12", "grouped", 20, "an older client asks the wrong nodes for a key in two parts", 3),
  rule("M3", "lagging", 300, "a slot moves without being reconciled", 25),
  rule("M7", "decimated", 200, "slots without a majority hold up all others", 7),
  rule("M8", "zoned", 20, "the copies of a slot share a zone although there are others", 2),
  rule("N4", "any", 60, "a late write replaces a newer value", 53),
  rule("N4-durable", "doubtful", 60, "a write is acknowledged before it is on disk"),
  rule("N2+N6-raise", "rivals", 500, "a node accepts an old leader after it has answered a new one", 113),
  rule("N10", "failing", 200, "a node confirms writes that a failed disk has only in memory", 26),
  rule("N6", "late", 500, "a node carries out requests with an old stamp", 477),
  rule("N6-first", "young", 20, "the first seal of a cluster stops no earlier writes", 2),
  rule("W2", "narrow", 200, "a watcher's cursor passes writes that are in flight or in doubt", 22),
  rule("W3", "any", 200, "a read of a pass ends after a newer change was told", 111),
  rule("W6", "transacting", 200, "watchers hear of a transaction when its keys are written", 7),
  rule("N7+M3-extra", "wandering", 500, "a node that gets a slot again still has its old data", 17),
];
/** These need many seeds, so they run only under `npm run test:long`. */
export const SLOW: readonly PlantedBug[] = [
  rule("C8", "any", 1_000, "a retry is applied without looking for its first attempt"),
  rule("M2", "any", 2_000, "operations go on while a slot is being sealed"),
  rule("N3", "rivals", 1_000, "a node answers a new leader before earlier writes are on disk"),
  rule("N9-all", "any", 3_000, "tombstones are purged although a replica is missing or differs"),
];

/** @param rules Joined by a plus if all of them have to be off. */
function rule(rules: string, shape: Shape, seedsMax: number, meaning: string, first = 1): PlantedBug {
  return { without: rules.split("+"), meaning, shape, seedsMax, first };
}
