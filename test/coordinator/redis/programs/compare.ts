// Runs a program on the port and on Redis. It compares every reply, the type, value and expiry of
// the keys that each step names, and all keys at the end.
//
// The port gets each step first, because Redis must not get what the port refuses.
import { isDeepStrictEqual } from "node:util";
import { databaseOf, prefixOf } from "../../../../coordinator/redis/keyspace/databases.ts";
import { binaryOf } from "../../../../coordinator/redis/resp.ts";
import type { Servers } from "../servers.ts";
import { Connection, itemsOf, textOf, type Typed } from "./connection.ts";
import { isOvertaken, isRefusal, isValidKey, judge, nameOf, type Request, storedBytes } from "./differences.ts";
import { type Command, type Program, requestsOf } from "./program.ts";
import { DATABASES, Speller } from "./words.ts";
import { toArray } from "../../../support/to-array.ts";

/** A connection to each server. */
class Pair {
  readonly real: Connection;
  readonly ours: Connection;
  /** The requests since MULTI. */
  queued: Request[] = [];
  /** The keys of the last WATCH, by their names in the cluster, and what they held then. */
  watched: readonly (readonly [key: string, state: unknown])[] = [];

  constructor({ realPort, ourPort }: Servers) {
    this.real = new Connection(realPort);
    this.ours = new Connection(ourPort);
  }

  async send(...commands: readonly (readonly string[])[]): Promise<[real: Typed[], ours: Typed[]]> {
    return await Promise.all([this.real.send(...commands), this.ours.send(...commands)]);
  }

  close(): void {
    this.real.close();
    this.ours.close();
  }
}

const READ: Readonly<Record<string, (key: string) => string[]>> = {
  string: (key) => ["get", key],
  hash: (key) => ["hgetall", key],
  set: (key) => ["smembers", key],
  zset: (key) => ["zrange", key, "0", "-1", "withscores"],
  list: (key) => ["lrange", key, "0", "-1"],
};

/** Both servers are empty before and after. @throws Error on the first difference */
export async function compare(program: Program, servers: Servers): Promise<void> {
  const run = new Run(servers, new Speller(program.hasOneKey));
  try {
    await run.all(program);
  } finally {
    await run.close();
  }
}

class Run {
  readonly #servers: Servers;
  readonly #clients: readonly Pair[];
  /** For each database that the program has used. */
  readonly #observers = new Map<number, Pair>();
  readonly #speller: Speller;
  #bytes = 0;
  /** What Redis holds, by the names in the cluster. */
  readonly #states = new Map<string, unknown>();
  #stored: readonly string[] | undefined;

  constructor(servers: Servers, speller: Speller) {
    this.#servers = servers;
    this.#speller = speller;
    this.#clients = [new Pair(servers), new Pair(servers)];
  }

  async all({ database, protocols, groups }: Program): Promise<void> {
    const observer = await this.#observer(database);
    for (const client of this.#clients) await this.#logIn(client);
    await Promise.all(
      this.#clients.map((client, at) => client.send(["hello", String(protocols[at])], ["select", String(database)])),
    );
    for (const step of groups.flat()) {
      if ("lapse" in step) {
        const keys = this.#speller.spell(step.lapse);
        await observer.send(["pexpire", ...keys, "1"]);
        while ((await observer.send(["exists", ...keys])).flat().includes(":1"));
        await this.#compareKeys(keys);
      } else if (!(await this.#send(this.#clients[step.client] as Pair, step.send))) return;
    }
    await this.#compareKeyspace();
  }

  async close(): Promise<void> {
    for (const pair of [...this.#clients, ...this.#observers.values()]) pair.close();
    const real = new Connection(this.#servers.realPort);
    await real.send(["flushall"]);
    real.close();
    await this.#servers.kv.deleteMany(this.#stored ?? (await this.#scan()));
  }

  async #observer(database: number): Promise<Pair> {
    const known = this.#observers.get(database);
    if (known !== undefined) return known;
    const pair = new Pair(this.#servers);
    this.#observers.set(database, pair);
    await this.#logIn(pair);
    await pair.send(["select", String(database)]);
    return pair;
  }

  async #logIn({ ours }: Pair): Promise<void> {
    const { token } = this.#servers;
    if (token !== undefined) await ours.send(["auth", token]);
  }

  /** Returns whether the program can continue. */
  async #send(client: Pair, commands: readonly Command[]): Promise<boolean> {
    const requests = commands.flatMap((command) => requestsOf(command, this.#speller));
    const ours = await client.ours.send(...requests.map(({ words }) => words));
    const calls = callsOf([...client.queued, ...requests]);
    for (const words of callsOf(requests)) this.#bytes += storedBytes(words);
    const declared = [...client.queued, ...requests].flatMap(declaredKeys);
    const usage = { keys: new Set([...this.#speller.keys, ...declared]), bytes: this.#bytes };
    const refused = requests.map((request, at) => isRefusal(request, ours[at] ?? "", usage));
    const real = await client.real.send(
      ...requests.map(({ words, onRedis = words }, at) => (refused[at] === true ? insteadOf(words) : onRedis)),
    );
    for (const [at, request] of requests.entries()) {
      const [realReply = "", ourReply = ""] = [real[at], ours[at]];
      const name = nameOf(request.words);
      if (name === "watch" && refused[at] === true) return false;
      // WATCH does not notice a write that leaves a key as it was.
      if (name === "exec" && isNil(realReply) && !isNil(ourReply) && this.#isUnchanged(client)) return false;
      const isExcused = refused[at] === true || (at < requests.length - 1 && isOvertaken(request, realReply, ourReply));
      const verdict = isExcused ? "same" : judge(request, realReply, ourReply, client.queued);
      if (verdict === "diverged") return false;
      if (verdict === "wrong") throw difference(request.words, realReply, ourReply);
      if (realReply === "+QUEUED") client.queued.push(request);
      else if (name === "multi" && realReply === "+OK") client.queued = [];
      else if (name === "watch" && realReply === "+OK")
        client.watched = await this.#statesOf(client, request.words.slice(1));
    }
    await this.#observe(calls);
    return true;
  }

  #isUnchanged({ watched }: Pair): boolean {
    return watched.every(([key, state]) => isDeepStrictEqual(this.#states.get(key), state));
  }

  async #statesOf(client: Pair, keys: readonly string[]): Promise<Pair["watched"]> {
    const [info] = await client.real.send(["client", "info"]);
    const prefix = prefixOf(Number(/ db=(\d+)/.exec(textOf(info))?.[1]));
    return keys.map((key) => [prefix + key, this.#states.get(prefix + key)]);
  }

  /** Compares the keys that these commands may have changed. */
  async #observe(calls: readonly (readonly string[])[]): Promise<void> {
    for (const words of calls) {
      const database = nameOf(words) === "reset" ? 0 : nameOf(words) === "select" ? Number(words[1]) : -1;
      if (DATABASES.includes(database)) await this.#observer(database);
    }
    const named = new Set(calls.flat());
    const hasFlush = calls.some((words) => nameOf(words).startsWith("flush"));
    await this.#compareKeys([...this.#speller.keys].filter((key) => hasFlush || named.has(key)));
  }

  async #compareKeys(keys: readonly string[]): Promise<void> {
    for (const [database, observer] of this.#observers) {
      const valid = keys.filter(isValidKey);
      const types = await observer.real.send(...valid.map((key) => ["type", key]));
      const reads = valid.map((key, at) =>
        [["pexpiretime", key], READ[textOf(types[at])]?.(key) ?? []].filter(({ length }) => length > 0),
      );
      const [real, ours] = await observer.send(...reads.flat());
      for (const [at, words] of reads.flat().entries())
        if (judge({ words }, real[at] ?? "", ours[at] ?? "") !== "same")
          throw difference([`afterwards, in database ${database}:`, ...words], real[at], ours[at]);
      for (const [at, key] of valid.entries()) {
        const state = real.splice(0, reads[at]?.length);
        this.#states.set(prefixOf(database) + key, state.length > 1 ? state : undefined);
      }
    }
  }

  async #compareKeyspace(): Promise<void> {
    const real: string[] = [];
    for (const [database, observer] of this.#observers) {
      const [keys] = await observer.real.send(["keys", "*"]);
      real.push(...itemsOf(keys).map((key) => prefixOf(database) + textOf(key)));
    }
    this.#stored = await this.#scan();
    const ours = this.#stored.filter((key) => databaseOf(key) >= 0).map(binaryOf);
    if (!isDeepStrictEqual(real.toSorted(), ours.toSorted())) throw difference(["all keys"], real, ours);
    await this.#compareKeys([...this.#speller.keys]);
  }

  async #scan(): Promise<string[]> {
    return await toArray(this.#servers.kv.scan({ pageKeys: 1_000 }));
  }
}

function isNil(reply: Typed): boolean {
  return typeof reply === "string" && reply.startsWith("_");
}

function callsOf(requests: readonly Request[]): (readonly string[])[] {
  return requests.flatMap(({ words, calls = [words] }) => calls);
}

/** What Redis gets in place of a request that the port has refused. */
function insteadOf(words: readonly string[]): readonly string[] {
  return nameOf(words) === "exec" ? ["discard"] : ["ping"];
}

function difference(words: readonly string[], real: unknown, ours: unknown): Error {
  const cut = (_name: string, value: unknown): unknown => {
    if (typeof value === "string" && value.length > 200) return `${value.slice(0, 160)}… (${value.length} bytes)`;
    return Array.isArray(value) && value.length > 20
      ? [...(value.slice(0, 20) as unknown[]), `… (${value.length} items)`]
      : value;
  };
  const [request, expected, actual] = [words, real, ours].map((each) => JSON.stringify(each, cut));
  return new Error(`${request}\n  Redis:    ${expected}\n  Holdfast: ${actual}`);
}

/** A script's number of keys can turn any word into a key. */
function declaredKeys({ words }: Request): string[] {
  return nameOf(words).startsWith("eval") ? words.slice(3, 3 + Math.max(0, Number(words[2]))) : [];
}
