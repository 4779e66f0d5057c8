// Every way in which the client library reads or writes a named key. A put, for example, can go
// through `put`, `putJson`, `putMany`, a commit or a transaction, and each takes its own path to
// the key's place in the order (C3). Results get the form of the leader's answers.
import type {
  Atomic,
  DeleteOptions,
  Entry,
  Found,
  KvClient,
  OperationOptions,
  PutOptions,
  Transaction,
} from "../../../../shared/client/client.ts";
import type { OperationMessage } from "../../../../shared/client/requests/retries/retry.ts";
import { KvError } from "../../../../shared/errors.ts";
import type { Level } from "../../../../shared/protocol/operations.ts";
import { chance, pick, type Random } from "../../world/random.ts";
import { textOf } from "../operations.ts";

export type KeyMessage = Exclude<OperationMessage, { readonly op: "scan" }>;

export type Reply = {
  readonly version?: string | undefined;
  readonly value?: string | null;
  readonly applied?: boolean;
  /** The call does not return the value that the history needs. */
  readonly isPartial?: boolean;
  /** The version that a failed check has found. The other fields are from a later get. */
  readonly checked?: string;
};

export interface Call {
  readonly way: string;
  /** Whether the library promises that it keeps its place among the calls on its key. */
  readonly isOrdered: boolean;
  /** Commits have no level of their own. */
  readonly level: Level;
  readonly reply: Promise<Reply>;
}

/** Undefined: this way cannot express the operation, and has sent nothing. */
type Way = (kv: KvClient, message: KeyMessage, random: Random) => Promise<Reply> | undefined;

/** They cover ranges, have keys of their own, or touch no key. */
type OtherMember =
  | "scan"
  | "scanPage"
  | "deletePrefix"
  | "count"
  | "watch"
  | "live"
  | "watchQuery"
  | "outside"
  | "lock"
  | "stream"
  | "collection"
  | "close"
  | "isReachable";
/** `send` combines `prefix` with all others. A new method is a type error until it is listed. */
type KeyMethod = Exclude<keyof KvClient, OtherMember | "prefix" | symbol>;

const METHODS: Readonly<Record<KeyMethod, Way>> = {
  get: (kv, message) => (message.op === "get" ? kv.get(message.key, optionsOf(message)).then(ofEntry) : undefined),
  getMany: (kv, message) =>
    message.op === "get" ? kv.getMany([message.key], optionsOf(message)).then(only).then(ofEntry) : undefined,
  put: (kv, message) =>
    message.op === "put" ? kv.put(message.key, textOf(message.value), putOptionsOf(message)) : undefined,
  putJson: (kv, message) =>
    message.op === "put"
      ? kv.putJson(message.key, JSON.parse(textOf(message.value)), putOptionsOf(message))
      : undefined,
  putMany: (kv, message) =>
    message.op === "put"
      ? kv.putMany([[message.key, textOf(message.value)]], putOptionsOf(message)).then(only)
      : undefined,
  delete: (kv, message) =>
    message.op === "delete" ? kv.delete(message.key, deleteOptionsOf(message)).then(ofFound) : undefined,
  deleteMany: (kv, message) =>
    message.op === "delete"
      ? kv.deleteMany([message.key], deleteOptionsOf(message)).then(only).then(ofFound)
      : undefined,
  append: (kv, message) =>
    message.op === "append" ? kv.append(message.key, textOf(message.value), optionsOf(message)) : undefined,
  expire: (kv, message) => {
    if (message.op !== "expire") return undefined;
    const { key, ttlMs, expiresAt, previous } = message;
    const when = expiresAt === undefined ? { ttlMs } : { expiresAt: new Date(expiresAt) };
    return kv.expire(key, { ...optionsOf(message), ...when, previous }).then(ofFound);
  },
  increment: (kv, message) => {
    if (message.op !== "increment") return undefined;
    const options = { ...optionsOf(message), ...boundsOf(message), ttlMs: message.ttlMs };
    const counter = kv.increment(message.key, BigInt(message.by ?? 1), options);
    return counter.then(({ value, ...rest }) => ({ ...rest, value: String(value) }));
  },
  atomic: (kv, message, random) =>
    message.op === "get" ? readByCheck(kv, message.key) : commit(kv.atomic(), message, random),
  transaction: (kv, message, random) => {
    if (message.op === "get") return kv.transaction((tx) => tx.get(message.key)).then(ofEntry);
    const change = changeOf(message, random);
    if (!change) return undefined;
    return kv.transaction(change).then(() => ({ isPartial: message.op === "increment" }));
  },
};

const WAYS: readonly (readonly [name: string, way: Way])[] = Object.entries<Way>({
  ...METHODS,
  "atomic with another key": (kv, message, random) =>
    commit(kv.atomic().put(`beside-${message.key}`, "1"), message, random),
  "atomic with a message": (kv, message, random) =>
    commit(kv.atomic().add(kv.stream("log"), message.key), message, random),
  "putMany of an iterator": (kv, message) =>
    message.op === "put"
      ? kv.putMany(lazily([message.key, textOf(message.value)] as const), putOptionsOf(message)).then(only)
      : undefined,
});
/** They name their keys over time (docs/guarantees.md). */
const UNORDERED: readonly string[] = ["transaction", "putMany of an iterator"];

/** Sends the operation in a random one of its ways. The value of a put must be JSON. */
export function send(kv: KvClient, message: KeyMessage, random: Random): Call {
  const [client, asked] = chance(random, 0.2)
    ? [kv.prefix(message.key.slice(0, 1)), { ...message, key: message.key.slice(1) }]
    : [kv, message];
  for (;;) {
    const [way, attempt] = pick(random, WAYS) as (typeof WAYS)[number];
    const reply = attempt(client, asked, random);
    const level = way.startsWith("atomic") ? "quorum" : (message.consistency ?? "quorum");
    if (reply) return { way, isOrdered: !UNORDERED.includes(way), level, reply };
  }
}

function commit(atomic: Atomic, message: KeyMessage, random: Random): Promise<Reply> | undefined {
  const required = chance(random, 0.5) ? checkOf(message) : undefined;
  const change = changeOf(message, random, required === undefined);
  if (!change) return undefined;
  if (required !== undefined) atomic.check(message.key, required);
  change(atomic);
  return atomic
    .commit({ timeoutMs: message.timeoutMs })
    .then(({ version }) => ({ version, isPartial: message.op === "increment" }));
}

/** A commit that only checks is a read: the key is absent, or the error has its version. */
async function readByCheck(kv: KvClient, key: string): Promise<Reply> {
  try {
    await kv.atomic().check(key, null).commit();
    return { value: null };
  } catch (error) {
    if (!(error instanceof KvError) || error.code !== "CONDITION_FAILED") throw error;
    return { ...ofEntry(await kv.get(key)), checked: String(error.details["version"]) };
  }
}

/** The operation as a part of a commit or a transaction. */
function changeOf(
  message: KeyMessage,
  random: Random,
  withCondition = true,
): ((changes: Atomic | Transaction) => unknown) | undefined {
  const { key } = message;
  if (message.op === "increment")
    return (changes) => changes.increment(key, BigInt(message.by ?? 1), { ...boundsOf(message), ttlMs: message.ttlMs });
  if (message.op !== "put" && message.op !== "delete") return undefined;
  if (message.previous === true) return undefined;
  const { consistency: _level, timeoutMs: _timeout, ...conditions } = withCondition ? conditionsOf(message) : {};
  if (message.op === "delete") return (changes) => changes.delete(key, conditions);
  const options = { ...conditions, ifAbsent: withCondition && message.ifAbsent, ttlMs: message.ttlMs };
  const value = textOf(message.value);
  if (chance(random, 0.5)) return (changes) => changes.put(key, value, options);
  return (changes) => changes.putJson(key, JSON.parse(value), options);
}

/** The version that the operation requires. Null: the key must be absent. */
function checkOf(message: KeyMessage): string | null | undefined {
  if ("ifAbsent" in message) return null;
  return "ifVersion" in message ? message.ifVersion : undefined;
}

type MessageOf<Name extends KeyMessage["op"]> = Extract<KeyMessage, { readonly op: Name }>;

function optionsOf({ consistency, timeoutMs }: KeyMessage): OperationOptions {
  return { consistency, timeoutMs };
}

function conditionsOf(
  message: MessageOf<"put" | "delete">,
): OperationOptions & Pick<PutOptions, "ifVersion" | "ifValue"> {
  const { ifVersion, ifValue } = message;
  return {
    ...optionsOf(message),
    ...(ifVersion !== undefined && { ifVersion }),
    ...(ifValue !== undefined && { ifValue: textOf(ifValue) }),
  };
}

function putOptionsOf(message: MessageOf<"put">): PutOptions {
  return { ...conditionsOf(message), ifAbsent: message.ifAbsent, ttlMs: message.ttlMs, previous: message.previous };
}

function deleteOptionsOf(message: MessageOf<"delete">): DeleteOptions {
  return { ...conditionsOf(message), previous: message.previous };
}

function boundsOf({ max }: MessageOf<"increment">): { readonly max?: bigint } {
  return max === undefined ? {} : { max: BigInt(max) };
}

function ofEntry(entry: Entry | null): Reply {
  return entry ? { value: entry.text(), version: entry.version } : { value: null };
}

function ofFound(found: Found): Reply {
  if (found.version === undefined) throw new KvError("NOT_FOUND", "there was nothing to change");
  return found;
}

function only<Value>([result]: readonly PromiseSettledResult<Value>[]): Value {
  if (result?.status !== "fulfilled") throw result?.reason;
  return result.value;
}

function* lazily<Item>(item: Item): Generator<Item> {
  yield item;
}
