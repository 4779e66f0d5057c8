// Keeps `del --prefix x --host staging` from deleting in the default cluster.
//
// `--host` alone yields to that cluster (misplaced-options.ts). That is harmless if it names this
// machine or a member. Otherwise the user has meant another cluster, so writes are refused. In
// doubt they run, because released scripts rely on it. The host is only resolved, never dialled.

import type { LookupAddress } from "node:dns";
import { BlockList, isIP, isIPv6 } from "node:net";
import os from "node:os";
import type { Session } from "../../shared/client/connection/session.ts";
import { KvError } from "../../shared/errors.ts";
import { DEADLINE_MS_MAX } from "../../shared/limits.ts";
import { isFullAddress, parseAddress } from "../../shared/model/address.ts";
import { isEmbeddedAddress } from "../../shared/model/embedded-address.ts";
import { lookupHost } from "../../shared/net/lookup.ts";
import { isLoopback } from "../../shared/net/security.ts";
import { UsageError } from "../shell/failure.ts";
import type { IgnoredHost } from "./misplaced-options.ts";

/**
 * @param session With the default cluster.
 * @throws UsageError
 */
export async function refuseForeignHost(ignored: IgnoredHost, session: Session): Promise<void> {
  if (!(await isForeign(ignored, session))) return;
  const { host, address, cluster } = ignored;
  const what = `--host ${host} is neither this machine nor a member of ${cluster}`;
  throw new UsageError(`${what}, so nothing was changed; use --connect ${address}, or leave --host out`);
}

/** False in doubt. */
async function isForeign({ host, seeds }: IgnoredHost, session: Session): Promise<boolean> {
  const isHost = (name: string): boolean => name.toLowerCase() === host.toLowerCase();
  if (isLoopback(host) || isHost(os.hostname())) return false;
  const ips = await ipsOf(host);
  if (ips === undefined || ips.some(isLoopback) || mayOverlap(ips, ownIps())) return false;
  const members = await membersOf(session);
  if (members === undefined) return false;
  const names = [...seeds, ...members]
    .filter((address) => isFullAddress(address) && !isEmbeddedAddress(address))
    .map((address) => parseAddress(address).host);
  if (names.some(isHost)) return false;
  return !(await Promise.all(names.map(ipsOf))).some((others) => mayOverlap(ips, others));
}

/** Their addresses. Undefined without a leader. An application may not ask for the status. */
async function membersOf(session: Session): Promise<readonly string[] | undefined> {
  const limits = { timeoutMs: DEADLINE_MS_MAX }; // a busy leader is no reason to let the write pass
  const { role, leader, others = [] } = session.hello;
  if (role !== "leader" || leader === undefined) return undefined;
  try {
    const { members } = await session.call({ op: "holders" }, undefined, limits);
    return [session.address, leader, ...others, ...members.map(({ address }) => address)];
  } catch (error) {
    if (error instanceof KvError) return undefined;
    throw error;
  }
}

/** None if there is no such name. Undefined if the resolver cannot tell. */
async function ipsOf(host: string): Promise<readonly string[] | undefined> {
  if (isIP(host) !== 0) return [host];
  return await new Promise((resolve) => {
    lookupHost(host, { all: true }, (error, found) => {
      if (error) resolve(error.code === "ENOTFOUND" ? [] : undefined);
      else resolve((found as LookupAddress[]).map(({ address }) => address));
    });
  });
}

/** Undefined if a sandbox hides them, as systemd's RestrictAddressFamilies does. */
function ownIps(): readonly string[] | undefined {
  try {
    return Object.values(os.networkInterfaces()).flatMap((list = []) => list.map(({ address }) => address));
  } catch {
    return undefined;
  }
}

/** @param others Of a machine that exists. So if none is known, it may have any. */
function mayOverlap(ips: readonly string[], others: readonly string[] = []): boolean {
  const list = new BlockList(); // an IPv6 address has many spellings
  for (const ip of others) list.addAddress(ip, familyOf(ip));
  return ips.some((ip) => others.length === 0 || list.check(ip, familyOf(ip)));
}

function familyOf(ip: string): "ipv4" | "ipv6" {
  return isIPv6(ip) ? "ipv6" : "ipv4";
}
