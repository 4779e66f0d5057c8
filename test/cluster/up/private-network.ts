// A network namespace with nothing but loopback. In it, a test has the usual ports (5001, 7401,
// 8001, …) to itself, and a command without an address cannot reach the cluster of another test.
//
// The test's own process stays outside, so it can only use commands.
import { spawnSync } from "node:child_process";
import { type NodeProcess, startProgram } from "../../support/processes/node-process.ts";

const UNSHARE = ["--map-root-user", "--net", "sh", "-c", 'PATH=$PATH:/usr/sbin ip link set lo up && exec "$@"', "sh"];
/** A namespace lasts as long as a process is in it. */
const KEEPER_PORT = 1;

export const HAS_PRIVATE_NETWORKS = spawnSync("unshare", [...UNSHARE, "true"]).status === 0;

/** @returns a command that runs a program in a new network, which lasts until `killNodes` */
export async function privateNetwork(): Promise<string[]> {
  const { child } = await holdPorts(["unshare", ...UNSHARE], KEEPER_PORT);
  return ["nsenter", "--target", String(child.pid), "--user", "--net", "--preserve-credentials"];
}

/** Starts another program that takes these ports. */
export async function holdPorts(network: readonly string[], ...ports: readonly number[]): Promise<NodeProcess> {
  const here = import.meta.dirname;
  const holder = startProgram("hold-ports.mjs", ports.map(String), here, network, here);
  await holder.ready;
  return holder;
}
