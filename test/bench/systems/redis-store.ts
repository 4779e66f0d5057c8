// Starts Redis: a primary that syncs every write to disk, and its replicas. No write waits for the
// disks of the replicas, so they sync once a second.
import { spawnSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "../../support/ports.ts";
import { PeerProcesses, type Store, versionOf } from "./store.ts";

const WAIT_MS_MAX = 10_000;
const POLL_MS = 50;
/** The log may grow as large as that of a Holdfast node before it is written again. */
const LOG = ["--appendonly", "yes", "--auto-aof-rewrite-min-size", "512mb"];
const FLAGS = [...LOG, "--save", "", "--repl-diskless-sync-delay", "0"];
const PRIMARY = ["--appendfsync", "always"];

/** @returns undefined if Redis is not installed. */
export async function startRedis(replicas: number): Promise<Store | undefined> {
  const version = versionOf("redis-server", "--version");
  if (version === undefined) return undefined;
  const processes = new PeerProcesses("redis");
  const roles: { role: string; pid: number }[] = [];
  const ports: number[] = [];
  while (ports.length <= replicas) ports.push(await freePort());
  for (const [index, port] of ports.entries()) {
    const own = [
      "--port",
      String(port),
      "--bind",
      "127.0.0.1",
      "--appenddirname",
      `aof-${port}`,
      "--dbfilename",
      `${port}.rdb`,
    ];
    const replica = ["--appendfsync", "everysec", "--replicaof", "127.0.0.1", String(ports[0])];
    const pid = processes.start("redis-server", [...own, ...FLAGS, ...(index === 0 ? PRIMARY : replica)]);
    roles.push({ role: index === 0 ? "primary" : "replicas", pid });
  }
  const address = `127.0.0.1:${ports[0]}`;
  try {
    await replicated(String(ports[0]), replicas);
  } catch (error) {
    await processes.stop();
    throw error;
  }
  return {
    name: "redis",
    version: `${version.replace(/ sha=.*/, "")}, 1 primary and ${replicas} replicas: on the disk of the primary${replicas > 0 ? ", and received by a replica" : ""}`,
    target: { store: "redis", address },
    http: null,
    roles,
    stop: () => processes.stop(),
  };
}

/** Waits until all replicas follow the primary. */
async function replicated(port: string, replicas: number): Promise<void> {
  const endsAt = performance.now() + WAIT_MS_MAX;
  while (performance.now() < endsAt) {
    const { status, stdout } = spawnSync("redis-cli", ["-p", port, "info", "replication"], { encoding: "utf8" });
    if (status === 0 && (stdout.match(/state=online/g)?.length ?? 0) >= replicas) return;
    await sleep(POLL_MS);
  }
  throw new Error(`the replicas of Redis did not follow the primary within ${WAIT_MS_MAX} ms`);
}
