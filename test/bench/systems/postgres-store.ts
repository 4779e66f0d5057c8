// Starts one PostgreSQL server. It syncs every commit to its disk, and has no replicas.
import { execFileSync, spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { until } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { childrenOf } from "./process-figures.ts";
import { PeerProcesses, type Store, versionOf } from "./store.ts";

/** PostgreSQL refuses to run as root. */
const USER = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : undefined;
/** The defaults are for a small machine. */
const SETTINGS = ["shared_buffers=1GB", "max_wal_size=4GB", "listen_addresses=127.0.0.1", "unix_socket_directories="];

/** @returns undefined if PostgreSQL is not installed. */
export async function startPostgres(): Promise<Store | undefined> {
  const program = (name: string): string => path.join(versionOf("pg_config", "--bindir") ?? "", name);
  const version = versionOf(program("postgres"), "--version");
  if (version === undefined) return undefined;
  const processes = new PeerProcesses("postgres", "SIGQUIT");
  const { folder } = processes;
  const port = String(await freePort());
  try {
    if (USER) fs.chownSync(folder, USER.uid, USER.gid);
    execFileSync(program("initdb"), ["-D", "data", "-U", "postgres", "-A", "trust"], { cwd: folder, ...USER });
    const settings = SETTINGS.flatMap((setting) => ["-c", setting]);
    const pid = processes.start(program("postgres"), ["-D", "data", "-p", port, ...settings], USER);
    const isReady = (): boolean => spawnSync(program("pg_isready"), ["-h", "127.0.0.1", "-p", port]).status === 0;
    await until("PostgreSQL", async () => isReady() || undefined);
    return {
      name: "postgres",
      version: `${version}, no replicas: on its disk`,
      target: { store: "postgres", address: `127.0.0.1:${port}` },
      http: null,
      get roles() {
        return [pid, ...childrenOf(pid)].map((one) => ({ role: "server", pid: one }));
      },
      stop: () => processes.stop(),
    };
  } catch (error) {
    await processes.stop();
    throw error;
  }
}
