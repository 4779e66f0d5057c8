// A cluster in this process with a Redis port, for the tests in this folder.
import { RedisServer, type RedisServerOptions } from "../../coordinator/redis/server.ts";
import type { KvClient } from "../../shared/client/client.ts";
import { NO_SECURITY } from "../../shared/net/security.ts";
import { PATIENT } from "../support/patient.ts";
import { startSmallCluster } from "./small-cluster.ts";

export interface RedisPort extends AsyncDisposable {
  readonly port: number;
  readonly url: string;
  /** A client of the same cluster. */
  readonly kv: KvClient;
}

/** @param options `security` is that of the port. The cluster has none. */
export async function startPort(
  options: Partial<Pick<RedisServerOptions, "devCommands" | "blockingPops" | "security">> = {},
): Promise<RedisPort> {
  const { security = NO_SECURITY } = options;
  const cluster = await startSmallCluster();
  const kv = await cluster.connect(PATIENT);
  const server = await RedisServer.start({ ...options, host: "127.0.0.1", port: 0, kv, security, log: () => {} });
  return {
    port: Number(server.address.split(":")[1]),
    url: `${security.credentials.tls === undefined ? "redis" : "rediss"}://${server.address}`,
    kv,
    [Symbol.asyncDispose]: async () => {
      await server.stop();
      await cluster.close();
    },
  };
}
