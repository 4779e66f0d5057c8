// A Redis port with tokens on a real cluster, for tests with several applications.
import { RedisServer, type RedisServerOptions } from "../../../../coordinator/redis/server.ts";
import type { TestCluster } from "../../../../coordinator/testing/cluster.ts";
import { openSession, type Session } from "../../../../shared/client/connection/session.ts";
import { TokenSet } from "../../../../shared/net/auth.ts";
import { NO_SECURITY } from "../../../../shared/net/security.ts";
import { Peer } from "../pubsub/peer.ts";
import { PATIENT } from "../../../support/patient.ts";

export const ADMIN = "the-token-of-the-admin";
export const READER = "the-token-of-a-reader";

export interface Port extends AsyncDisposable {
  readonly number: number;
  readonly server: RedisServer;
  /** Its warnings. */
  readonly logged: readonly string[];
  /** A connection that has sent AUTH. It is closed with the port. */
  logIn(token: string): Promise<Peer>;
}

export async function servePort(cluster: TestCluster, options: Partial<RedisServerOptions> = {}): Promise<Port> {
  const kv = options.kv ?? (await cluster.connect(PATIENT));
  const security = { ...NO_SECURITY, tokens: new TokenSet({ admin: [ADMIN], read: [READER] }) };
  const logged: string[] = [];
  const log = (text: string): void => void logged.push(text);
  const server = await RedisServer.start({
    host: "127.0.0.1",
    port: 0,
    kv,
    security,
    blockingPops: true,
    log,
    ...options,
  });
  const number = Number(server.address.split(":")[1]);
  const peers: Peer[] = [];
  return {
    number,
    server,
    logged,
    logIn: async (token) => {
      const peer = await Peer.open(number);
      peers.push(peer);
      const [reply] = await peer.ask(["AUTH", token]);
      if (reply !== "+OK") throw new Error(`AUTH has answered ${String(reply)}`);
      return peer;
    },
    [Symbol.asyncDispose]: async () => {
      for (const peer of peers) peer.socket.destroy();
      await server.stop();
    },
  };
}

/** An operator's session with the leader. */
export function operatorOf(cluster: TestCluster): Promise<Session> {
  return openSession(cluster.addresses[0] ?? "", PATIENT);
}

/** Returns its first token. */
export async function addApp(operator: Session, app: string, prefix?: string): Promise<string> {
  return (await operator.call({ op: "addapp", app, ...(prefix !== undefined && { prefix }) })).token;
}
