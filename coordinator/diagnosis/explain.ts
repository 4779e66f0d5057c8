// Words a problem and its steps, for `status`, the console and the log:
//
//   There is no majority without node B and node C: 1 of 3 votes.
//     If node B and node C still have their data, start them:
//       ./runtime up --detach
//     Only if the data of node B and node C is lost for good, let the remaining …
//       ./runtime recover --unsafe

import { adviceFor, mayBeStopped } from "../../shared/model/unreachable.ts";
import type { Condition, Loss, Problem, Seat, Step } from "../../shared/protocol/problems.ts";
import { countOf } from "../../shared/text.ts";
import {
  addInstruction,
  coordinatorInstruction,
  directoriesOf,
  giveUpInstruction,
  type Instruction,
  joinInstruction,
  oldDataInstruction,
  operatorCommand,
  recoverInstruction,
  type Setup,
  startInstruction,
  switchInstruction,
} from "./commands.ts";
import { listOf, namesOf, sentenceOf, TITLES } from "./sentences.ts";

export type ExplainedStep = Step & {
  /** Its condition, what to do, and what that loses. */
  readonly sentence: string;
  /** For a Unix shell, in this order. Empty if the sentence is all that can be said from here. */
  readonly commands: readonly string[];
};

export interface Explanation extends Pick<Problem, "kind" | "subject" | "severity"> {
  /** Two or three words. */
  readonly title: string;
  readonly sentence: string;
  readonly steps: readonly ExplainedStep[];
}

export function explain(problem: Problem, setup: Setup): Explanation {
  const steps = problem.steps.flatMap((step) => explainWithRunning(step, setup));
  return { ...problem, title: TITLES[problem.kind], sentence: capitalized(`${sentenceOf(problem)}.`), steps };
}

/** A command has a line of its own, which begins with four spaces. */
export function explanationLines({ sentence, steps }: Explanation): string[] {
  const stepLines = (step: ExplainedStep): string[] => [
    `  ${step.sentence}`,
    ...step.commands.map((command) => `    ${command}`),
  ];
  return [sentence, ...steps.flatMap(stepLines)];
}

/** The cluster takes a silent node for stopped. Only this machine can see that its process runs. */
function explainWithRunning(step: Step, setup: Setup): ExplainedStep[] {
  if (step.action === "correct") return [stepForRunning(step.seat, setup) ?? explainStep(step, setup)];
  if (step.action !== "start") return [explainStep(step, setup)];
  const running = step.seats.flatMap((seat) => stepForRunning(seat, setup) ?? []);
  const seats = step.seats.filter((seat) => !stepForRunning(seat, setup));
  if (seats.length === 0) return running;
  return [explainStep({ action: "start", seats, onlyIf: { kind: "any disk exists", seats } }, setup), ...running];
}

/** Undefined unless the node seems stopped, and a process holds its directory. */
function stepForRunning(seat: Seat, setup: Setup): ExplainedStep | undefined {
  const { found } = seat;
  const directory = directoriesOf(seat, setup).find(({ holder }) => holder !== undefined);
  if (!directory || found.is !== "silent" || !mayBeStopped(found.why.reason)) return undefined;
  const name = capitalized(namesOf([seat]));
  const held = `${directory.holder === "" ? "a process" : `process ${directory.holder}`} holds ${directory.path}`;
  if (found.why.reason !== "refused") {
    const sentence = `${name} runs: ${held}. Check whether it is suspended or hangs, and check the network.`;
    return { action: "correct", seat, sentence, commands: [] };
  }
  const advice =
    "Wait. If that lasts, check its log, and restart it with the port and --host of that address. To keep a new address, restart it with --join <any node>";
  return {
    action: "wait",
    sentence: `${name} is starting, or has moved: ${held}, but nothing listens at ${seat.address}. ${advice}.`,
    commands: [],
  };
}

function explainStep(step: Step, setup: Setup): ExplainedStep {
  const { onlyIf, loses = [] } = step;
  const { text, commands } = instructionOf(step, setup);
  const action = onlyIf ? `${conditionText(onlyIf)}, ${text}` : capitalized(text);
  const loss = loses.length === 0 ? "" : `. That loses ${listOf(loses.map(lossText))}`;
  return { ...step, sentence: `${action}${loss}${commands.length > 0 ? ":" : "."}`, commands };
}

function instructionOf(step: Step, setup: Setup): Instruction {
  switch (step.action) {
    case "wait":
      return { text: "wait: the leader is working on it", commands: [] };
    case "correct":
      return { text: correctionOf(step.seat), commands: [] };
    case "free space":
      return { text: `free some space on that disk${step.acceptsDeletes ? ", or delete keys" : ""}`, commands: [] };
    case "start":
      return startInstruction(step, setup);
    case "name nodes":
      return { text: "start those, and start the coordinator again with one --join for each node", commands: [] };
    case "start coordinator":
      return coordinatorInstruction(step, setup);
    case "switch cluster":
      return switchInstruction(step, setup);
    case "join":
      return joinInstruction(step, setup);
    case "add":
      return addInstruction(step, setup);
    case "rebalance":
      return { text: "resume the rebalance", commands: [operatorCommand(["setreplica", String(step.copies)], setup)] };
    case "accept old data":
      return oldDataInstruction(step, setup);
    case "recover":
      return recoverInstruction(step, setup);
    case "give up":
      return giveUpInstruction(step, setup);
    case "start over":
      return { text: "stop the coordinators, delete their cluster.json, and restore a backup", commands: [] };
  }
}

function correctionOf({ found }: Seat): string {
  if (found.is === "silent") return adviceFor(found.why);
  if (found.is === "unopened") return 'keep its files, and see "A damaged log" in docs/failures.md';
  if (found.is === "uncopied") return "free space on its disk if its log asks for that";
  return found.is === "incompatible" ? "upgrade it" : "check where that name leads, and its --advertise";
}

function conditionText({ kind, seats }: Condition): string {
  const which = seats.some(({ found }) => found.is === "old") ? "newest data" : "data";
  if (kind === "other disk exists") return `If the cluster has other nodes than ${namesOf(seats)}`;
  if (kind === "any disk exists") return `If ${namesOf(seats, "or")} still has its ${which}`;
  return `Only if the ${which} of ${namesOf(seats)} is lost for good`;
}

function lossText(loss: Loss): string {
  switch (loss.what) {
    case "topology changes":
      return "the changes of the cluster that only they knew";
    case "newer writes":
      return "the writes that only the newest data had";
    case "everything":
      return "every write that no backup has";
    case "all keys":
      return `all keys of ${countOf(loss.slots, "slot")}`;
    case "latest writes":
      return `the writes that the remaining copies of ${countOf(loss.slots, "slot")} have missed`;
    case "writes since":
      return `the writes and deletes ${sinceText(loss.node, loss.since)} in ${countOf(loss.slots, "slot")}, of which node ${loss.node} has a stale copy`;
  }
}

/** Such as `since 2027-01-31 14:05:09 UTC`, which is how Swedish writes it. */
export function sinceText(node: string, time: number | undefined): string {
  if (time === undefined) return `since ${node} last served it`;
  return `since ${new Intl.DateTimeFormat("sv", { dateStyle: "short", timeStyle: "long", timeZone: "UTC" }).format(time)}`;
}

function capitalized(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
