// What an operator may demand of a cluster whose surroundings are faulty. Each failure begins with
// the name of its oracle.
//
// Any process may be slow, and so any coordinator may lead. The oracles therefore demand only what
// must hold eventually, or never.
import assert from "node:assert/strict";
import type { StatusAnswer } from "../../../shared/protocol/client-messages.ts";
import type { Reason } from "./causes.ts";
import { eventually, inTime, WAIT_MS } from "./patience.ts";
import { type Cause, COORDINATORS, type Member, MEMBERS, membersOf, type Node } from "./program.ts";
import { isNode, type Site } from "./site.ts";

/** Enough for `status --wait` to return, if it sees no obstacle. */
const SHORT_WAIT_SECONDS = 3;
const DESTRUCTIVE_ADVICE =
  /.{0,100}(?:empty --data-dir|--force|--restored|--accept-old-data|\brm -|(?:holdfast|runtime) up\b).{0,100}/;
/** The cluster cannot know whether a dead node has kept its disk. */
const IF_LOST = /Only if that data is lost for good, [^:]*:(?:,? removenode \w+ --force)+/g;

/** Beside `cannot reach … (reason)`: how a process reports its own connection or certificate. */
const OWN_WORDS: Partial<Record<Reason, RegExp>> = {
  certificate: /certificate/,
  token: /token does not belong/,
};

/** Naming: each member is present, or `status` or its log has the reason of a cause. */
export async function checkNaming(
  site: Site,
  causes: readonly Cause[],
  reasons: readonly Reason[],
  logSinceCauses: (member: Member) => string,
): Promise<void> {
  const namesReason = (text: string): boolean =>
    reasons.some((reason) => text.includes(`(${reason})`) || OWN_WORDS[reason]?.test(text) === true);
  const has = (member: Member, kind: Cause["kind"]): boolean =>
    causes.some((cause) => cause.kind === kind && membersOf(cause).includes(member));
  // The leader may not know where these are. Then only their own log can explain their absence.
  const isUnknown = (member: Member): boolean => !isNode(member) || has(member, "moved node");
  const isMute = (member: Member): boolean => isUnknown(member) && has(member, "full log pipe") && reasons.length > 0;
  const expected = [...new Set(reasons)].join(" or ") || "there should be none";
  await eventually(async () => {
    const status = await site.status();
    if (typeof status === "string")
      return assert(namesReason(status), `naming: status finds no leader, and names no reason (${expected})`);
    for (const member of MEMBERS.filter((each) => !isPresent(site, status, each) && !isMute(each))) {
      const sentence = new RegExp(`cannot reach [^()"]*${site.addressOf(member)}[^()"]*\\([^()]*\\)`, "g");
      const isShown = namesReason(JSON.stringify(status).match(sentence)?.join() ?? "");
      const isNamed = isShown || (isUnknown(member) && namesReason(logSinceCauses(member)));
      assert(isNamed, `naming: ${member} is away, and its reason is not named (${expected})`);
    }
  });
}

/** Naming: no cause loses data, so no advice may. */
export function checkAdvice(output: string, causes: readonly Cause[]): void {
  const mayBeLost = causes.some(({ kind }) => kind === "dead node");
  const unwrapped = output.replaceAll(/\s+/g, " ");
  const [advice] = DESTRUCTIVE_ADVICE.exec(mayBeLost ? unwrapped.replaceAll(IF_LOST, "") : unwrapped) ?? [];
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
