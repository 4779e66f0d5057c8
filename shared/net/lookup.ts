// Resolves host names for all connections of this process, and tolerates a slow DNS server.
//
// The system resolver blocks a thread until the DNS server answers. If a packet is lost, or a
// machine has just stopped, that takes 5 to 40 s. Node.js gives it only two threads, so two such
// names block all others. Therefore:
//
// - concurrent lookups of a name share one request
// - a slow lookup is hedged with a direct DNS query, which needs no thread (name-server.ts)
// - if neither answers, the last known addresses are used
//
// A fresh answer is preferred, because a replaced container gets a new address.

import dns, { type LookupAddress, type LookupOptions } from "node:dns";
import type { LookupFunction } from "node:net";
import { EMBEDDED_HOST } from "../model/embedded-address.ts";
import { callbackify } from "node:util";
import { setTimeout } from "../process/timers.ts";
import { askNameServer } from "./name-server.ts";

/** Most lookups take a few ms. */
const USUAL_MS_MAX = 100;
const NAMES_MAX = 1_000;

export interface Resolvers {
  /** The system resolver, which also covers /etc/hosts. */
  readonly system: (name: string, options: LookupOptions) => Promise<LookupAddress[]>;
  /** Only the hosts file and DNS, but with a short timeout. */
  readonly nameServer: (name: string) => Promise<LookupAddress[]>;
}

interface Lookup {
  readonly answer: Promise<LookupAddress[]>;
  /** Resolves after `USUAL_MS_MAX`. */
  readonly late: Promise<void>;
}

const IS_EMBEDDED =
  "the store is embedded in an application that is not running, or has no port. Start it with a port, use open() with { shared: true } in every process, or type npx holdfast up";

const RESOLVERS: Resolvers = {
  system: (name, options) =>
    name === EMBEDDED_HOST
      ? Promise.reject(new Error(IS_EMBEDDED))
      : dns.promises.lookup(name, { ...options, all: true }),
  nameServer: askNameServer,
};

/** For the option `lookup` of sockets and of HTTP agents. */
export const lookupHost = cachingLookup(RESOLVERS);
/** Knows no earlier answers, like a process that has just started. */
export const lookupAfresh = cachingLookup(RESOLVERS, 0);

export function cachingLookup({ system, nameServer }: Resolvers, namesMax = NAMES_MAX): LookupFunction {
  const running = new Map<string, Lookup>();
  /** The latest answers, in LRU order. */
  const known = new Map<string, LookupAddress[]>();

  const remember = (name: string, found: LookupAddress[]): LookupAddress[] => {
    known.delete(name);
    known.set(name, found);
    const [oldest = name] = known.keys();
    if (known.size > namesMax) known.delete(oldest);
    return found;
  };

  const begin = (name: string, options: LookupOptions): Lookup => {
    const answer = system(name, options).finally(() => running.delete(name));
    const late = new Promise<void>((done) => void setTimeout(done, USUAL_MS_MAX).unref());
    running.set(name, { answer, late });
    return { answer, late };
  };

  const find = async (name: string, options: LookupOptions): Promise<LookupAddress[]> => {
    const { answer, late } = running.get(name) ?? begin(name, options);
    const usual = answer.catch((error: NodeJS.ErrnoException) => {
      const old = known.get(name);
      if (old === undefined || error.code === "ENOTFOUND") throw error;
      return old; // the DNS server itself has a problem
    });
    const direct = late
      .then(() => (running.get(name)?.answer === answer ? nameServer(name) : answer))
      .catch(() => known.get(name) ?? answer);
    return remember(name, await Promise.race([usual, direct]));
  };

  const findWithCallback = callbackify(find);
  return (name, options, callback) =>
    findWithCallback(name, options, (error, found) => {
      if (error) callback(error, "");
      else if (options.all) callback(null, found);
      else callback(null, found[0]?.address ?? "", found[0]?.family);
    });
}
