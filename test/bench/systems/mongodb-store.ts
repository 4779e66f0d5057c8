// Starts a replica set of three MongoDB servers. The first one is its primary.
import { mkdirSync } from "node:fs";
import path from "node:path";
import { load } from "../../clients/packages.ts";
import { until } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { PeerProcesses, type Store, versionOf } from "./store.ts";

/** What we use of the driver. */
interface MongoClient {
  db(name: string): { command(command: object): Promise<Record<string, unknown>>; collection(name: string): unknown };
  close(): Promise<void>;
}

/** Each cache holds all records. No diagnostics are collected. */
const SETTINGS = [
  "--replSet=bench",
  "--bind_ip=127.0.0.1",
  "--nounixsocket",
  "--wiredTigerCacheSizeGB=1",
  "--slowms=60000",
  "--setParameter=diagnosticDataCollectionEnabled=false",
];
const DIRECT = "directConnection=true";

/** Waits until a server answers. */
export function connectMongo(hosts: string, options: string): Promise<MongoClient> {
  const driver = load<{ MongoClient: { connect(url: string): Promise<MongoClient> } }>("mongodb");
  return driver.MongoClient.connect(`mongodb://${hosts}/?${options}`);
}

/** @returns undefined if MongoDB is not installed. */
export async function startMongo(): Promise<Store | undefined> {
  const version = versionOf("mongod", "--version")?.replace("db version v", "MongoDB ");
  if (version === undefined) return undefined;
  const processes = new PeerProcesses("mongodb");
  try {
    const ports = [await freePort(), await freePort(), await freePort()];
    const roles = ports.map((port) => {
      mkdirSync(path.join(processes.folder, String(port)));
      return { role: "servers", pid: processes.start("mongod", [...SETTINGS, `--port=${port}`, `--dbpath=${port}`]) };
    });
    const hosts = ports.map((port) => `127.0.0.1:${port}`);
    await initiate(hosts);
    return {
      name: "mongodb",
      version: `${version}, 3 members, w=majority with the journal: on disk at a majority`,
      target: { store: "mongodb", address: hosts.join() },
      http: null,
      roles,
      stop: () => processes.stop(),
    };
  } catch (error) {
    await processes.stop();
    throw error;
  }
}

async function initiate(hosts: readonly string[]): Promise<void> {
  for (const host of hosts) await (await connectMongo(host, DIRECT)).close();
  const first = await connectMongo(hosts[0] as string, DIRECT);
  try {
    const admin = first.db("admin");
    const members = hosts.map((host, _id) => ({ _id, host, priority: _id === 0 ? 1 : 0 }));
    await admin.command({ replSetInitiate: { _id: "bench", members } });
    // Until then, a majority would be the primary alone.
    await until("three voting members of MongoDB", async () => {
      const { myState, votingMembersCount } = await admin.command({ replSetGetStatus: 1 });
      return (myState === 1 && votingMembersCount === hosts.length) || undefined;
    });
  } finally {
    await first.close();
  }
}
