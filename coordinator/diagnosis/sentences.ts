// Says what a problem is. explain.ts adds what to do about it.

import { ANOTHER_NODE, type Unreachable, unreachedFact, unreachedText } from "../../shared/model/unreachable.ts";
import type { Problem, Seat } from "../../shared/protocol/problems.ts";
import { countOf } from "../../shared/text.ts";
import { isCoordinator } from "./facts.ts";

/** Ends each text that states a problem without its steps. */
export const SEE_STATUS = "`status` has the next step";

export const TITLES: Readonly<Record<Problem["kind"], string>> = {
  "no state": "Nodes missing",
  "no majority": "No majority",
  "no coordinator": "No coordinator",
  election: "No leader",
  "keys unavailable": "Keys unavailable",
  "node missing": "Node missing",
  "other cluster": "Another cluster",
  "disk full": "Disk full",
  damage: "Damage on disk",
  "copy refused": "Copy refused",
  "too few nodes": "Too few nodes",
  "under-replicated": "Copies missing",
  etcd: "etcd unavailable",
  standby: "Standby",
  clocks: "Clocks",
  zones: "Zones",
  balance: "Balance",
  purge: "Purge",
  certificate: "TLS",
  secrets: "Secrets",
};

/** In lower case and without a full stop, like an error. */
export function sentenceOf(problem: Problem): string {
  const names = namesOf(problem.subject);
  if ("detail" in problem) return problem.kind === "damage" ? `${names} is damaged: ${problem.detail}` : problem.detail;
  switch (problem.kind) {
    case "no state":
      return problem.answering === 0
        ? "no node with the data of the cluster answers"
        : "no node that answers has the cluster state";
    case "no majority":
      return `there is no majority without ${names}: ${problem.answering} of ${countOf(problem.voters, "vote")}`;
    case "no coordinator":
      return "the storage nodes answer, but no coordinator does";
    case "keys unavailable":
      return lostText(problem.slots, problem.subject);
    case "node missing":
      return problem.subject.map(absenceText).join("; ");
    case "other cluster":
      return `the node in ${problem.directory} belongs to another cluster`;
    case "disk full":
      return `the disk of ${names} is full${problem.severity === "critical" ? ", so puts fail" : ""}`;
    case "too few nodes":
      return `${countOf(problem.nodes, "node")} cannot hold ${problem.copies} copies`;
    case "under-replicated":
      return `${countOf(problem.slots, "slot")} ${problem.slots === 1 ? "lacks" : "lack"} a copy`;
  }
}

/** For an error, a log or a field: the problems, and where the steps are. */
export function summaryOf(problems: readonly Problem[]): string {
  const sentences = problems.map((problem) => {
    const [step] = problem.steps;
    return step?.action === "correct" ? correctionText(step.seat) : sentenceOf(problem);
  });
  const hasSteps = problems.some(({ steps }) => steps.some(({ action }) => action !== "correct" && action !== "wait"));
  return [...sentences, ...(hasSteps ? [SEE_STATUS] : [])].join("; ");
}

export function lostText(slots: number, nodes: readonly Pick<Seat, "id" | "address">[]): string {
  return `${countOf(slots, "slot")} ${slots === 1 ? "has" : "have"} too few copies left without ${namesOf(nodes)}`;
}

/** Why a seat's process does not count. */
export function absenceText(seat: Seat): string {
  const { found } = seat;
  const here = seat.id === "" ? nameOf(seat) : `${nameOf(seat)} at ${seat.address}`;
  const instead = (who: string): string => `${unreachedFact([unreachedOf(seat, ANOTHER_NODE)])}: ${who} answers there`;
  switch (found.is) {
    case "own":
      return `${here} answers`;
    case "silent":
      return unreachedFact([unreachedOf(seat, found.why)]);
    case "blank":
      return isCoordinator(seat) ? `${here} does not have its vote` : instead("a blank node");
    case "foreign":
      return instead("a node of another cluster");
    case "misrouted":
      return instead(found.to);
    case "old":
      return `${here} has an old copy of its data: others have recorded newer writes on it`;
    case "replaced":
      return `${here} has a disk that the cluster has replaced`;
    case "unopened":
      return `${here} is damaged, and cannot open its directory`;
    case "uncopied":
      return `${here} may have writes that the cluster has given up, so it copies its files before it serves`;
    case "incompatible":
      return found.detail;
  }
}

function correctionText(seat: Seat): string {
  return seat.found.is === "silent" ? unreachedText([unreachedOf(seat, seat.found.why)]) : absenceText(seat);
}

function unreachedOf(seat: Seat, why: Unreachable): Parameters<typeof unreachedText>[0][number] {
  return { ...(seat.id !== "" && { who: nameOf(seat) }), address: seat.address, ...why };
}

function nameOf(seat: Pick<Seat, "id" | "address">): string {
  if (seat.id === "") return `the node at ${seat.address}`;
  return isCoordinator(seat) ? "the coordinator" : `node ${seat.id}`;
}

/** `node B and node C`. */
export function namesOf(seats: readonly Pick<Seat, "id" | "address">[], joint: "and" | "or" = "and"): string {
  const isUnnamed = seats.length > 1 && seats.every(({ id }) => id === "");
  if (!isUnnamed) return listOf(seats.map(nameOf), joint);
  const addresses = seats.map(({ address }) => address);
  return `the ${joint === "or" ? "node" : "nodes"} at ${listOf(addresses, joint)}`;
}

export function listOf(words: readonly string[], joint: "and" | "or" = "and"): string {
  return words.length < 2 ? words.join("") : `${words.slice(0, -1).join(", ")} ${joint} ${words.at(-1)}`;
}
