// Logs in to the Redis that `import` reads, and finds out what it is and which databases it has.
//
// Managed services and ACLs forbid many commands. So nothing needs CONFIG, DEBUG or replication,
// and INFO is optional.

import { KvError } from "../../../../shared/errors.ts";
import { DATABASES } from "../../../redis/keyspace/databases.ts";
import { binaryOf } from "../../../redis/resp.ts";
import { messageOf, UsageError } from "../../failure.ts";
import type { RedisSourceOptions } from "../../import/redis-source.ts";
import type { RedisUrl } from "../../import/redis-url.ts";
import { truncate } from "../../text.ts";
import { ErrorReply, OVERSIZED, SourceConnection, type Reply } from "./connection.ts";

export interface SourceServer {
  readonly connection: SourceConnection;
  readonly databases: readonly number[];
  readonly warnings: readonly string[];
  /** Whether hashes may have fields with an expiry of their own. */
  readonly mayExpireFields: boolean;
}

type Ask = (...words: string[]) => Promise<Reply>;

const INFO_BYTES_MAX = 1024 * 1024;
const CLUSTER_NODE =
  "This is a node of a Redis Cluster, and has only the keys of its own slots. Import each primary of the cluster.";
const NO_INFO = "This server refuses INFO. Check that it is neither a node of a Redis Cluster nor a stale replica.";

/** @throws KvError, or UsageError if this server cannot be imported */
export async function openServer(options: RedisSourceOptions): Promise<SourceServer> {
  const connection = connectTo(options);
  const ask: Ask = async (...words) => {
    const reply = await connection.call(words, { bytesMax: INFO_BYTES_MAX });
    if (reply === OVERSIZED) throw connection.notRedis();
    return reply;
  };
  try {
    // PING comes first, so that a server that is not Redis never gets the password.
    const pong = await ask("PING");
    if (pong !== "PONG" && !(pong instanceof ErrorReply)) throw connection.notRedis();
    await logIn(ask, pong, options);
    return { connection, ...(await inspect(ask, options.url)) };
  } catch (error) {
    connection.close();
    throw error;
  }
}

function connectTo({ url, ca, cert, key }: RedisSourceOptions): SourceConnection {
  try {
    return new SourceConnection(url, {
      ...(ca && { ca: Buffer.from(ca) }),
      ...(cert && { cert: Buffer.from(cert) }),
      ...(key && { key: Buffer.from(key) }),
    });
  } catch (error) {
    throw new UsageError(`cannot use --from-tls-cert and --from-tls-key: ${messageOf(error)}`, {
      hint: "they must be a certificate and its key, in PEM",
    });
  }
}

async function logIn(ask: Ask, pong: Reply, { url, password: file }: RedisSourceOptions): Promise<void> {
  const needsLogin = pong instanceof ErrorReply && /^NOAUTH|authenticat/i.test(pong.text);
  if (pong instanceof ErrorReply && !needsLogin && !isForbidden(pong)) throw refusal(url, "PING", pong);
  const password = file === undefined ? url.password : binaryOf(file).replace(/\r?\n$/, "");
  // As in redis-cli, a single word before the @ is the password.
  const login = [url.user, password].filter((word) => word !== "");
  if (login.length === 0) {
    if (!needsLogin) return;
    throw new KvError("UNAUTHORIZED", `${url.name} requires a password; use --from-password-file`);
  }
  const reply = await ask("AUTH", ...login);
  if (!(reply instanceof ErrorReply) || (pong === "PONG" && login.length === 1)) return;
  // The reply is not shown, because it can quote the arguments.
  throw new KvError("UNAUTHORIZED", `${url.name} refuses the login; check the user and the password`);
}

async function inspect(ask: Ask, url: RedisUrl): Promise<Omit<SourceServer, "connection">> {
  const reply = await ask("INFO");
  const info = typeof reply === "string" ? reply : undefined;
  const has = (line: RegExp): boolean => line.test(info ?? "");
  if (has(/^(?:redis|server)_mode:sentinel/m)) {
    const primary = /^master0:.*address=([^,\s]+)/m.exec(info ?? "")?.[1];
    throw new UsageError(`${url.name} is a Sentinel, which has no keys`, {
      hint: `import from the primary${primary === undefined ? "" : `, ${truncate(primary, 260)}`}`,
    });
  }
  if (has(/^master_link_status:down/m))
    throw new UsageError(`${url.name} is a replica that is not in sync with its primary`, {
      hint: "import from the primary, or promote this replica with REPLICAOF NO ONE",
    });
  const isClusterNode = has(/^cluster_enabled:1/m);
  if (isClusterNode) await ask("READONLY"); // a replica would redirect every read
  return {
    databases: url.database === undefined ? await databasesOf(ask, url, info) : [url.database],
    warnings: [...(isClusterNode ? [CLUSTER_NODE] : []), ...(info === undefined ? [NO_INFO] : [])],
    // The first field is that of Redis, the second that of Valkey.
    mayExpireFields: info === undefined || has(/^db\d+:.*(?:subexpiry|keys_with_volatile_items)=[1-9]/m),
  };
}

/** INFO is only trusted for databases above 15, because that of our own port is an estimate. */
async function databasesOf(ask: Ask, url: RedisUrl, info: string | undefined): Promise<readonly number[]> {
  const listed = Array.from(info?.matchAll(/^db(\d{1,9}):/gm) ?? [], ([, number]) => Number(number));
  const databases = new Set([0, ...listed]);
  const cannotList = (command: string): KvError =>
    new KvError(
      "FORBIDDEN",
      `cannot list the databases of ${url.name} without ${command}; allow it, or end the URL with one, such as /0`,
    );
  for (let database = 1; database < DATABASES; database++) {
    const reply = await ask("SELECT", String(database));
    if (reply instanceof ErrorReply) {
      if (isForbidden(reply) && info === undefined) throw cannotList("SELECT");
      if (!/^(?:ERR|NOPERM)/.test(reply.text)) throw refusal(url, "SELECT", reply);
      break;
    }
    databases.add(database);
  }
  if (info === undefined && (await ask("SELECT", String(DATABASES))) === "OK") throw cannotList("INFO");
  await ask("SELECT", "0");
  return [...databases].toSorted((a, b) => a - b);
}

/** Whether an ACL forbids the command, or the server does not have it. */
export function isForbidden({ text }: ErrorReply): boolean {
  return /^(?:NOPERM|ERR unknown command)/.test(text);
}

/** The error for a reply that ends the import. */
export function refusal({ name }: RedisUrl, command: string, reply: ErrorReply): KvError {
  const what = `${name} refuses ${command} (${truncate(reply.text, 200).trim()})`;
  if (isForbidden(reply)) return new KvError("FORBIDDEN", `${what}; use a user who may run it`);
  if (/^(?:MOVED|ASK) /.test(reply.text))
    return new KvError("MOVING", `${what}; import from a primary, while no slots are moving`);
  const isTransient = /^(?:LOADING|BUSY|CLUSTERDOWN|MASTERDOWN|TRYAGAIN|ERR max number)/.test(reply.text);
  return isTransient
    ? new KvError("NODE_UNREACHABLE", `${what}; try again in a moment`)
    : new KvError("BAD_REQUEST", `${what}; check the URL and the server`);
}
