// Queries the DNS server directly, without blocking a thread as the system resolver does. A lost
// packet is retried quickly.
//
// It must find the machine that the system would. So the hosts file comes first, and it applies the
// search domains of /etc/resolv.conf, because names inside Docker and Kubernetes are short: `db1`
// means `db1.default.svc.cluster.local`.

import dns, { type LookupAddress } from "node:dns";
import { isIP } from "node:net";
import { readFileSync } from "../process/stat-calls.ts";
import { clearTimeout, setTimeout } from "../process/timers.ts";
import { IS_WINDOWS } from "../process/windows.ts";

const TRY_MS = 150;
const TRIES = 3;
const ANSWER_MS_MAX = 400;
const HOSTS_FILE = IS_WINDOWS ? `${process.env["SystemRoot"]}\\System32\\drivers\\etc\\hosts` : "/etc/hosts";
/** Windows has no such line in its file. */
const LOCALHOST = "127.0.0.1 localhost";

/** @throws Error if there is no such name, or no answer in time */
export async function askNameServer(name: string): Promise<LookupAddress[]> {
  const listed = listedAddresses(name, `${textOf(HOSTS_FILE)}\n${LOCALHOST}`);
  if (listed.length > 0) return listed;
  const resolver = new dns.promises.Resolver({ timeout: TRY_MS, tries: TRIES });
  const timer = setTimeout(() => resolver.cancel(), ANSWER_MS_MAX);
  try {
    for (const full of fullNames(name, textOf("/etc/resolv.conf"))) {
      const found = await addressesOf(full, resolver);
      if (found.length > 0) return found;
    }
    throw new Error(`the DNS server does not know ${name}`);
  } finally {
    clearTimeout(timer);
  }
}

/** Blocking, because the lookup may be slow for want of a thread. Empty if it cannot be read. */
function textOf(file: string): string {
  try {
    return readFileSync(file, "utf8");
  } catch {
    return "";
  }
}

/** The addresses that a hosts file has for a name. */
function listedAddresses(name: string, hosts: string): LookupAddress[] {
  const wanted = name.toLowerCase();
  const lines = hosts
    .toLowerCase()
    .split("\n")
    .filter((line) => line.includes(wanted));
  return lines.flatMap((line) => {
    const [address = "", ...names] = line.replace(/#.*/, "").trim().split(/\s+/);
    const family = isIP(address);
    return family !== 0 && names.includes(wanted) ? [{ address, family }] : [];
  });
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
  if (name.endsWith(".")) return [name];
  const lastLine = [...resolvConf.matchAll(/^(?:search|domain)[ \t]+(.+)$/gm)].at(-1);
  const domains =
    lastLine?.[1]
      ?.trim()
      .split(/\s+/)
      .filter((domain) => domain !== ".") ?? [];
  const longer = domains.map((domain) => `${name}.${domain}`);
  const dotsMin = Number(/^options\b.*\bndots:(\d+)/m.exec(resolvConf)?.[1] ?? 1);
  return name.split(".").length > dotsMin ? [name, ...longer] : [...longer, name];
}
