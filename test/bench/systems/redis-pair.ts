// Starts two servers that speak the Redis protocol: a cluster with `./runtime redis`, and Redis
// without replicas.
import { freePort } from "../../support/ports.ts";
import { killProcess, startProgram } from "../../support/processes/node-process.ts";
import { OURS } from "../report/figures.ts";
import type { HoldfastStore } from "./holdfast-store.ts";
import type { Roles } from "./process-figures.ts";
import type { Systems } from "./systems.ts";

export interface Server {
  readonly name: string;
  readonly port: number;
  readonly roles: Roles;
}

export interface RedisPair {
  readonly servers: readonly [ours: Server, redis: Server];
  readonly holdfast: HoldfastStore;
  readonly versions: Readonly<Record<string, string>>;
  readonly stop: () => Promise<void>;
}

/** Undefined, with a note, if Redis is not installed. */
export async function startRedisPair(systems: Systems, note: (text: string) => void): Promise<RedisPair | undefined> {
  const redis = await systems.redis(note, 0);
  if (redis === undefined) return undefined;
  const { holdfast, ...ours } = await startPort(systems);
  return {
    servers: [ours, { name: redis.name, port: Number(redis.target.address.split(":")[1]), roles: redis.roles }],
    holdfast,
    versions: { [OURS]: holdfast.version, [redis.name]: redis.version },
    stop: async () => void (await Promise.all([ours.stop(), systems.stop(redis)])),
  };
}

/** A cluster with a Redis port. @param build Folder of another build to run instead of this one. */
export async function startPort(
  systems: Systems,
  build?: string,
): Promise<Server & Pick<RedisPair, "holdfast" | "stop">> {
  const holdfast = await systems.holdfast(3, build);
  const port = await freePort();
  const args = ["redis", "--port", String(port), "--connect", holdfast.cluster.address];
  const portProcess = startProgram("runtime", args, holdfast.cluster.folder, [], build);
  await portProcess.ready;
  return {
    name: holdfast.name,
    port,
    roles: [...holdfast.roles, { role: "port", pid: portProcess.child.pid ?? 0 }],
    holdfast,
    stop: async () => {
      await killProcess(portProcess);
      await systems.stop(holdfast);
    },
  };
}
