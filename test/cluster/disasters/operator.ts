// An operator without the manual, who types `status`, answers its conditions truthfully, and pastes
// its commands. The JSON form says which step that is. The commands must stand in the plain form.
import { expect } from "vitest";
import type { ExplainedStep } from "../../../coordinator/diagnosis/explain.ts";
import type { Condition, Seat } from "../../../shared/protocol/problems.ts";
import { soon } from "../../support/polling.ts";
import type { Terminal } from "./terminal.ts";

const STEPS_MAX = 10;

export interface Truth {
  /** The id of the cluster, which `recover` shows and asks for. */
  readonly cluster: string;
  /** The nodes whose newest data is gone, and `coordinator` if its files are. */
  readonly lost: readonly string[];
}

/** Follows the steps until `status` reports no problem. @returns their actions */
export async function followStatus(terminal: Terminal, truth: Truth): Promise<string[]> {
  const actions: string[] = [];
  for (;;) {
    const step = await soon(() => nextStep(terminal, truth));
    if (!step) return actions;
    expect(actions.push(step.action)).toBeLessThanOrEqual(STEPS_MAX);
    expect(step.commands, step.sentence).not.toEqual([]);
    await terminal.paste(step.commands, `gone\n${truth.cluster}\n`);
    await soon(() => expectProgress(terminal, truth, step));
  }
}

/** Undefined if the cluster is healthy. @throws AssertionError while there is nothing to do */
async function nextStep(terminal: Terminal, truth: Truth): Promise<ExplainedStep | undefined> {
  const answer = await terminal.status();
  const { status, problems = [], operations = [] } = answer;
  const serious = problems.filter(({ severity }) => severity !== "warning");
  const isIdle = operations.every(({ endedAgoMs }) => endedAgoMs !== undefined);
  if (status === "ok" && serious.length === 0 && isIdle) return undefined;
  const step = serious.find(({ steps }) => steps.length > 0)?.steps.find(({ onlyIf }) => holds(onlyIf, truth));
  if (!step || ["wait", "correct", "free space"].includes(step.action))
    expect.fail(`status has no step: ${JSON.stringify(serious.length > 0 ? serious : answer)}`);
  const { text } = await terminal.type("./runtime status");
  for (const command of step.commands) expect(text.split("\n")).toContain(`    ${command}`);
  return step;
}

/** The cluster needs a moment to notice a step, and an operator would not repeat it meanwhile. */
async function expectProgress(terminal: Terminal, truth: Truth, taken: ExplainedStep): Promise<void> {
  const step = await nextStep(terminal, truth);
  expect(step?.sentence, "the same step is advised again").not.toBe(taken.sentence);
}

function holds(condition: Condition | undefined, { lost }: Truth): boolean {
  if (!condition) return true;
  const hasDisk = ({ id }: Seat): boolean => !lost.includes(id.replace(/:.*/, ""));
  return condition.seats.some(hasDisk) === (condition.kind === "any disk exists");
}
