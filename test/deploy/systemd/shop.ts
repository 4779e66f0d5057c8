// The application of the page. It writes new keys at a steady rate, through the library, REST and
// the Redis port, and remembers those that were confirmed.
import assert from "node:assert/strict";
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { text } from "node:stream/consumers";
import { connect as connectTls, type TLSSocket } from "node:tls";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import type { TlsMaterial } from "../../../shared/net/sockets.ts";
import { load } from "../../clients/packages.ts";
import type { Caller } from "../../simulation/workloads/everyday-calls.ts";
import { SteadyCalls } from "../../support/load/steady-calls.ts";
import { PATIENT } from "../../support/patient.ts";

const COORDINATORS = ["db1.example", "db2.example"];
/** As in the page's example for REST. */
const CONNECT_MS = 5_000;

export interface Credentials {
  readonly token: string;
  readonly tls: TlsMaterial;
}

interface Redis {
  set(key: string, value: string): Promise<unknown>;
  eval(script: string, keys: number): Promise<unknown>;
  on(event: "error", listener: () => void): void;
  disconnect(): void;
}

export class Shop implements AsyncDisposable {
  readonly confirmed: string[] = [];
  readonly calls: SteadyCalls;
  readonly redis: Redis;
  readonly #kv: KvClient;

  static async start(credentials: Credentials): Promise<Shop> {
    return new Shop(await connectLibrary(credentials), credentials);
  }

  private constructor(kv: KvClient, credentials: Credentials) {
    this.#kv = kv;
    this.redis = connectRedis(credentials);
    this.calls = new SteadyCalls({
      library: this.#writer("library", (key) => kv.put(key, key)),
      REST: this.#writer("rest", (key, number) => putOverRest(credentials, key, number)),
      Redis: this.#writer("redis", (key) => this.redis.set(key, key)),
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.redis.disconnect();
    await this.calls[Symbol.asyncDispose]();
    await this.#kv.close();
  }

  #writer(prefix: string, write: (key: string, number: number) => Promise<unknown>): Caller {
    const call = async (number: number): Promise<void> => {
      const key = `${prefix}:${number}`;
      await write(key, number);
      this.confirmed.push(key);
    };
    return { call };
  }
}

/** @returns those of the keys that the cluster lacks */
export async function missingOf(keys: readonly string[], credentials: Credentials): Promise<string[]> {
  await using kv = await connectLibrary(credentials);
  const missing = new Set(keys);
  for await (const entry of kv.scan({ values: true })) if (entry.text() === entry.key) missing.delete(entry.key);
  return [...missing];
}

function connectLibrary(credentials: Credentials): Promise<KvClient> {
  const addresses = COORDINATORS.map((host) => `${host}:7401`);
  return connect(addresses, { ...credentials, ...PATIENT });
}

/** While the port restarts, ioredis keeps its commands, and connects again. */
export function connectRedis({ token, tls }: Credentials): Redis {
  const Client = load<new (options: object) => Redis>("ioredis");
  const patient = { maxRetriesPerRequest: null, commandTimeout: PATIENT.timeoutMs };
  const redis = new Client({ host: "app1.example", password: token, tls: { ca: tls.ca }, ...patient });
  redis.on("error", () => {}); // of a connection, and not of a command
  return redis;
}

/** The coordinators take turns. A request is sent once, to the first that accepts a connection. */
async function putOverRest({ token, tls }: Credentials, key: string, number: number): Promise<void> {
  const [first = "", second = ""] = number % 2 === 0 ? COORDINATORS : COORDINATORS.toReversed();
  const [host, socket] = await reach(first, tls).catch(() => reach(second, tls));
  const sent = request(`https://${host}:8001/keys/${key}`, {
    method: "PUT",
    headers: { authorization: `Bearer ${token}` },
    createConnection: () => socket,
    signal: AbortSignal.timeout(PATIENT.timeoutMs),
  });
  const [response] = (await once(sent.end(key), "response").catch((error: Error) => {
    throw new Error(`no answer from ${host}: ${error.message}`);
  })) as [IncomingMessage];
  const body = await text(response);
  assert.equal(response.statusCode, 200, `${host} answered ${response.statusCode}: ${body}`);
}

async function reach(host: string, tls: TlsMaterial): Promise<[string, TLSSocket]> {
  const socket = connectTls({ host, port: 8001, ...tls });
  try {
    await once(socket, "connect", { signal: AbortSignal.timeout(CONNECT_MS) });
    await once(socket, "secureConnect", { signal: AbortSignal.timeout(PATIENT.timeoutMs) });
    return [host, socket];
  } catch (error) {
    socket.destroy();
    throw error;
  }
}
