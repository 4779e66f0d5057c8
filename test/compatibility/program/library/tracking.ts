// Loads every entry of the package, and notes the functions, methods and options that are used.
//
// A class is public if it is exported, or if a public function returns an instance. Its methods are
// wrapped then. A call counts only if it comes from the program, not from the library itself.
import { readdirSync } from "node:fs";
import path from "node:path";
import type * as Embedded from "../../../../coordinator/embedded/embedded.ts";
import type * as Testing from "../../../../coordinator/testing/cluster.ts";
import type * as BetterAuth from "../../../../shared/client/adapters/better-auth.ts";
import type * as Bullmq from "../../../../shared/client/adapters/bullmq.ts";
import type * as Keyv from "../../../../shared/client/adapters/keyv.ts";
import type * as RateLimit from "../../../../shared/client/adapters/rate-limit.ts";
import type * as Session from "../../../../shared/client/adapters/session.ts";
import type * as Unstorage from "../../../../shared/client/adapters/unstorage.ts";
import type * as Client from "../../../../shared/client/client.ts";
import { fieldsSeen, offer, use } from "../answers.ts";
import { BUILD, importOfBuild, readOfBuild } from "../build.ts";

export interface Library {
  readonly ".": typeof Client;
  readonly "./embedded": typeof Embedded;
  readonly "./testing": typeof Testing;
  readonly "./keyv": typeof Keyv;
  readonly "./session": typeof Session;
  readonly "./rate-limit": typeof RateLimit;
  readonly "./unstorage": typeof Unstorage;
  readonly "./bullmq": typeof Bullmq;
  readonly "./better-auth": typeof BetterAuth;
}

/** That entry imports its library, which run.ts supplies if test/clients/install has brought it. */
export const HAS_BETTER_AUTH = process.execArgv.some((argument) => argument.includes("better-auth"));

type Callable = (...args: unknown[]) => unknown;

const PROGRAM = new URL("../", import.meta.url).href;
/** The call that has to use the options of an interface. A new interface needs a row. */
const CALLS: Readonly<Record<string, string>> = {
  AdapterOptions: "KeyvStore",
  Bounds: "KvClient.increment",
  ClusterOptions: "startCluster",
  CollectionOptions: "KvClient.collection",
  Conditions: "KvClient.put",
  ConnectOptions: "connect",
  CountOptions: "KvClient.count",
  DeleteOptions: "KvClient.delete",
  DriverOptions: "default",
  ExpireOptions: "KvClient.expire",
  IncrementOptions: "KvClient.increment",
  ListOptions: "TenantRecords.list",
  LiveOptions: "KvClient.live",
  LockOptions: "KvClient.lock",
  OpenOptions: "open",
  OperationOptions: "KvClient.get",
  PortOptions: "open",
  PutOptions: "KvClient.put",
  RangeOptions: "TenantRecords.count",
  ReadOptions: "Stream.read",
  RecordOptions: "TenantRecords.get",
  RecordWriteOptions: "TenantRecords.insert",
  ScanOptions: "KvClient.scan",
  ScanPageOptions: "KvClient.scanPage",
  SessionStoreOptions: "SessionStore",
  StreamOptions: "KvClient.stream",
  UpkeepOptions: "Collection.prepare",
  WatchOptions: "KvClient.watch",
};
const tracked = new WeakSet<object>();

export async function loadLibrary(): Promise<Library> {
  const { exports } = JSON.parse(readOfBuild("package.json")) as {
    exports: Record<string, { import?: { default: string } }>;
  };
  const library: Record<string, object> = {};
  for (const [entry, target] of Object.entries(exports)) {
    if (target.import === undefined || (entry === "./better-auth" && !HAS_BETTER_AUTH)) continue;
    const members = Object.entries(await importOfBuild<Record<string, Callable>>(target.import.default));
    const module = {};
    for (const [name, member] of members) {
      const feature = `export ${name} of ${entry}`;
      offer(feature);
      if (member.prototype) trackMembers(member.prototype as object, name);
      const exported = typeof member === "function" ? noting(member, name) : member;
      Object.defineProperty(module, name, { get: () => (use(feature), exported) });
    }
    library[entry] = module;
  }
  offerOptions();
  return library as unknown as Library;
}

function offerOptions(): void {
  const adapters = readdirSync(path.join(BUILD, "shared/client/adapters")).filter((name) => name.endsWith(".ts"));
  const sources = [
    // Up to 0.8.0.
    "shared/client/options.ts",
    "shared/client/collections/types.ts",
    // Since then.
    "shared/client/values/options.ts",
    "shared/client/collections/model/types.ts",
    "shared/client/embedded/options.ts",
    "coordinator/testing/test-cluster.ts",
    "coordinator/testing/cluster.ts",
    ...adapters.map((name) => `shared/client/adapters/${name}`),
  ];
  const text = sources.map((file) => sourceOf(file)).join("\n");
  const interfaces = /^export interface (\w+Options|Conditions|Bounds)\b[^{]*\{$(.*?)^\}/gms;
  for (const [, type = "", body = ""] of text.matchAll(interfaces))
    for (const [, option] of body.matchAll(/^ {2}(?:readonly )?(\w+)\??[:(]/gm))
      offer(`${CALLS[type] ?? type} {${option}}`);
}

/** Empty if an earlier release has its options in another file. */
function sourceOf(file: string): string {
  try {
    return readOfBuild(file);
  } catch {
    return "";
  }
}

/** For an object that the library passes to a callback, or one without a class. */
export function track<Value>(value: Value, name?: string): Value {
  if (typeof value !== "object" || value === null) return value;
  if (name !== undefined) trackMembers(value, name);
  else if (isOfTheLibrary(value)) {
    trackMembers(Object.getPrototypeOf(value) as object, value.constructor.name);
    for (const field of Object.keys(value)) fieldsSeen.add(`${value.constructor.name}.${field}`);
  }
  return value;
}

/** Node.js has classes of its own, such as AbortSignal, but these are global. */
function isOfTheLibrary({ constructor: type }: object): boolean {
  return typeof type === "function" && String(type).startsWith("class ") && Reflect.get(globalThis, type.name) !== type;
}

function trackMembers(holder: object, owner: string): void {
  if (tracked.has(holder)) return;
  tracked.add(holder);
  for (const name of Reflect.ownKeys(holder)) {
    const member = Object.getOwnPropertyDescriptor(holder, name) as { value?: Callable; get?: Callable };
    const kind = member.get ? "get" : "value";
    if (name === "constructor" || typeof member[kind] !== "function") continue;
    const feature = `${owner}.${typeof name === "symbol" ? name.description : name}`;
    offer(feature);
    Object.defineProperty(holder, name, { ...member, [kind]: noting(member[kind] as Callable, feature) });
  }
}

function noting(original: Callable, feature: string): Callable {
  const note = (args: unknown[]): void => {
    // Below the heading are this function, the trap, and its caller.
    if (!new Error().stack?.split("\n")[3]?.includes(PROGRAM)) return;
    const options = args.filter((arg) => arg?.constructor === Object).flatMap((arg) => Object.keys(arg as object));
    use(feature, ...options.map((option) => `${feature} {${option}}`));
  };
  return new Proxy(original, {
    construct(target, args: unknown[]) {
      note(args);
      return Reflect.construct(target, args) as object;
    },
    apply(target, self, args: unknown[]) {
      note(args);
      const result = Reflect.apply(target, self, args);
      if (result instanceof Promise) result.then(track, () => {});
      return track(result);
    },
  });
}
