// Polls the cluster for `status --wait`, through restarts and failovers, until ../stop-check.ts
// says that any one process may stop. Then it checks that new connections work, too.

import { setTimeout as sleep } from "node:timers/promises";
import type { Session } from "../../../shared/client/connection/session.ts";
import { isRetryable } from "../../../shared/client/requests/retries/retry-transient.ts";
import { KvError } from "../../../shared/errors.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import type { NodeStatus, StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import { facts, STEADY_MS, StopCheck, type Verdict } from "../stop-check.ts";
import { escaped } from "../text.ts";
import type { CoordinatorConnection } from "./connection.ts";
import type { ShellOptions } from "./options.ts";
import { type Obstacle, obstacleText } from "../../../shared/protocol/problems.ts";

const POLL_MS = 250;
const SHOWN_MAX = 3;
/** A poll gets this long even at the limit, so that it can name a process that hangs. */
const POLL_MS_MIN = 3 * STEADY_MS;
/** Longer than a coordinator tries to reach its peers. */
const REACH_TIMEOUT_MS = 5_000;

interface WaitOptions extends Pick<ShellOptions, "connect"> {
  readonly connection: CoordinatorConnection;
  /** Aborts when the command has ended, or was interrupted. */
  readonly signal: AbortSignal;
  readonly progress: (text: string) => void;
}

type Poll = Verdict & { readonly answer?: StatusAnswer };

const NO_ANSWER: Poll = { mayStop: false, obstacles: [{ fact: "no leader answers" }] };

/** @throws KvError TIMEOUT if there is still an obstacle after this time */
export async function waitUntilStoppable(seconds: number, options: WaitOptions): Promise<StatusAnswer> {
  const deadlineAtMs = monotonicMs() + seconds * 1_000;
  const check = new StopCheck();
  for (;;) {
    const polled = await within(Math.max(deadlineAtMs - monotonicMs(), POLL_MS_MIN), poll(check, options));
    const { mayStop, obstacles, answer } = polled;
    if (mayStop && answer) return answer;
    if (obstacles.length > 0) {
      if (polled === NO_ANSWER || monotonicMs() >= deadlineAtMs) throw timedOut(seconds, obstacles);
      const brief = obstacles.map(({ fact }) => fact);
      options.progress(`Waiting: ${escaped(summary(brief, 1))}`);
    }
    await sleep(POLL_MS, undefined, { signal: options.signal });
  }
}

async function within(limitMs: number, polling: Promise<Poll>): Promise<Poll> {
  const over = new AbortController();
  try {
    return await Promise.race([polling, sleep(limitMs, NO_ANSWER, { signal: over.signal })]);
  } finally {
    over.abort();
  }
}

async function poll(check: StopCheck, options: WaitOptions): Promise<Poll> {
  const { connection, connect, signal } = options;
  let answer: StatusAnswer;
  try {
    answer = await connection.call<"status">({ op: "status" }, { signal });
  } catch (error) {
    if (error instanceof KvError && error.code === "NO_CLUSTER")
      return check.blocked([{ fact: "there is no node yet" }]);
    if (isRetryable(error)) return check.blocked([{ fact: error.message }]);
    throw error;
  }
  const answeredAtMs = monotonicMs();
  const doubts = await Promise.all(answer.standbys.map((address) => doubtOfStandby(address, answer, connect)));
  const verdict = check.judge(answer, doubts, answeredAtMs);
  if (!verdict.mayStop) return verdict;
  const standbys = answer.standbys.filter((_address, at) => doubts[at] === undefined);
  const found = await Promise.all([
    ...answer.nodes.map((node) => refusalOf(node, connect).then(facts)),
    obstaclesOf("the leader", async () => await askToReach(await connection.open())),
    ...standbys.map((address) =>
      obstaclesOf(`standby ${address}`, async () => {
        await using session = await connect(address);
        return await askToReach(session);
      }),
    ),
  ]);
  return found.flat().length > 0 ? check.blocked(found.flat()) : { ...verdict, answer };
}

async function askToReach(session: Session): Promise<readonly Obstacle[]> {
  const { obstacles, parts } = await session.call({ op: "reach" }, undefined, { timeoutMs: REACH_TIMEOUT_MS });
  return parts ?? facts(obstacles);
}

async function obstaclesOf(who: string, ask: () => Promise<readonly Obstacle[]>): Promise<Obstacle[]> {
  try {
    return (await ask()).map((obstacle) => ({ ...obstacle, fact: `${who} ${obstacle.fact}` }));
  } catch (error) {
    if (!(error instanceof KvError)) throw error;
    return [{ fact: `${who} does not answer` }];
  }
}

/**
 * A node that has missed a rotation keeps its open connections, but refuses a restarted process.
 */
async function refusalOf({ id, address }: NodeStatus, connect: WaitOptions["connect"]): Promise<string[]> {
  try {
    await (await connect(address)).close();
    return [];
  } catch (error) {
    if (!(error instanceof KvError)) throw error;
    return error.code === "UNAUTHORIZED" ? [`node ${id} refuses this token`] : [];
  }
}

/** @returns undefined if it confirms its role */
async function doubtOfStandby(
  address: string,
  { leader, standbyProblem }: StatusAnswer,
  connect: WaitOptions["connect"],
): Promise<string | undefined> {
  try {
    await using session = await connect(address);
    const follows = session.hello.role === "standby" && session.hello.leader === leader?.address;
    return follows ? undefined : `standby ${address} does not follow this leader`;
  } catch (error) {
    if (!(error instanceof KvError)) throw error;
    if (error.code === "UNAUTHORIZED") return `standby ${address} refuses this token`;
    // The shell's own error would advise a change of its flags.
    return standbyProblem ?? `standby ${address}: ${error.message}`;
  }
}

function summary(obstacles: readonly string[], shownMax: number): string {
  const shown = obstacles.slice(0, shownMax).join(", and ");
  return obstacles.length > shownMax ? `${shown} (and ${obstacles.length - shownMax} more)` : shown;
}

/** Several members often meet the same fault. Its advice stays at the first of them. */
function withAdviceOnce(obstacles: readonly Obstacle[]): string[] {
  const isFirst = ({ advice }: Obstacle, at: number): boolean =>
    obstacles.findIndex((one) => one.advice === advice) === at;
  return obstacles.map((obstacle, at) => (isFirst(obstacle, at) ? obstacleText(obstacle) : obstacle.fact));
}

function timedOut(seconds: number, obstacles: readonly Obstacle[]): KvError {
  const text = `after ${seconds} s, ${summary(withAdviceOnce(obstacles), SHOWN_MAX)}; stop nothing, and see \`status\``;
  return new KvError("TIMEOUT", text, { obstacles: obstacles.map(obstacleText) });
}
