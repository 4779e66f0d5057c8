// Decides from a series of status answers whether any one process may stop, for `status --wait`.
//
// A leader calls a process healthy until a timeout has passed, so its word is not enough. A node
// must have answered this very `status`, and a standby must have answered the shell. A process also
// answers for a moment after SIGTERM, so all that has to hold for a while, under one leader.

import { KvError } from "../../shared/errors.ts";
import { adviceFor, mayBeStopped } from "../../shared/model/unreachable.ts";
import type { NodeStatus, StatusAnswer } from "../../shared/protocol/answers/status.ts";
import { secretText } from "../../shared/model/secret-problems.ts";
import { countOf } from "./text.ts";
import type { Obstacle, Problem } from "../../shared/protocol/problems.ts";
import { absenceText } from "../diagnosis/sentences.ts";

export const STEADY_MS = 2_000;
/** The fewest copies or voters that keep a majority without one of them. */
const REDUNDANT_MIN = 3;

export interface Verdict {
  readonly mayStop: boolean;
  /** What to wait for. Empty if only time has to pass. */
  readonly obstacles: readonly Obstacle[];
}

export class StopCheck {
  /** Since when all processes have answered. */
  #steady: { readonly epoch: number; readonly sinceMs: number } | undefined;

  /**
   * @param doubts For each of the answer's standbys, why it has not just confirmed its role.
   * @throws KvError if no wait can help
   */
  judge(answer: StatusAnswer, doubts: readonly (string | undefined)[], nowMs: number): Verdict {
    if (answer.role !== "leader") return this.blocked([{ fact: "there is no leader" }]);
    checkCopies(answer);
    const obstacles = [...facts(standbyObstacles(answer, doubts)), ...clusterObstacles(answer)];
    if (obstacles.length > 0) return this.blocked(obstacles);
    if (this.#steady?.epoch !== answer.epoch) this.#steady = { epoch: answer.epoch, sinceMs: nowMs };
    const steadyMs = nowMs - this.#steady.sinceMs;
    const behind = answer.nodes.filter(({ catchingUp }) => catchingUp);
    return { mayStop: behind.length === 0 && steadyMs >= STEADY_MS, obstacles: facts(behind.map(catchUpText)) };
  }

  blocked(obstacles: readonly Obstacle[]): Verdict {
    this.#steady = undefined;
    return { mayStop: false, obstacles };
  }
}

function checkCopies({ rf }: StatusAnswer): void {
  if (rf >= REDUNDANT_MIN) return;
  const copies = rf === 1 ? "1 copy" : `${rf} copies`;
  throw new KvError("NO_QUORUM", `with ${copies}, no node may stop; use three nodes and \`setreplica 3\``);
}

function standbyObstacles({ standbyProblem }: StatusAnswer, doubts: readonly (string | undefined)[]): string[] {
  return doubts.includes(undefined) ? [] : [doubts[0] ?? standbyProblem ?? "there is no standby"];
}

export function facts(sentences: readonly string[]): Obstacle[] {
  return sentences.map((fact) => ({ fact }));
}

function clusterObstacles(answer: StatusAnswer): Obstacle[] {
  const { nodes, problems = [], secretProblems = [], operations } = answer;
  const open = operations.filter(({ endedAgoMs }) => endedAgoMs === undefined);
  const causes = [
    ...nodes.flatMap((node) => unreachedObstacle(node, problems) ?? facts(nodeObstacles(node))),
    ...facts([...secretProblems.map(secretText), ...open.map(({ command }) => `${command} has not ended`)]),
  ];
  // The checks of the redundancy would only repeat these.
  return causes.length > 0 ? causes : facts(redundancyObstacles(answer));
}

function redundancyObstacles({ voters, stateAt, slotsByLiveCopies }: StatusAnswer): string[] {
  const thin = slotsByLiveCopies.slice(0, REDUNDANT_MIN).reduce((sum, slots) => sum + slots, 0);
  if (thin > 0) return [`there are fewer than three copies of ${countOf(thin, "slot")}`];
  if (stateAt) return stateAt.answers ? [] : ["etcd is unavailable"];
  if (voters.length < REDUNDANT_MIN) return ["there are fewer than three voters"];
  return voters.filter(({ answers }) => !answers).map(({ id }) => `voter ${id} does not answer`);
}

/** For a node that probably runs. A leader of 0.11 has only a sentence about it. */
function unreachedObstacle(
  { id, unreachable, problem }: NodeStatus,
  problems: readonly Problem[],
): Obstacle | undefined {
  if (mayBeStopped(unreachable) || problem === undefined) return undefined;
  const seat = problems.flatMap(({ subject }) => subject).find((one) => one.id === id);
  if (!seat) return { fact: problem };
  return { fact: absenceText(seat), ...(seat.found.is === "silent" && { advice: adviceFor(seat.found.why) }) };
}

function nodeObstacles({ id, state, keys, diskFull, damage }: NodeStatus): string[] {
  if (damage !== undefined) return [`node ${id} is damaged`];
  if (keys === null) return [`node ${id} does not answer`];
  if (state !== "up") return [`node ${id} is ${state}`];
  return diskFull ? [`the disk of node ${id} is full`] : [];
}

function catchUpText({ id, missed, unchecked }: NodeStatus): string {
  return `node ${id} is catching up on ${countOf(missed + unchecked, "slot")}`;
}
