// Skips each test that switches off a rule of a mutated file. Such a file has no planted bugs
// (../support/runner/loader/mutate.mjs), so the test would wait in vain for its violation.
import { beforeEach } from "vitest";
import { MUTANTS } from "../simulation/mutants/table.ts";
import type { Plan } from "./plan.ts";

const { files } = JSON.parse(process.env["MUTATION_PLAN"] ?? "") as Plan;
const missing = files.flatMap((file) => MUTANTS[file] ?? []).map(([rule]) => rule);

beforeEach(({ skip }) => {
  let disabled: ReadonlySet<string> | undefined;
  Object.defineProperty(globalThis, "holdfastDisabledRules", {
    configurable: true,
    get: () => disabled,
    set: (rules: typeof disabled) => {
      if (missing.some((rule) => rules?.has(rule))) skip();
      disabled = rules;
    },
  });
});
