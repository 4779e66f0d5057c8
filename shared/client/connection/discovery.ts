// Creates the LeaderFinder for `connect`, from seed addresses or from the default cluster
// (default-cluster.ts).

import { KvError } from "../../errors.ts";
import { parseAddress } from "../../model/address.ts";
import type { DefaultCluster } from "./default-cluster.ts";
import { LeaderFinder } from "./leader-finder.ts";
import { type ConnectOptions, credentialsOf } from "../options.ts";
import { openSession } from "./session.ts";

/** @throws KvError BAD_REQUEST */
export function finderAt(addresses: string | readonly string[], options: ConnectOptions): LeaderFinder {
  const seeds = (typeof addresses === "string" ? addresses.split(",") : addresses).map((address) => address.trim());
  checkSeeds(seeds);
  return new LeaderFinder(seeds, credentialsOf(options));
}

/** @throws KvError BAD_REQUEST */
export function finderAtHome({ addresses, check }: DefaultCluster, options: ConnectOptions): LeaderFinder {
  return new LeaderFinder(addresses, credentialsOf(options), async (address, sessionOptions) => {
    const session = await openSession(address, sessionOptions);
    try {
      check(session.hello, session.address);
    } catch (error) {
      await session.close();
      throw error;
    }
    return session;
  });
}

function checkSeeds(seeds: readonly string[]): void {
  if (seeds.length === 0)
    throw new KvError("BAD_REQUEST", "connect needs at least one address, such as 127.0.0.1:7401");
  for (const seed of seeds) {
    try {
      parseAddress(seed);
    } catch (error) {
      throw new KvError("BAD_REQUEST", error instanceof Error ? error.message : `${seed} is not an address`);
    }
  }
}
