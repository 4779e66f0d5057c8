// Checks the model of the election. These rules are redundant in it, and stay:
//
// - N1-votes and N1-answers: either is enough for votes, and the second also checks heartbeats.
// - V1: a disk without a record is another incarnation, whose vote does not count (N1).
// - V5-old: a new leader first has its state accepted (C1-rewrite), which is Raft's remedy, too.
import { checkModel } from "./check.ts";
import { ElectionModel, type ElectionScope } from "./election.ts";

const REPLACEMENT = {
  name: "C is replaced, and its first disk is put back",
  scope: { nodes: 3, voters: 3, rivals: 1, changes: 3, disk: "put back" },
} as const;
const RIVALS = { name: "three nodes, two rivals, one change", scope: { nodes: 3, voters: 3, rivals: 2, changes: 1 } };
const SPARE = { name: "four nodes, two rivals, one change", scope: { nodes: 4, voters: 3, rivals: 2, changes: 1 } };
const CHANGES = { name: "four nodes, one rival, three changes", scope: { nodes: 4, voters: 3, rivals: 1, changes: 3 } };
const GROWTH = { name: "a single voter, three changes", scope: { nodes: 3, voters: 1, rivals: 1, changes: 3 } };
const RAFT = {
  name: "the scope of Raft's single-server bug",
  scope: { nodes: 4, voters: 4, rivals: 2, changes: 2, changing: 0b1001 },
};

checkModel(
  (scope: ElectionScope) => new ElectionModel(scope),
  [
    REPLACEMENT,
    RIVALS,
    GROWTH,
    { ...SPARE, long: true },
    { ...CHANGES, long: true },
    { ...RAFT, long: true },

    { ...REPLACEMENT, without: ["N1-promises"], violation: "fork" },
    { ...REPLACEMENT, without: ["N1-votes", "N1-answers"], violation: "fork" },
    { ...RIVALS, without: ["V2"], violation: "two winners" },
    { ...RIVALS, without: ["V3"], violation: "fork" },
    { ...RIVALS, without: ["C1-adopt"], violation: "fork" },
    { ...GROWTH, without: ["C1-again"], violation: "fork" },
    { ...SPARE, without: ["V5"], violation: "two winners" },
    { ...RAFT, without: ["C1-rewrite", "V5-old"], violation: "fork", long: true },

    { ...REPLACEMENT, without: ["V1", "N1-votes"], long: true },
    { ...REPLACEMENT, without: ["V5-old", "N1-answers"], long: true },
  ],
);
