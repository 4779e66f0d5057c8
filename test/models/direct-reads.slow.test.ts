import { checkModel } from "./check.ts";
import { directReads } from "./direct-reads.ts";

const SMALL = { name: "three replicas and two transactions", scope: { replicas: 3, transactions: 2 } };

checkModel(directReads, [
  SMALL,
  { name: "five replicas and one transaction", scope: { replicas: 5, transactions: 1 } },
  { name: "three replicas and three transactions", scope: { replicas: 3, transactions: 3 }, long: true },
  { name: "five replicas and two transactions", scope: { replicas: 5, transactions: 2 }, long: true },
  ...["Q1", "Q3", "Q3-missed", "Q3-generation", "T1", "T6"].map((rule) => ({
    ...SMALL,
    without: [rule],
    violation: "stale read",
  })),
  // Redundant where a quorum is all replicas.
  { name: "two replicas", scope: { replicas: 2, transactions: 3 }, without: ["Q3-missed"] },
]);
