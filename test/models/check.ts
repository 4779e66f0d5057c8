// Turns a model's table of cases into tests. A case switches rules off as the simulator does: in
// the real code by mutants/table.ts, and in the model wherever it asks `isOff`.
import { expect, test } from "vitest";
import { switchOff } from "../simulation/mutants/switches.ts";
import { longTest } from "../support/long.ts";
import { explore, type Model, shortestTrace } from "./explore.ts";

export interface Case<Scope> {
  /** Describes the scope, such as "three replicas and two writes". */
  readonly name: string;
  readonly scope: Scope;
  /** Rules that are switched off. If the case has no `violation`, they are redundant in it. */
  readonly without?: readonly string[];
  /** A part of the violation that the search must find. Default: it must find none. */
  readonly violation?: string;
  /** Whether only `npm run test:long` runs it. */
  readonly long?: boolean;
}

export function checkModel<Scope, State>(modelOf: (scope: Scope) => Model<State>, cases: readonly Case<Scope>[]): void {
  for (const { name, scope, without = [], violation, long = false } of cases) {
    const rules = without.length === 0 ? "" : ` without ${without.join("+")}`;
    (long ? longTest : test)(`${violation === undefined ? "holds" : "fails"}${rules}: ${name}`, () => {
      switchOff(without);
      const model = modelOf(scope);
      const found = explore(model);
      if (violation !== undefined) expect(found.violation ?? `none in ${found.states} states`).toContain(violation);
      else if (found.violation !== undefined) expect.fail(shortestTrace(model).join("\n"));
    });
  }
}
