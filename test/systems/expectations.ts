// What the programs in programs/ have to report: on an imitated system, under Wine and natively.
import { expect } from "vitest";

type Expectation = readonly [fact: string, program: `${string}.mjs`, result: unknown];

export const EVERYWHERE: readonly Expectation[] = [
  [
    "a store with a long path is locked, and keeps its writes through a kill",
    "store.mjs",
    { count: "11", messages: 11, isLargeIntact: true, rival: "LOCKED" },
  ],
  ["the coordinator of a test cluster votes, and its files are removed", "cluster.mjs", { apple: "1", left: [] }],
  [
    "a guest and `connect` use a collection of a shared store, also after its holder is killed",
    "shared.mjs",
    {
      before: ["guest", "script"],
      after: ["CONDITION_FAILED", "successor"],
      names: ["guest", "holder", "script", "successor"],
      problems: [],
    },
  ],
];

const REFUSAL = {
  status: 1,
  output: expect.stringMatching(/^[\w-]+: [^.\n]* on Windows, [^.\n]*WSL 2[^.\n]*$/) as string,
};

export const ON_WINDOWS: readonly Expectation[] = [
  ...EVERYWHERE,
  ["damage is not mistaken for a full disk", "damage.mjs", "STORE_FAILED"],
  [
    "the shell and `connect` find the store of a parent folder",
    "shell.mjs",
    { statuses: [0, 0, 0, 0, 0], script: expect.stringContaining("süß") as string, pear: "2" },
  ],
  [
    "each server ends with one sentence that names WSL 2, and writes nothing",
    "servers.mjs",
    { results: Array.from({ length: 7 }, () => REFUSAL), left: [] },
  ],
];
