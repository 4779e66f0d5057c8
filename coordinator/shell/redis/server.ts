// Logs in to the Redis that `import` reads, and finds out what it is and which databases it has.
//
// Managed services and ACLs forbid many commands. So nothing needs CONFIG, DEBUG or replication,
// and INFO is optional.

import { KvError } from "../../../shared/errors.ts";
import { DATABASES } from "../../redis/keyspace/databases.ts";
import { binaryOf } from "../../redis/resp.ts";
import { messageOf, UsageError } from "../failure.ts";
import type { RedisSourceOptions } from "../import/redis-source.ts";
import type { RedisUrl } from "../import/redis-url.ts";
import { truncate } from "../text.ts";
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
const TOUCHES = "This user may not run CLIENT NO-TOUCH, so the import resets the idle time of all keys.";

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
  // A Redis that cannot save refuses PING and writes, but serves reads.
  const error = pong instanceof ErrorReply && !pong.text.startsWith("MISCONF") ? pong : undefined;
  const needsLogin = error !== undefined && /^NOAUTH|authenticat/i.test(error.text);
  if (error !== undefined && !needsLogin && !isForbidden(error)) throw refusal(url, "PING", error);
  const password = file === undefined ? url.password : binaryOf(file).replace(/\r?\n$/, "");
  const login = [url.user, password].filter((word) => word !== "");
  if (login.length === 0) {
    if (!needsLogin) return;
    throw new KvError("UNAUTHORIZED", `${url.name} requires a password; use --from-password-file`);
  }
  for (const words of [login, ...otherReadings(url.user, password)])
    if (!((await ask("AUTH", ...words)) instanceof ErrorReply)) return;
  if (error === undefined && login.length === 1) return;
  // The reply is not shown, because it can quote the arguments.
  throw new KvError("UNAUTHORIZED", `${url.name} refuses the login; check the user and the password`);
}

/** The arguments of AUTH to try if Redis refuses the login as it was written. */
function otherReadings(user: string, password: string): string[][] {
  // As in redis-cli, a single word before the @ is the password. If not, it is a user who has none.
  if (password === "") return [[user, ""]];
  // Editors leave blank lines at the end of a file, and `echo` on Windows leaves a space.
  const trimmed = password.slice(0, password.split("").findLastIndex((char) => !" \t\r\n".includes(char)) + 1);
  if (trimmed === password) return [];
  return [user === "" ? [trimmed] : [user, trimmed]];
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
  if (isClusterNode && has(/^role:slave/m)) await insist(ask, url, "READONLY"); // or it redirects every read
  const noTouch = await ask("CLIENT", "NO-TOUCH", "ON"); // Redis 7.2 and later
  return {
    databases: url.database === undefined ? await databasesOf(ask, url, info) : [url.database],
    warnings: [
      ...(isClusterNode ? [CLUSTER_NODE] : []),
      ...(info === undefined ? [NO_INFO] : []),
      ...(isDeniedByAcl(noTouch) ? [TOUCHES] : []),
    ],
    // The first field is that of Redis, the second that of Valkey.
    mayExpireFields: info === undefined || has(/^db\d+:.*(?:subexpiry|keys_with_volatile_items)=[1-9]/m),
  };
}

/** Runs a command that the import cannot do without. @throws KvError */
async function insist(ask: Ask, url: RedisUrl, ...words: string[]): Promise<void> {
  const reply = await ask(...words);
  if (reply instanceof ErrorReply) throw refusal(url, words.join(" "), reply);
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
  let hasLeft0 = false;
  for (let database = 1; database < DATABASES; database++) {
    const reply = await ask("SELECT", String(database));
    if (reply instanceof ErrorReply) {
      if (isForbidden(reply) && info === undefined) throw cannotList(`SELECT ${database}`);
      if (!/^(?:ERR|NOPERM)/.test(reply.text)) throw refusal(url, `SELECT ${database}`, reply);
      break;
    }
    databases.add(database);
    hasLeft0 = true;
  }
  if (info === undefined && hasLeft0) {
    const beyond = await ask("SELECT", String(DATABASES));
    if (beyond === "OK" || isDeniedByAcl(beyond)) throw cannotList("INFO");
  }
  if (hasLeft0) await insist(ask, url, "SELECT", "0");
  return [...databases].toSorted((a, b) => a - b);
}

export function isDeniedByAcl(reply: unknown): boolean {
  return reply instanceof ErrorReply && reply.text.startsWith("NOPERM");
}

/** Whether an ACL forbids the command, or the server does not have it. */
function isForbidden({ text }: ErrorReply): boolean {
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
