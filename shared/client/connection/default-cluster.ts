// Where to look for a cluster if nobody names an address.
//
// The cluster of a directory comes first: the one whose file is in this directory, or in the
// nearest one above. Elsewhere, the variable HOLDFAST_CONNECT names the cluster, in the same way as
// `--connect`. If it is not set, a coordinator of this machine will do, but not one that `./runtime
// up` has started for another directory: its data belongs to that project.

import { statSync } from "node:fs";
import path from "node:path";
import { userInfo } from "node:os";
import { KvError } from "../../errors.ts";
import { formatAddress, parseAddress } from "../../net/sockets.ts";
import type { ClientHelloAnswer } from "../../protocol/client-messages.ts";
import { readClusterFile } from "./cluster-file.ts";

export const DEFAULT_PORT = 7401;
export const CLUSTER_FILE = path.join("data", "cluster.json");
/** For everything that `./runtime up` writes. */
export const UP_DIRECTORY = path.join("data", "up");
export const UP_CLUSTER_FILE = path.join(UP_DIRECTORY, "cluster.json");

export interface Home {
  /** The cluster files of the directory. */
  readonly files: readonly string[];
  /** What to use if there are none. */
  readonly addresses: readonly string[];
  /** Nobody has named these addresses, so `checkOwner` has to allow the cluster behind them. */
  readonly isGuess: boolean;
}

/** @throws KvError if HOLDFAST_CONNECT is no list of addresses */
export function findHome(directory = process.cwd(), environment: NodeJS.ProcessEnv = process.env): Home {
  const files = clusterFiles(directory);
  const named = environment["HOLDFAST_CONNECT"] ?? "";
  if (named === "") return { files, addresses: [`127.0.0.1:${DEFAULT_PORT}`], isGuess: true };
  try {
    const addresses = named.split(",").map((text) => formatAddress(parseAddress(text)));
    return { files, addresses, isGuess: false };
  } catch (error) {
    throw new KvError("BAD_REQUEST", `HOLDFAST_CONNECT: ${(error as Error).message}`);
  }
}

/** Those in this directory, or else those in the nearest one above that has any. */
function clusterFiles(start: string): readonly string[] {
  for (let directory = start; ; directory = path.dirname(directory)) {
    const files = [CLUSTER_FILE, UP_CLUSTER_FILE]
      .map((file) => path.join(path.relative("", directory), file))
      .filter((file) => isUsable(file, directory === start));
    if (files.length > 0 || directory === path.dirname(directory)) return files;
  }
}

/**
 * Others may be able to write to a directory above, such as /tmp. Their files do not count there.
 */
function isUsable(file: string, isHere: boolean): boolean {
  try {
    const found = statSync(file, { throwIfNoEntry: false });
    return found !== undefined && (isHere || found.uid === userInfo().uid);
  } catch {
    return isHere; // reading it will tell why
  }
}

/**
 * @param choice How to choose this cluster all the same.
 * @throws KvError if the cluster belongs to a directory, which is not this one
 */
export function checkOwner(
  { directory }: ClientHelloAnswer,
  address: string,
  choice: string = `--connect ${address}`,
): void {
  if (directory === undefined) return;
  const text = `there is no cluster in this directory, and the one at ${address} belongs to ${directory}`;
  throw new KvError("BAD_REQUEST", `${text}; start your own with ./runtime up, or use that one with ${choice}`);
}

/** Where a client connects if it names no address, and what it refuses there. */
export interface HomeCluster {
  readonly addresses: readonly string[];
  /** @throws KvError if this process belongs to another cluster */
  readonly check: (hello: ClientHelloAnswer, address: string) => void;
}

/** @throws KvError if two clusters belong to this directory, or a file is damaged */
export function homeCluster(): HomeCluster {
  const { files, addresses, isGuess } = findHome();
  const found = files.flatMap((file) => readClusterFile(file) ?? []);
  const [first, other] = new Set(found.map(({ cluster }) => cluster));
  if (first === undefined) {
    const check = (hello: ClientHelloAnswer, address: string): void =>
      checkOwner(hello, address, `connect("${address}")`);
    return { addresses, check: isGuess ? check : () => {} };
  }
  const where = files.join(" and ");
  if (other !== undefined)
    throw new KvError("BAD_REQUEST", `there are two clusters, in ${where}: name one, as in connect("127.0.0.1:7401")`);
  return {
    addresses: found.flatMap((file) => file.addresses),
    check: ({ cluster }) => {
      if (cluster !== first) throw new KvError("BAD_REQUEST", `it does not belong to the cluster in ${where}`);
    },
  };
}
