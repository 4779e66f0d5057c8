// Reads the keys of a Redis for `import`, and encodes them as the Redis port stores them.
//
// The keys of one SCAN page are read concurrently. Each is measured before it is loaded, so an
// oversized value stays in Redis, and the values in flight share a budget of bytes. Collections are
// read in pages, until they end or exceed the limit. MEMORY USAGE only sizes the pages: it is an
// estimate, and may be forbidden.
//
// Expiry is read as the remaining time, so neither the clock of Redis nor ours has to be right.

import { checkKey } from "../../../shared/client/values/options.ts";
import { KEY_BYTES_MAX, TIME_MS_MAX, TTL_MS_MAX } from "../../../shared/limits.ts";
import { valueOf } from "../../../shared/model/value.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { DATABASES, keyIn, prefixOf } from "../../redis/keyspace/databases.ts";
import { encodeValue, type Type, type Value } from "../../redis/keyspace/values.ts";
import { textOf } from "../../redis/resp.ts";
import type { CopiedKey, KeyVisitor, RedisSource, RedisSourceOptions } from "../import/redis-source.ts";
import { sizeText, truncate } from "../text.ts";
import { ErrorReply, OVERSIZED, type Reply, type ReplyLimits } from "./connection.ts";
import { isDeniedByAcl, openServer, refusal, type SourceServer } from "./server.ts";

const SCAN_KEYS = 256;
/** One more byte than a key may have shows that it is too long. */
const SCAN_LIMITS: ReplyLimits = { bytesMax: 64 * 1024 * 1024, stringBytesMax: KEY_BYTES_MAX + 1 };
const BYTES_IN_FLIGHT_MAX = 8 * 1024 * 1024;
const PAGE_BYTES = 1024 * 1024;
/** Members in the first page of a collection whose size is unknown. */
const FIRST_PAGE_MEMBERS = 128;
/** Small members count as this size, because each takes time in Redis and memory here. */
const MEMBER_WEIGHT_MIN = 64;
/** An empty member is stored as `"",`. */
const STORED_MEMBER_BYTES_MIN = 3;
/** The longest score or cursor in a reply. */
const NUMBER_BYTES_MAX = 32;
const MEMORY_SAMPLES = "128";
/** Reads of a key whose type changes between two commands. */
const ATTEMPTS_MAX = 5;

const COMMANDS: Readonly<Record<Type, { readonly length: string; readonly read: string }>> = {
  string: { length: "STRLEN", read: "GET" },
  hash: { length: "HLEN", read: "HSCAN" },
  set: { length: "SCARD", read: "SSCAN" },
  zset: { length: "ZCARD", read: "ZSCAN" },
  list: { length: "LLEN", read: "LRANGE" },
};

/** The current key cannot be copied. The message is the reason. */
class Unsupported extends Error {}

class TypeChanged extends Unsupported {}

interface Measured {
  readonly type: Type;
  /** The bytes of a string, or the members of a collection. */
  readonly length: number;
  /** The estimated bytes of the value. Undefined if Redis does not say. */
  readonly weight: number | undefined;
}

/** @throws KvError, or UsageError if this server cannot be imported */
export async function openRedis(options: RedisSourceOptions): Promise<RedisSource> {
  return new Source(await openServer(options), options);
}

class Source implements RedisSource {
  readonly #server: SourceServer;
  readonly #options: RedisSourceOptions;
  readonly #budget = new ByteBudget();
  /** Optional commands that the server has refused. */
  readonly #forbidden = new Set<string>();
  #database = 0;

  constructor(server: SourceServer, options: RedisSourceOptions) {
    this.#server = server;
    this.#options = options;
  }

  get warnings(): readonly string[] {
    return this.#server.warnings;
  }

  close(): void {
    this.#server.connection.close();
  }

  async forEachKey(visit: KeyVisitor): Promise<void> {
    for (const database of this.#server.databases) {
      if (database !== this.#database) await this.#ask(["SELECT", String(database)]);
      this.#database = database;
      let cursor = "0";
      do {
        const [next, names] = this.#pageIn(await this.#ask(["SCAN", cursor, "COUNT", String(SCAN_KEYS)], SCAN_LIMITS));
        await this.#visitAll(names, visit);
        cursor = next;
      } while (cursor !== "0");
    }
  }

  async #visitAll(names: readonly string[], visit: KeyVisitor): Promise<void> {
    const errors: unknown[] = [];
    const stop = (error: unknown): void => {
      errors.push(error);
      this.close(); // the other keys fail at their next command
    };
    await Promise.all(names.map((name) => this.#visitKey(name, visit, 1).catch(stop)));
    if (errors.length > 0) throw errors[0];
  }

  async #visitKey(name: string, visit: KeyVisitor, attempt: number): Promise<void> {
    let heldBytes = 0;
    try {
      const key = clusterKeyOf(this.#database, name);
      const measured = await this.#measure(name);
      if (measured === undefined) return;
      heldBytes = await this.#budget.take(measured.weight ?? PAGE_BYTES);
      const found = await this.#load(name, measured);
      if (found === undefined) return;
      heldBytes = this.#budget.correct(heldBytes, found.bytes);
      await visit({ key, database: this.#database, name: key.slice(prefixOf(this.#database).length), ...found });
    } catch (error) {
      if (!(error instanceof Unsupported)) throw error;
      heldBytes = this.#budget.correct(heldBytes, 0);
      if (error instanceof TypeChanged && attempt < ATTEMPTS_MAX) await this.#visitKey(name, visit, attempt + 1);
      else
        await visit({
          database: this.#database,
          key: textOf(name) ?? valueOf(Buffer.from(name, "latin1")),
          reason: error.message,
        });
    } finally {
      this.#budget.correct(heldBytes, 0);
    }
  }

  /** Undefined if the key is gone. */
  async #measure(name: string): Promise<Measured | undefined> {
    const type = this.#textIn(await this.#ask(["TYPE", name]));
    if (type === "none") return undefined;
    if (!isSupported(type)) throw new Unsupported(`type ${truncate(type, 20)}`);
    const [count, usage] = await Promise.all([
      this.#ask([COMMANDS[type].length, name]),
      type === "string" ? null : this.#askOptional(["MEMORY", "USAGE", name, "SAMPLES", MEMORY_SAMPLES], isUnavailable),
    ]);
    const length = this.#integerIn(count);
    this.#checkSize(type === "string" ? length : length * STORED_MEMBER_BYTES_MIN);
    if (type === "string") return { type, length, weight: length };
    const weight = usage === null ? undefined : Math.max(this.#integerIn(usage), length * MEMBER_WEIGHT_MIN);
    return { type, length, weight };
  }

  /** Undefined if the key is gone. */
  async #load(
    name: string,
    measured: Measured,
  ): Promise<(Omit<CopiedKey, "key" | "database" | "name"> & { bytes: number }) | undefined> {
    const { value, ttlMs } =
      measured.type === "string" ? await this.#readString(name) : await this.#readCollection(name, measured);
    if (value === undefined || ttlMs === GONE) return undefined;
    const lifetime = lifetimeOf(ttlMs);
    const stored = encodeValue(value);
    const bytes = Buffer.byteLength(stored);
    this.#checkSize(bytes);
    if (measured.type === "hash" && value instanceof Map) await this.#checkFields(name, [...value.keys()]);
    return {
      value: typeof stored === "string" ? stored : valueOf(stored),
      members: measured.type === "string" ? 0 : measured.length,
      lifetime,
      bytes,
    };
  }

  async #readString(name: string): Promise<Read> {
    const [reply, ttlMs] = await this.#askWithTtl(["GET", name], this.#options.valueBytesMax);
    return { value: reply === null ? undefined : this.#textIn(reply), ttlMs };
  }

  async #readCollection(name: string, { type, length, weight }: Measured): Promise<Read> {
    const members = new Members(type);
    // A score can be longer in the reply than it is stored.
    const bytesMax = this.#options.valueBytesMax + NUMBER_BYTES_MAX * (type === "zset" ? length + 1 : 1);
    let count = weight === undefined ? FIRST_PAGE_MEMBERS : pageMembers(weight / Math.max(length, 1));
    for (let cursor = "0"; ; count = pageMembers(members.bytes / Math.max(members.size, 1))) {
      const range = type === "list" ? [members.size, members.size + count - 1] : [cursor, "COUNT", count];
      const [reply, ttlMs] = await this.#askWithTtl([COMMANDS[type].read, name, ...range.map(String)], bytesMax);
      const [next, items] = this.#pageIn(type === "list" ? ["0", reply] : reply);
      if (!members.add(items)) throw this.#server.connection.notRedis();
      this.#checkSize(members.bytes);
      const isComplete = type === "list" ? items.length < count : next === "0";
      if (isComplete || ttlMs === GONE) return { value: members.value, ttlMs };
      cursor = next;
    }
  }

  /** Without this check, a field that should expire would stay for ever. */
  async #checkFields(name: string, fields: readonly string[]): Promise<void> {
    if (!this.#server.mayExpireFields) return;
    const words = ["HPTTL", name, "FIELDS", String(fields.length), ...fields];
    const times = await this.#askOptional(words, isUnknown, { bytesMax: (fields.length + 1) * NUMBER_BYTES_MAX });
    if (Array.isArray(times) && times.some((time) => Number(time) >= 0)) throw new Unsupported("fields expire");
  }

  #checkSize(bytes: number): void {
    if (bytes > this.#options.valueBytesMax) throw this.#tooLarge();
  }

  #tooLarge(): Unsupported {
    return new Unsupported(`value over ${sizeText(this.#options.valueBytesMax)}`);
  }

  /** PTTL comes second, so it reveals a key that expired before or during the read. */
  async #askWithTtl(words: readonly string[], bytesMax: number): Promise<readonly [reply: Reply, ttlMs: number]> {
    const [reply, ttl] = await Promise.all([
      this.#send(words, { bytesMax }),
      this.#send(["PTTL", words[1] ?? ""], SHORT_REPLY),
    ]);
    if (reply === OVERSIZED) throw this.#tooLarge();
    return [this.#accepted(words, reply), this.#integerIn(this.#accepted(["PTTL"], ttl))];
  }

  /** Null if the server refuses the command in a way that is excused. Then it is not sent again. */
  async #askOptional(
    words: readonly string[],
    isExcused: (reply: ErrorReply) => boolean,
    limits = SHORT_REPLY,
  ): Promise<Reply> {
    const [command = ""] = words;
    if (this.#forbidden.has(command)) return null;
    const reply = await this.#send(words, limits);
    if (!(reply instanceof ErrorReply) || isAboutKey(reply) || !isExcused(reply)) return this.#accepted(words, reply);
    this.#forbidden.add(command);
    return null;
  }

  async #ask(words: readonly string[], limits = SHORT_REPLY): Promise<Reply> {
    return this.#accepted(words, await this.#send(words, limits));
  }

  async #send(words: readonly string[], limits: ReplyLimits): Promise<Reply | typeof OVERSIZED> {
    this.#options.checkCancelled();
    return await this.#server.connection.call(words, limits);
  }

  #accepted([command = "", first]: readonly string[], reply: Reply | typeof OVERSIZED): Reply {
    if (reply === OVERSIZED) throw this.#server.connection.notRedis();
    if (!(reply instanceof ErrorReply)) return reply;
    if (reply.text.startsWith("WRONGTYPE")) throw new TypeChanged("type keeps changing");
    if (command === "SELECT") throw refusal(this.#options.url, `SELECT ${first}`, reply);
    if (isAboutKey(reply) && command !== "SCAN") throw new Unsupported("no permission");
    throw refusal(this.#options.url, command, reply);
  }

  #textIn(reply: Reply | undefined): string {
    if (typeof reply !== "string") throw this.#server.connection.notRedis();
    return reply;
  }

  #integerIn(reply: Reply): number {
    const text = this.#textIn(reply);
    if (!/^(?:\d{1,19}|-[12])$/.test(text)) throw this.#server.connection.notRedis();
    return Number(text);
  }

  #pageIn(reply: Reply): readonly [cursor: string, items: readonly string[]] {
    const [cursor, items]: readonly Reply[] = Array.isArray(reply) ? reply : [];
    if (!Array.isArray(items)) throw this.#server.connection.notRedis();
    return [this.#textIn(cursor), items.map((item: Reply) => this.#textIn(item))];
  }
}

const SHORT_REPLY: ReplyLimits = { bytesMax: 1024 };
/** What PTTL returns for a key that does not exist, and for one without an expiry. */
const GONE = -2;
const PERSISTENT = -1;

interface Read {
  /** Undefined if the key is gone. */
  readonly value: Value | undefined;
  readonly ttlMs: number;
}

function isSupported(type: string): type is Type {
  return Object.hasOwn(COMMANDS, type);
}

/** Whether the server does not have the command. */
function isUnknown({ text }: ErrorReply): boolean {
  return text.startsWith("ERR");
}

function isUnavailable(reply: ErrorReply): boolean {
  return isUnknown(reply) || isDeniedByAcl(reply);
}

/** Whether an ACL allows the command, but not on this key. */
function isAboutKey({ text }: ErrorReply): boolean {
  return /^NOPERM .*permissions to access/i.test(text);
}

function pageMembers(memberBytes: number): number {
  return Math.ceil(PAGE_BYTES / Math.max(memberBytes, MEMBER_WEIGHT_MIN));
}

/** @throws Unsupported */
function clusterKeyOf(database: number, name: string): string {
  if (database >= DATABASES) throw new Unsupported(`database above ${DATABASES - 1}`);
  if (name === "") throw new Unsupported("key is empty");
  const bytesMax = KEY_BYTES_MAX - prefixOf(database).length;
  if (name.length > bytesMax) throw new Unsupported(`key over ${bytesMax} bytes`);
  if (textOf(name) === undefined) throw new Unsupported("key is not UTF-8");
  try {
    const key = keyIn(database, name);
    checkKey(key);
    return key;
  } catch {
    throw new Unsupported("key is reserved");
  }
}

/** @param ttlMs What PTTL has just returned. @throws Unsupported */
function lifetimeOf(ttlMs: number): CopiedKey["lifetime"] {
  if (ttlMs === PERSISTENT) return () => ({});
  if (ttlMs <= TTL_MS_MAX) {
    const endMs = monotonicMs() + ttlMs;
    return () => ({ ttlMs: Math.max(1, Math.floor(endMs - monotonicMs())) });
  }
  const expiresAt = Date.now() + ttlMs;
  if (expiresAt > TIME_MS_MAX) throw new Unsupported("expiry is too late");
  return () => ({ expiresAt });
}

/** Collects the pages of a collection. A scan may return a member twice. */
class Members {
  /** A lower bound for the size of the stored value. */
  bytes = 0;
  readonly #type: Type;
  readonly #items: string[] = [];
  /** For a set, the values are empty. */
  readonly #pairs = new Map<string, string>();

  constructor(type: Type) {
    this.#type = type;
  }

  get size(): number {
    return this.#items.length + this.#pairs.size;
  }

  /** Undefined if there are no members. */
  get value(): Value | undefined {
    if (this.size === 0) return undefined;
    if (this.#type === "list") return this.#items;
    if (this.#type === "set") return new Set(this.#pairs.keys());
    if (this.#type === "hash") return this.#pairs;
    return new Map(Array.from(this.#pairs, ([member, score]) => [member, scoreOf(score)]));
  }

  /** @returns whether the page is well-formed */
  add(page: readonly string[]): boolean {
    const width = this.#type === "hash" || this.#type === "zset" ? 2 : 1;
    for (let at = 0; at < page.length; at += width) {
      const [member = "", value = ""] = page.slice(at, at + width);
      if (this.#type === "zset" && Number.isNaN(scoreOf(value))) return false;
      if (!this.#pairs.has(member))
        this.bytes += STORED_MEMBER_BYTES_MIN + member.length + (this.#type === "hash" ? value.length : 0);
      if (this.#type === "list") this.#items.push(member);
      else this.#pairs.set(member, value);
    }
    return page.length % width === 0;
  }
}

function scoreOf(text: string): number {
  return Number(text.replace("inf", "Infinity"));
}

/** A semaphore for bytes. A request that exceeds the whole budget runs alone. */
class ByteBudget {
  readonly #waiting: { readonly bytes: number; readonly grant: (bytes: number) => void }[] = [];
  #usedBytes = 0;

  take(bytes: number): Promise<number> {
    return new Promise((grant) => {
      this.#waiting.push({ bytes, grant });
      this.#grant();
    });
  }

  /** Changes what a holder has, without waiting. @returns `bytes` */
  correct(heldBytes: number, bytes: number): number {
    this.#usedBytes += bytes - heldBytes;
    this.#grant();
    return bytes;
  }

  #grant(): void {
    for (let next = this.#waiting[0]; next !== undefined; next = this.#waiting[0]) {
      if (this.#usedBytes > 0 && this.#usedBytes + next.bytes > BYTES_IN_FLIGHT_MAX) return;
      this.#usedBytes += next.bytes;
      this.#waiting.shift();
      next.grant(next.bytes);
    }
  }
}
