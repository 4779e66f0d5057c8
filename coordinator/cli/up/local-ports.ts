// Allocates the ports of `./runtime up`.
//
// `data/up/ports.json` keeps them stable across restarts, so that applications find the cluster
// again. A port that another program has taken is replaced by a free one, unless the user named it.

import { once } from "node:events";
import { renameSync } from "node:fs";
import { createServer } from "node:net";
import path from "node:path";
import { DEFAULT_PORT, UP_DIRECTORY } from "../../../shared/client/connection/default-cluster.ts";
import { KvError } from "../../../shared/errors.ts";
import { checkedFieldsInFile, withChecksum } from "../../../shared/process/checked-json.ts";
import { writeForOwnerBlocking } from "../../../shared/process/ownership.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import { hasHiddenListener } from "../../../shared/net/hidden-listener.ts";
import { DEFAULT_HTTP_PORT, type Seat } from "../flags.ts";

export interface Ports {
  readonly port: number;
  /** Undefined: no HTTP. */
  readonly http: number | undefined;
}

/** "nodes" has the last `--node-port`, which new nodes follow. */
type PortOwner = Seat | `node ${NodeId}` | "nodes";

export const PORT_MAX = 65_535;
/** The distance to the next candidate if a port is taken, so that 5101 still belongs to node A. */
export const PORT_STEP = 100;
const FILE = path.join(UP_DIRECTORY, "ports.json");

/** Of a coordinator. */
export function usualPorts(seat: Seat): { readonly port: number; readonly http: number } {
  const offset = seat === "first" ? 0 : PORT_STEP;
  return { port: DEFAULT_PORT + offset, http: DEFAULT_HTTP_PORT + offset };
}

/** The ports that a process had when it last ran. */
export function knownPorts(owner: PortOwner): Partial<Ports> {
  return readPorts()[owner] ?? {};
}

/** Best effort: an unwritable directory must not stop a cluster. Its ports may then change. */
export function rememberPorts(owner: PortOwner, ports: Partial<Ports>): void {
  const known = readPorts();
  const changed = { ...known[owner], ...JSON.parse(JSON.stringify(ports)) } as Partial<Ports>;
  if (JSON.stringify(changed) === JSON.stringify(known[owner])) return;
  try {
    writeForOwnerBlocking(`${FILE}.new`, `${JSON.stringify(withChecksum({ ...known, [owner]: changed }))}\n`);
    renameSync(`${FILE}.new`, FILE);
  } catch {
    // The log and the voters report a disk that is full.
  }
}

/** None if the file is missing or damaged, which means the usual ports. */
function readPorts(): Partial<Record<PortOwner, Partial<Ports>>> {
  return checkedFieldsInFile(FILE) as ReturnType<typeof readPorts>;
}

/** The first free port of `first`, 100 above, 200 above, … */
export async function freePortLike(first: number): Promise<number> {
  for (let port = first; port <= PORT_MAX; port += PORT_STEP) if (await isFree(port)) return port;
  throw tooFew(first);
}

export async function freePorts(first: number, count: number): Promise<number[]> {
  const ports: number[] = [];
  for (let port = first; ports.length < count; port++) {
    if (port > PORT_MAX) throw tooFew(first);
    if (await isFree(port)) ports.push(port);
  }
  return ports;
}

function tooFew(first: number): KvError {
  return new KvError("NODE_UNREACHABLE", `there are not enough free ports from ${first} on`);
}

export async function isFree(port: number): Promise<boolean> {
  if (await hasHiddenListener({ host: "127.0.0.1", port })) return false;
  const probe = createServer();
  probe.listen(port, "127.0.0.1");
  try {
    await once(probe, "listening");
  } catch (error) {
    if (["EADDRINUSE", "EACCES"].includes((error as NodeJS.ErrnoException).code ?? "")) return false;
    throw error;
  }
  probe.close();
  await once(probe, "close");
  return true;
}
