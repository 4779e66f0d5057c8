// Queries the DNS server directly, without blocking a thread as the system resolver does. A lost
// packet is retried quickly.
//
// It applies the search domains of /etc/resolv.conf, because names inside Docker and Kubernetes are
// short: `db1` means `db1.default.svc.cluster.local`.

import dns, { type LookupAddress } from "node:dns";
import { readFile } from "node:fs/promises";
import { clearTimeout, setTimeout } from "../process/timers.ts";

const TRY_MS = 150;
const TRIES = 3;
const ANSWER_MS_MAX = 400;

/** @throws Error if there is no such name, or no answer in time */
export async function askNameServer(name: string): Promise<LookupAddress[]> {
  const resolver = new dns.promises.Resolver({ timeout: TRY_MS, tries: TRIES });
  const timer = setTimeout(() => resolver.cancel(), ANSWER_MS_MAX);
  try {
    for (const full of fullNames(name, await readFile("/etc/resolv.conf", "utf8").catch(() => ""))) {
      const found = await addressesOf(full, resolver);
      if (found.length > 0) return found;
    }
    throw new Error(`the DNS server does not know ${name}`);
  } finally {
    clearTimeout(timer);
  }
}

async function addressesOf(name: string, resolver: dns.promises.Resolver): Promise<LookupAddress[]> {
  const v4 = await resolver.resolve4(name).catch(noneIfUnknown);
  if (v4.length > 0) return v4.map((address) => ({ address, family: 4 }));
  const v6 = await resolver.resolve6(name).catch(noneIfUnknown);
  return v6.map((address) => ({ address, family: 6 }));
}

function noneIfUnknown(error: NodeJS.ErrnoException): string[] {
  if (error.code === "ENOTFOUND" || error.code === "ENODATA") return [];
  throw error;
}

/** The names that a short one can mean, in the order in which the system tries them. */
export function fullNames(name: string, resolvConf: string): string[] {
  const domains = /^search\s+(.+)$/m.exec(resolvConf)?.[1]?.trim().split(/\s+/) ?? [];
  const longer = domains.map((domain) => `${name}.${domain}`);
  const dotsMin = Number(/\bndots:(\d+)/.exec(resolvConf)?.[1] ?? 1);
  return name.split(".").length > dotsMin ? [name, ...longer] : [...longer, name];
}
