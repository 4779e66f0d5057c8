// `./runtime recover --unsafe`: forces a new voter set after the permanent loss of a quorum.
//
// Without a majority of the voters, no leader can be elected. This command inspects the surviving
// nodes, shows what may be lost, and asks for confirmation twice. Then it makes the survivors the
// only voters, so that the next coordinator can win an election.

import { randomUUID } from "node:crypto";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { LeaderFinder } from "../../shared/client/connection/leader-finder.ts";
import { errorAnswer, KvError } from "../../shared/errors.ts";
import { monotonicMs } from "../../shared/process/clock.ts";
import type { OwnerId } from "../../shared/model/record.ts";
import {
  type Exchange,
  findLiveLeader,
  isSamePlan,
  planRecovery,
  type Recovery,
  type Request,
  rewriteVoters,
} from "../core/election/recovery.ts";
import type { Answer } from "../core/replicas/link.ts";
import { UsageError } from "../shell/failure.ts";
import { FAILOVER_MS } from "../shell/io/connection.ts";
import { shownOn } from "../shell/io/output.ts";
import { countOf } from "../shell/text.ts";
import type { Flags } from "./flags.ts";
import { isNode, type RespondingNode } from "../diagnosis/survey.ts";
import { SEE_STATUS } from "../diagnosis/sentences.ts";
import { knownClusters, openAt, survey } from "./survey.ts";

const POLL_MS = 100;

/** @returns 0: done, 1: not needed or not confirmed, 2: usage, 3: not possible */
export async function recover(flags: Flags, words: readonly string[]): Promise<number> {
  const yes = words.filter((word) => word === "--yes").length;
  if (!words.includes("--unsafe") || words.some((word) => word !== "--unsafe" && word !== "--yes"))
    throw new UsageError("usage: ./runtime recover --unsafe [--yes --yes]; see ./runtime recover --help");
  const { cluster, addresses, answers } = await findNodes(flags);
  const plan = planRecovery(cluster, answers);
  if (plan === undefined) return refused(`no node at ${addresses.join(", ")} knows this cluster; ${SEE_STATUS}`, 3);
  if (plan.state.voters.length === 0) return refused("etcd stores the state of this cluster: recover etcd instead", 1);
  if (plan.electable)
    return refused(`a majority of the voters answers, so there is nothing to recover; ${SEE_STATUS}`, 1);
  if (plan.voters.length === 0) return refused("no node that answers can vote: start the remaining nodes first", 3);
  const leaderAlive = await exchange(flags, findLiveLeader(plan));
  if (leaderAlive !== undefined) return refused(`${leaderAlive}: stop all coordinators, and try again`, 1);
  const dialogue = flags.json ? process.stderr : process.stdout;
  if (!flags.json || yes < 2) print(dialogue, risks(plan));
  if (!(await confirmed(plan, yes, dialogue))) {
    print(dialogue, ["Nothing was changed."]);
    return 1;
  }
  const again = planRecovery(cluster, await inspectAll(flags, addresses));
  if (again === undefined || !isSamePlan(plan, again))
    return refused("other nodes answer now than before; nothing was changed: run the command again", 3);
  const failure = await exchange(flags, rewriteVoters(again, randomUUID() as OwnerId));
  if (failure !== undefined) throw new KvError("NO_QUORUM", `${failure}; run the same command again`);
  await waitForLeader(flags, again, answers);
  if (flags.json) process.stdout.write(`${JSON.stringify(resultOf(again))}\n`);
  else print(process.stdout, doneLines(again));
  return 0;
}

/** Until a running coordinator has won its election, `status` would advise this command again. */
async function waitForLeader(
  flags: Flags,
  { state, epoch }: Recovery,
  answers: readonly RespondingNode[],
): Promise<void> {
  const coordinators = answers.filter((one) => !isNode(one) && one.cluster === state.cluster);
  const addresses = coordinators.map(({ address }) => address);
  for (const until = monotonicMs() + FAILOVER_MS; addresses.length > 0 && monotonicMs() < until; await sleep(POLL_MS)) {
    const { session } = await LeaderFinder.searchOnce(addresses, (address) => openAt(flags, address));
    await session?.close();
    if (session && session.epoch > epoch) return;
  }
}

function refused(why: string, status: 1 | 3): number {
  print(process.stderr, [`runtime: ${why}`]);
  return status;
}

interface Found {
  readonly cluster: string;
  readonly addresses: readonly string[];
  readonly answers: readonly RespondingNode[];
}

/** The cluster of `--cluster-file`, or else of `--join`, or else the one that runs in this directory. */
async function findNodes(flags: Flags): Promise<Found> {
  const { clusterFile, clusterFileGiven, join } = flags;
  const known = knownClusters(flags);
  if (known.length === 0 && (clusterFileGiven || join.length === 0))
    throw new KvError("BAD_REQUEST", `${clusterFile} does not exist; name a remaining node with --join host:port`);
  const addresses = [...new Set([...join, ...known.flatMap((one) => one.addresses)])];
  const answers = await inspectAll(flags, addresses);
  const clustersOf = (found: readonly RespondingNode[]): Set<string> =>
    new Set(found.flatMap(({ cluster }) => cluster ?? []));
  const named = clustersOf(clusterFileGiven ? [] : answers.filter(({ address }) => join.includes(address)));
  const running = known.map(({ cluster }) => cluster).filter((cluster) => clustersOf(answers).has(cluster));
  const [cluster = "", other] = named.size > 0 ? named : new Set(running);
  if (other !== undefined)
    throw new KvError("BAD_REQUEST", "two clusters answer; name a node of one with --join host:port");
  return { cluster, addresses, answers };
}

/** @throws KvError if a node refuses our token: it is alive, and may have the newest state */
async function inspectAll(flags: Flags, addresses: readonly string[]): Promise<readonly RespondingNode[]> {
  const { answers, refusal } = await survey(flags, addresses);
  if (refusal) throw refusal;
  return answers;
}

async function exchange<Result>(flags: Flags, requests: Exchange<Result>): Promise<Result> {
  let next = requests.next();
  while (!next.done) next = requests.next(await ask(flags, next.value));
  return next.value;
}

async function ask(flags: Flags, { address, message }: Request): Promise<Answer> {
  try {
    await using session = await openAt(flags, address);
    // The type of `call` only knows the requests of clients, not those for voters.
    return await session.call(message as { readonly op: "ping" });
  } catch (error) {
    if (!(error instanceof KvError)) throw error;
    return errorAnswer(error) as Answer;
  }
}

function print(stream: NodeJS.WriteStream, lines: readonly string[]): void {
  stream.write(shownOn(stream, `${lines.join("\n")}\n`));
}

const seatText = ({ id, address }: { readonly id: string; readonly address: string }): string => `  ${id} (${address})`;

function risks({ state, ballot, missing, missingMembers, slots, voters }: Recovery): string[] {
  const isSafe = slots.unreadable + slots.mayMissWrites + slots.underReplicated === 0;
  return [
    `Cluster ${state.cluster}.`,
    `The newest state that was found: ${ballot.join(".")}.`,
    `Voters that do not answer (${missing.length} of ${state.voters.length}):`,
    ...missing.map(seatText),
    "The new voters:",
    ...voters.map(seatText),
    "This may lose:",
    "  - changes of the cluster that only the missing voters know",
    ...(slots.unreadable > 0 ? [`  - all data in ${countOf(slots.unreadable, "slot")}: no replica answers`] : []),
    ...(slots.mayMissWrites > 0
      ? [`  - some writes in ${countOf(slots.mayMissWrites, "slot")}: too few replicas answer`]
      : []),
    ...(slots.underReplicated > 0
      ? [`  - writes at level one in ${countOf(slots.underReplicated, "slot")}: a replica does not answer`]
      : []),
    ...(isSafe ? ["  No data is lost: all replicas answer."] : []),
    ...(missingMembers.length > 0
      ? [
          `Storage nodes that do not answer: ${missingMembers.map(({ id }) => id).join(", ")}.`,
          "If they return, they keep a copy of their files, but lost writes may stay lost.",
        ]
      : []),
    "Only continue if the missing voters are gone for good. If they still run behind",
    "a broken network, there will be two clusters. Both accept writes, and the writes",
    "of one side will be lost.",
  ];
}

/** Asks the user twice. @param yes How many of the questions were answered with --yes. */
async function confirmed({ state }: Recovery, yes: number, dialogue: NodeJS.WriteStream): Promise<boolean> {
  const questions = [
    { text: 'Are the missing voters gone for good? Type "gone": ', answer: "gone" },
    { text: `To confirm, type the id of the cluster (${state.cluster}): `, answer: state.cluster as string },
  ].slice(yes);
  if (questions.length === 0) return true;
  const input = createInterface({ input: process.stdin });
  const lines = input[Symbol.asyncIterator]();
  try {
    for (const { text, answer } of questions) {
      dialogue.write(text);
      const line = await lines.next();
      if (process.stdin.isTTY !== true) dialogue.write("\n");
      if (line.done === true || line.value.trim() !== answer) return false;
    }
    return true;
  } finally {
    input.close();
  }
}

function doneLines({ epoch, voters }: Recovery): string[] {
  return [`Done: ${countOf(voters.length, "voter")}, epoch ${epoch}. Now ${SEE_STATUS}.`];
}

function resultOf({ epoch, state, voters, missing, missingMembers, slots }: Recovery): object {
  const ids = (seats: readonly { readonly id: string }[]): string[] => seats.map(({ id }) => id);
  const lost = { missingVoters: ids(missing), missingNodes: ids(missingMembers), slots };
  return { status: "ok", cluster: state.cluster, epoch, voters: ids(voters), ...lost };
}
