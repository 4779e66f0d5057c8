// What an operator may demand of a cluster whose surroundings are faulty. Each failure begins with
// the name of its oracle.
//
// Any process may be slow, and so any coordinator may lead. The oracles therefore demand only what
// must hold eventually, or never.
import assert from "node:assert/strict";
import type { StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import type { Reason } from "./causes.ts";
import { eventually, inTime, WAIT_MS } from "./patience.ts";
import { type Cause, COORDINATORS, type Member, MEMBERS, membersOf, type Node } from "./program.ts";
import { isNode, type Site } from "./site.ts";

/** Enough for `status --wait` to return, if it sees no obstacle. */
const SHORT_WAIT_SECONDS = 3;
const DESTRUCTIVE_ADVICE =
  /.{0,100}(?:empty --data-dir|--force|--restored|--accept-old-data|\brm -|(?:holdfast|runtime) up\b).{0,100}/;

/** Beside `cannot reach … (reason)`: how a process reports its own connection or certificate. */
const OWN_WORDS: Partial<Record<Reason, RegExp>> = {
  certificate: /certificate/,
  token: /token does not belong/,
  "another node": /it is a storage node/,
};

const OF_NAMES: readonly Cause["kind"][] = ["wrong name", "swapped names"];
const OF_SECRETS: readonly Cause["kind"][] = ["another CA", "expired certificate", "wrong token"];

/**
 * Naming: `status` has the reason for each member that is away, and for a standby that only its
 * open connection keeps present. A member's log may have it instead if the leader cannot know it.
 */
export async function checkNaming(
  site: Site,
  causes: readonly Cause[],
  reasons: readonly Reason[],
  logSinceCauses: (member: Member) => string,
): Promise<void> {
  const namesReason = (text: string): boolean =>
    reasons.some((reason) => text.includes(`(${reason})`) || OWN_WORDS[reason]?.test(text) === true);
  const isMute = (member: Member): boolean => has(causes, member, ["full log pipe"]) && reasons.length > 0;
  const expected = [...new Set(reasons)].join(" or ") || "there should be none";
  await eventually(async () => {
    const status = await site.status();
    if (typeof status === "string")
      return assert(namesReason(status), `naming: status finds no leader, and names no reason (${expected})`);
    for (const member of MEMBERS) {
      const isShown = namesReason(sentencesAbout(status, site.addressOf(member)));
      if (isPresent(site, status, member)) {
        const isHidden = !isShown && refusesNewConnections(site, causes, member);
        assert(!isHidden, `naming: the standby ${member} is listed without a warning (${expected})`);
        continue;
      }
      if (isSoughtAtOldName(site, causes, status, member)) continue;
      // C10: a leader without a majority turns its standby away. The reasons are those of the voters.
      const mayUseLog = isUnknown(site, causes, member) || (!isNode(member) && !hasMajority(status));
      const isExcused = mayUseLog && (isMute(member) || namesReason(logSinceCauses(member)));
      assert(isShown || isExcused, `naming: ${member} is away, and its reason is not named (${expected})`);
    }
  });
}

function hasMajority({ voters }: StatusAnswer): boolean {
  return 2 * voters.filter(({ answers }) => answers).length > voters.length;
}

function has(causes: readonly Cause[], member: Member, kinds: readonly Cause["kind"][]): boolean {
  return causes.some((cause) => kinds.includes(cause.kind) && membersOf(cause).includes(member));
}

/** Whether a moved node has died before the leader learned its new name, and `status` says that the old one is gone. */
function isSoughtAtOldName(site: Site, causes: readonly Cause[], status: StatusAnswer, member: Member): boolean {
  const address = status.nodes.find(({ id }) => id === member)?.address;
  if (address === undefined || address === site.addressOf(member)) return false;
  return has(causes, member, ["dead node"]) && sentencesAbout(status, address).includes("(no such name)");
}

function sentencesAbout(status: StatusAnswer, address: string): string {
  const subject = `(?:cannot reach [^()"]*${address}|${address} cannot reach)`;
  const sentences = JSON.stringify(status).match(new RegExp(`${subject}[^()"]*\\([^()]*\\)`, "g"));
  return sentences?.join() ?? "";
}

/** Whether the leader may not know where a member is, or cannot tell it from a stopped one. */
function isUnknown({ leader }: Site, causes: readonly Cause[], member: Member): boolean {
  if (isNode(member)) return has(causes, member, ["moved node"]);
  const ofLeader = causes.filter((cause) => membersOf(cause).includes(leader));
  const hasLeaderRestarted = ofLeader.some((cause) => "restarts" in cause && cause.restarts);
  // With only a wrong name, it still reaches the leader.
  const isNameless = has(causes, member, OF_NAMES) && causes.length > 1;
  return (
    hasLeaderRestarted || isNameless || isCutOffFromMajority(causes, member) || has(ofLeader, member, ["cut path"])
  );
}

/** Whether a cut leaves a coordinator with one voter at most, so that it cannot find a new leader. */
function isCutOffFromMajority(causes: readonly Cause[], coordinator: Member): boolean {
  const hidesNodes = (cause: Cause): boolean =>
    cause.kind === "cut path" ? membersOf(cause).includes(coordinator) : cause.kind !== "full log pipe";
  const hidden = new Set(causes.filter(hidesNodes).flatMap(membersOf).filter(isNode));
  return has(causes, coordinator, ["cut path"]) && hidden.size > 1;
}

/** Whether the member is a standby, and the leader gets a definite error at its address. */
function refusesNewConnections({ leader }: Site, causes: readonly Cause[], member: Member): boolean {
  if (isNode(member) || member === leader) return false;
  if (!has(causes, member, OF_NAMES)) return has(causes, member, OF_SECRETS);
  // The name may lead to a host that is silent.
  return !causes.some(({ kind }) => kind === "dead node" || kind === "cut path");
}

/** Naming: no cause loses data, so no advice may. */
export function checkAdvice(output: string): void {
  const unwrapped = output.replaceAll(/\s+/g, " ");
  const [advice] = DESTRUCTIVE_ADVICE.exec(unwrapped) ?? [];
  assert(advice === undefined, `naming: this advice would destroy or abandon data: ${advice}`);
}

/** Honesty: a leader finds out that a node is dead, even between its stalls, and never revives it. */
export async function checkHonesty(site: Site, dead: Node, since: Since): Promise<void> {
  await eventually(async () => {
    const status = await site.status();
    const state = typeof status === "string" ? "down" : stateOf(status, dead);
    assert(state === "down" || revival(dead, since), `honesty: the dead node ${dead} stays ${state}`);
  });
  const revived = revival(dead, since);
  assert(revived === undefined, `honesty: the dead node ${dead} ${revived}`);
}

/** What has happened after some moment. */
export interface Since {
  readonly answers: () => readonly StatusAnswer[];
  readonly log: (member: Member) => string;
}

function revival(dead: Node, since: Since): string | undefined {
  // An answer that was on its way at the death may still end an earlier outage.
  const downThenUp = new RegExp(`node ${dead} \\S+ is down[^]*node ${dead} \\S+ is up again`);
  if (COORDINATORS.some((each) => downThenUp.test(since.log(each)))) return "was logged as up again";
  const answers = since.answers();
  for (const [index, later] of answers.entries()) {
    const earlier = answers[index - 1];
    if (earlier?.epoch !== later.epoch) continue;
    const [before, after] = [stateOf(earlier, dead), stateOf(later, dead)];
    if (before !== after && (before === "down" || after === "up")) return `was ${before}, and then ${after}`;
  }
  return undefined;
}

/** The wait: if it returns, these members can stop and start again, and writes continue. */
export async function checkWait(site: Site, chosen: () => readonly Member[]): Promise<boolean> {
  if (typeof (await site.status(`--wait ${SHORT_WAIT_SECONDS}`)) === "string") return false;
  await checkRestart(site, chosen());
  return true;
}

export async function checkRestart(site: Site, members: readonly Member[]): Promise<void> {
  const allowed = `the wait: it allowed the stop of ${members.join(" and ")}`;
  for (const member of members) await inTime(`${allowed}, but ${member} does not stop`, site.stop(member));
  await checkWrite(site, `${allowed}, and then no write succeeds`);
  for (const member of members) void site.start(member);
  await eventually(async () => {
    if (members.some((member) => site.exitOf(member) !== undefined)) return;
    const status = await site.status();
    const isBack = typeof status !== "string" && members.every((member) => isPresent(site, status, member));
    assert(isBack, `${allowed}, which cannot join again`);
  });
  for (const member of members) assert(site.exitOf(member) === undefined, `${allowed}, but ${member} cannot start`);
}

/** Healing: without a restart or a command, all members are back, and no problem is shown. */
export async function checkHealing(site: Site, oracle = "healing"): Promise<void> {
  await eventually(async () => {
    const status = await site.status(`--wait ${Math.ceil(WAIT_MS / 1_000)}`);
    assert(typeof status !== "string", `${oracle}: status --wait fails: ${status as string}`);
    for (const member of MEMBERS) assert(isPresent(site, status, member), `${oracle}: ${member} stays away`);
    const [problem] = /"(?:\w*problems?|unreachable)":[["].*/i.exec(JSON.stringify(status)) ?? [];
    assert(problem === undefined, `${oracle}: status still shows ${problem}`);
  });
}

export async function checkWrite(site: Site, failure: string): Promise<void> {
  await eventually(async () => assert((await site.run("put apple 1")).code === 0, failure));
}

export function checkSecrecy(site: Site, output: string): void {
  const line = output.split("\n").find((each) => site.secrets.hidden.some((secret) => each.includes(secret)));
  assert(line === undefined, `secrecy: a token or a key appears in: ${line}`);
}

function isPresent(site: Site, status: StatusAnswer, member: Member): boolean {
  if (!isNode(member)) return [status.leader?.address, ...status.standbys].includes(site.addressOf(member));
  return status.nodes.some(({ id, state, keys }) => id === member && state === "up" && keys !== null);
}

function stateOf(status: StatusAnswer, node: Node): string | undefined {
  return status.nodes.find(({ id }) => id === node)?.state;
}
