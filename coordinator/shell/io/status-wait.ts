// Polls the cluster for `status --wait`, through restarts and failovers, until ../stop-check.ts
// says that any one process may stop. Then it checks that new connections work, too.

import { setTimeout as sleep } from "node:timers/promises";
import type { Session } from "../../../shared/client/connection/session.ts";
import { isRetryable } from "../../../shared/client/requests/retries/retry-transient.ts";
import { KvError } from "../../../shared/errors.ts";
import { UNREACHABLE_REASONS } from "../../../shared/model/unreachable.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import type { NodeStatus, StatusAnswer } from "../../../shared/protocol/client-messages.ts";
import { STEADY_MS, StopCheck, type Verdict } from "../stop-check.ts";
import { escaped } from "../text.ts";
import type { CoordinatorConnection } from "./connection.ts";
import type { ShellOptions } from "./options.ts";

const POLL_MS = 250;
const SHOWN_MAX = 3;
/** What follows the reason in a sentence of model/unreachable.ts. */
const ADVICE = new RegExp(
  `(?<=\\((?:${UNREACHABLE_REASONS.join("|")})\\)): .*?(?=; (?:cannot reach|the coordinator at) |$)`,
  "g",
);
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

const NO_ANSWER: Poll = { mayStop: false, obstacles: ["no leader answers"] };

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
      const brief = obstacles.map((obstacle) => obstacle.replace(ADVICE, ""));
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
    if (error instanceof KvError && error.code === "NO_CLUSTER") return check.blocked(["there is no node yet"]);
    if (isRetryable(error)) return check.blocked([error.message]);
    throw error;
  }
  const answeredAtMs = monotonicMs();
  const doubts = await Promise.all(answer.standbys.map((address) => doubtOfStandby(address, answer, connect)));
  const verdict = check.judge(answer, doubts, answeredAtMs);
  if (!verdict.mayStop) return verdict;
  const standbys = answer.standbys.filter((_address, at) => doubts[at] === undefined);
  const found = await Promise.all([
    ...answer.nodes.map((node) => refusalOf(node, connect)),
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

async function askToReach(session: Session): Promise<readonly string[]> {
  return (await session.call({ op: "reach" }, undefined, { timeoutMs: REACH_TIMEOUT_MS })).obstacles;
}

async function obstaclesOf(who: string, ask: () => Promise<readonly string[]>): Promise<string[]> {
  try {
    return (await ask()).map((obstacle) => `${who} ${obstacle}`);
  } catch (error) {
    if (!(error instanceof KvError)) throw error;
    return [`${who} does not answer`];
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
    return standbyProblem?.includes(` ${address} `) === true ? standbyProblem : `standby ${address}: ${error.message}`;
  }
}

function summary(obstacles: readonly string[], shownMax: number): string {
  const shown = obstacles.slice(0, shownMax).join(", and ");
  return obstacles.length > shownMax ? `${shown} (and ${obstacles.length - shownMax} more)` : shown;
}

/** Several members often meet the same fault. Its advice stays at the first of them. */
function withAdviceOnce(obstacles: readonly string[]): string[] {
  const given = new Set<string>();
  const once = (advice: string): string => {
    if (given.has(advice)) return "";
    given.add(advice);
    return advice;
  };
  return obstacles.map((obstacle) => obstacle.replace(ADVICE, once));
}

function timedOut(seconds: number, obstacles: readonly string[]): KvError {
  const text = `after ${seconds} s, ${summary(withAdviceOnce(obstacles), SHOWN_MAX)}; stop nothing, and see \`status\``;
  return new KvError("TIMEOUT", text, { obstacles });
}
