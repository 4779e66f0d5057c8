// Creates the LeaderFinder for `connect`, from seed addresses or from the cluster of a directory
// (default-cluster.ts). That can be a shared store, which is reached through its socket.

import { existsSync } from "node:fs";
import path from "node:path";
import { KvError } from "../../errors.ts";
import { parseAddress } from "../../model/address.ts";
import { isEmbeddedAddress } from "../../model/embedded-address.ts";
import { shellWord } from "../../text.ts";
import { portOf } from "./cluster-file.ts";
import { clusterInDirectory, type DefaultCluster } from "./default-cluster.ts";
import { LeaderFinder } from "./leader-finder.ts";
import { type ConnectOptions, credentialsOf } from "../values/options.ts";
import { type OpenSession, openSession } from "./session.ts";
import { isSocketAddress, openStoreSession, openWithNotice } from "./store-sessions.ts";

/** Text that is an address is never taken for a directory. @throws KvError BAD_REQUEST */
export function finderAt(addresses: string | readonly string[], options: ConnectOptions): LeaderFinder {
  const seeds = (typeof addresses === "string" ? addresses.split(",") : addresses).map((address) => address.trim());
  const problem = problemOf(seeds);
  if (problem === undefined) return new LeaderFinder(seeds, credentialsOf(options));
  const home = typeof addresses === "string" ? clusterInDirectory(addresses) : undefined;
  if (home) return finderAtHome(home, options);
  throw new KvError("BAD_REQUEST", `${problem}. For a store, pass its path, as in connect("./data")`);
}

/** @throws KvError BAD_REQUEST */
export function finderAtHome({ addresses, check }: DefaultCluster, options: ConnectOptions): LeaderFinder {
  /** Set once it has led to the store. */
  let socket: string | undefined;
  const open: OpenSession = async (address, sessionOptions = {}) => {
    // Direct reads name the storage node by its address inside the holder.
    if (socket && isEmbeddedAddress(address)) return await openStoreSession(socket, "node", sessionOptions);
    if (!isSocketAddress(address)) return await openSession(address, sessionOptions);
    const session = await openWithNotice(address, sessionOptions, finder).catch((error: KvError) => {
      const store = path.dirname(address);
      // In a folder that a virtual machine shares, only the port works.
      const [leader] = socket ? [] : portOf(store);
      throw new KvError(error.code, obstacleText(error, store), { ...error.details, ...(leader && { leader }) });
    });
    socket = address;
    return session;
  };
  const openChecked: OpenSession = async (address, sessionOptions) => {
    const session = await open(address, sessionOptions);
    try {
      check(session.hello, session.address);
    } catch (error) {
      await session.close();
      throw error;
    }
    return session;
  };
  const finder = new LeaderFinder(addresses(), credentialsOf(options), openChecked, { currentSeeds: addresses });
  return finder;
}

function obstacleText({ message, details: { reason } }: KvError, store: string): string {
  if (reason === "EACCES") return "permission denied. Run this program as the user that owns the store";
  if (reason !== "ECONNREFUSED") return message;
  const directory = path.dirname(store);
  if (!existsSync(store))
    return `there is no store in ${directory}. Name the directory that your application opens, and start it first`;
  const serve = `While it is stopped, \`npx holdfast up ${shellWord(directory)}\` serves the store`;
  return `no running process shares the store. Start the application, with { shared: true } in its open(), or read its errors if it runs. ${serve}`;
}

function problemOf(seeds: readonly string[]): string | undefined {
  if (seeds.length === 0) return "connect needs at least one address, such as 127.0.0.1:7401";
  try {
    for (const seed of seeds) parseAddress(seed);
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}
