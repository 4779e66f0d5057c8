import { checkModel } from "./check.ts";
import { scans } from "./scans.ts";

const SMALL = { name: "two writes and two leaders", scope: { clientWrites: 2, repairs: 0, epochs: 2 } };
const REPAIRED = { name: "two writes, a read repair and two leaders", scope: { ...SMALL.scope, repairs: 1 } };
const NEEDED = [["C12-unsorted"], ["C6"], ["W2"], ["N2", "N6-raise"]];

checkModel(scans, [
  REPAIRED,
  { name: "the same with three leaders", scope: { ...REPAIRED.scope, epochs: 3 }, long: true },
  ...NEEDED.map((without) => ({ ...SMALL, without, violation: "stale read" })),
  { ...REPAIRED, without: ["C12-hints"], violation: "stale read" },
  // Redundant here: C9 protects conditions and the leader's cache, and this model has neither.
  { ...SMALL, without: ["C9"] },
]);
