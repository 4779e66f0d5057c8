// Begins and ends each kind of cause, and says by which reasons the cluster may name it.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { DAY_MS } from "../../support/dated-certificates.ts";
import { eventually, inTime } from "./patience.ts";
import { type Cause, type Member, membersOf } from "./program.ts";
import type { SecretFiles } from "./secrets.ts";
import { ELECTION_TIMEOUT_MS, isNode, type Server, type Site } from "./site.ts";

/** Longer than two polls of the secret files, and than the silence that makes a member suspect. */
export const TAKES_EFFECT_MS = ELECTION_TIMEOUT_MS + 1_500;
const STALL_MS = 700;
const BETWEEN_STALLS_MS = 2_000;

export type Reason = "no such name" | "refused" | "no answer" | "certificate" | "token" | "another node";

export interface Lasting {
  /** Empty if it is no reason for any member to be away. */
  readonly reasons: readonly Reason[];
  readonly end: () => void | Promise<void>;
}

/** @param over Aborts at the end of the program, also if the cause was never ended. */
export async function begin(site: Site, cause: Cause, over: AbortSignal): Promise<Lasting> {
  const lasting = await change(site, cause, over);
  if ("restarts" in cause && cause.restarts) await restart(site, membersOf(cause));
  return lasting;
}

async function change(site: Site, cause: Cause, over: AbortSignal): Promise<Lasting> {
  const { network, secrets } = site;
  switch (cause.kind) {
    case "wrong name": {
      const { member, pointsTo } = cause;
      return misdirect(site, [[member, pointsTo === "another cluster" ? await strangerLike(site, member) : pointsTo]]);
    }
    case "swapped names":
      return misdirect(site, [
        [cause.member, cause.other],
        [cause.other, cause.member],
      ]);
    case "another CA":
      return await replaceSecrets(site, cause, secrets.ofAnotherCa(), ["certificate"]);
    case "expired certificate": {
      // A running process only loads a certificate that is still valid.
      const files = secrets.expiringIn(cause.restarts ? -DAY_MS : TAKES_EFFECT_MS);
      return await replaceSecrets(site, cause, files, ["certificate"]);
    }
    case "wrong token":
      return await replaceSecrets(site, cause, { token: secrets.newToken() }, ["token"]);
    case "unreadable secret": {
      // Permissions would not do, because the processes are root in their namespace.
      const damaged = cause.file === "token" ? "\n" : (secrets.right["key.pem"] ?? "").slice(0, 150);
      return await replaceSecrets(site, cause, { [cause.file]: damaged }, []);
    }
    case "stalling leader":
      return stall(site, cause.losesLead, over);
    case "moved node":
      await site.stop(cause.member, "SIGKILL");
      site.rename(cause.member);
      await site.start(cause.member);
      return { reasons: [], end: () => {} };
    case "cut path":
      await network.cut(cause.member, cause.other);
      return { reasons: ["no answer"], end: () => network.mend(cause.member, cause.other) };
    case "dead node":
      return await kill(site, cause.member, cause.by === "power cut");
    case "full log pipe":
      site.logOf(cause.member).stall();
      // Gives the member something to log.
      site.writeSecrets(cause.member, { "read-token": secrets.newToken() });
      return { reasons: [], end: () => site.logOf(cause.member).resume() };
  }
}

/** A coordinator that finds no leader does not say that it listens, so this does not wait. */
async function restart(site: Site, members: readonly Member[]): Promise<void> {
  await inTime("a member does not stop", Promise.all(members.map((member) => site.stop(member))));
  const lengths = members.map((member) => site.logOf(member).text.length);
  for (const member of members) void site.start(member);
  for (const [index, member] of members.entries()) await untilLogged(site, member, /"listening"/, lengths[index]);
}

function misdirect(site: Site, names: readonly (readonly [Member, Server | "nowhere"])[]): Lasting {
  for (const [member, target] of names) site.point(member, target);
  return {
    reasons: names.map(([, target]) => (target === "nowhere" ? "no such name" : "another node")),
    end: () => names.forEach(([member]) => site.point(member, member)),
  };
}

/** Starts the other cluster. @returns its process of the same kind as the member */
async function strangerLike(site: Site, member: Member): Promise<Server> {
  if (site.logOf("n9").text === "") {
    await site.start("n9");
    await startCoordinator(site, "c9");
    await untilLogged(site, "c9", /"role":"leader"/);
  }
  return isNode(member) ? "n9" : "c9";
}

/** As a service manager does: its first start fails unless the nodes answer in time. */
export async function startCoordinator(site: Site, coordinator: Server): Promise<void> {
  await eventually(async () => {
    await site.start(coordinator);
    assert(site.exitOf(coordinator) === undefined, `${coordinator} does not start`);
  });
}

/** Resolves when the member has noticed the new files, unless it is about to restart. */
async function replaceSecrets(
  site: Site,
  { member, restarts = false }: { readonly member: Member; readonly restarts?: boolean },
  files: SecretFiles,
  reasons: readonly Reason[],
): Promise<Lasting> {
  const from = site.logOf(member).text.length;
  site.writeSecrets(member, files);
  if (!restarts) await untilLogged(site, member, /reload|previous tokens/, from);
  return { reasons, end: () => site.writeSecrets(member, site.secrets.right) };
}

async function untilLogged(site: Site, server: Server, line: RegExp, from = 0): Promise<void> {
  await eventually(() => assert(line.test(site.logOf(server).text.slice(from)), `${server} does not log ${line}`));
}

async function kill(site: Site, node: Member, isSilent: boolean): Promise<Lasting> {
  if (isSilent) await site.network.unplug(node);
  await site.stop(node, "SIGKILL");
  return {
    reasons: [isSilent ? "no answer" : "refused"],
    end: async () => {
      await site.network.plug(node);
      await inTime(`${node} does not start`, site.start(node));
    },
  };
}

/** Suspends the leader again and again. Only the first stall can outlast the election timeout. */
function stall(site: Site, losesLead: boolean, over: AbortSignal): Lasting {
  let hasEnded = false;
  const repeat = async (): Promise<void> => {
    for (let ms = losesLead ? 2 * ELECTION_TIMEOUT_MS : STALL_MS; ; ms = STALL_MS) {
      await sleep(BETWEEN_STALLS_MS);
      if (hasEnded || over.aborted) return;
      await site.suspend(site.leader, ms);
    }
  };
  void repeat();
  return { reasons: [], end: () => void (hasEnded = true) };
}
