// Starts Holdfast, etcd and Redis, and connects to each of their interfaces.
import assert from "node:assert/strict";
import { Agent } from "node:http";
import { HAS_PACKAGES } from "../../clients/packages.ts";
import { PATIENT } from "../../support/patient.ts";
import { openClient } from "../systems/driver.ts";
import type { Roles } from "../systems/process-figures.ts";
import { type Server, startRedisPair } from "../systems/redis-pair.ts";
import { versionOf } from "../systems/store.ts";
import type { Systems } from "../systems/systems.ts";
import { type AdminTool, type ScriptTool, toolOfEtcd, toolOfHoldfast, toolOfRedis } from "./commands.ts";
import { listOf, pairsOf } from "./data.ts";
import { EtcdClient } from "./etcd-client.ts";
import { type Keys, type Library, libraryOfHoldfast } from "./library.ts";
import { CONNECTIONS, type Connections } from "./port.ts";
import { RedisConnection } from "./redis-connection.ts";
import { restOfEtcd, restOfHoldfast } from "./rest.ts";
import type { Side, Sides } from "./task.ts";
import { Terminal } from "./terminal.ts";

export interface Interfaces extends AsyncDisposable {
  readonly library: Sides<Library>;
  readonly rest: Sides<Keys>;
  readonly port: Sides<Connections>;
  readonly adminTool: Sides<AdminTool>;
  readonly scriptTool: Sides<ScriptTool>;
  readonly versions: Readonly<Record<string, string>>;
  /** Writes the keys to all three stores. */
  fill(keys: readonly string[]): Promise<void>;
}

/** Each with its Debian package. */
const PROGRAMS = { etcd: "etcd-server", etcdctl: "etcd-client", "redis-server": "redis-server" };

/** @returns what to install, or undefined if nothing is missing */
export function lackOfPeers(): string | undefined {
  const missing = Object.entries(PROGRAMS).filter(([program]) => versionOf(program, "--version") === undefined);
  if (missing.length > 0) return `--only wide needs: apt-get install ${missing.map(([, name]) => name).join(" ")}`;
  return HAS_PACKAGES ? undefined : "--only wide needs `test/clients/install <folder>`, and HOLDFAST_CLIENTS=<folder>";
}

export async function startInterfaces(systems: Systems, note: (line: string) => void): Promise<Interfaces> {
  const [pair, etcd] = [await startRedisPair(systems, note), await systems.etcd(note)];
  assert.ok(pair && etcd);
  const [ours, redis] = pair.servers;
  const kv = await openClient(pair.holdfast.target, PATIENT);
  const etcdClient = new EtcdClient(etcd.target.address);
  const [ourConnections, redisConnections] = [connectionsTo(ours), connectionsTo(redis)];
  const agent = new Agent({ keepAlive: true });
  const terminal = new Terminal(pair.holdfast.cluster.folder);
  const ourTool = toolOfHoldfast(terminal, pair.holdfast.target.address);
  const load = [process.pid, terminal.pid].map((pid) => ({ role: "load", pid }));
  const side = <Client>({ name, roles }: { name: string; roles: Roles }, client: Client): Side<Client> => ({
    name,
    roles: [...load, ...roles],
    client,
  });
  return {
    library: [side(ours, libraryOfHoldfast(kv)), side(etcd, etcdClient)],
    rest: [side(ours, restOfHoldfast(pair.holdfast.http ?? "", agent)), side(etcd, restOfEtcd(etcd.http ?? "", agent))],
    port: [side(ours, ourConnections), side(redis, redisConnections)],
    adminTool: [side(ours, ourTool), side(etcd, toolOfEtcd(terminal, etcd.target.address))],
    scriptTool: [side(ours, ourTool), side(redis, toolOfRedis(terminal, redis.port))],
    versions: { ...pair.versions, [etcd.name]: etcd.version },
    fill: async (keys) => {
      const pairs = pairsOf(keys);
      await kv.putMany(pairs);
      await etcdClient.putMany(pairs);
      await redisConnections[0].pipeline(pairs.map(([key, value]) => ["SET", key, value]));
    },
    [Symbol.asyncDispose]: async () => {
      for (const client of [etcdClient, ...ourConnections, ...redisConnections]) client.close();
      agent.destroy();
      await Promise.all([kv.close(), terminal.close()]);
      await Promise.all([pair.stop(), systems.stop(etcd)]);
    },
  };
}

function connectionsTo({ port }: Server): Connections {
  return [new RedisConnection(port), ...listOf(CONNECTIONS - 1, () => new RedisConnection(port))];
}
