// Runs batches of Lua scripts, inside a worker thread that thread.ts starts.
//
// `redis.call` runs commands on the keys that came with the batch. For any other key, the thread
// either guesses that it is absent and reports it as missing, or waits for it (see eval.ts).
//
// Each application has a VM of its own. A VM keeps compiled scripts by their SHA-1, and an
// application can store any text under a SHA-1. Its heap also has the garbage of earlier scripts.
import { type MessagePort, parentPort, receiveMessageOnPort, workerData } from "node:worker_threads";
import { KvError } from "../../../shared/errors.ts";
import { ATOMIC_CHECKED_KEYS_MAX, ATOMIC_BATCH_KEYS } from "../../../shared/limits.ts";
import type { Args } from "../arguments.ts";
import type { Item } from "../keyspace/values.ts";
import { type Items, WorkingSet } from "../keyspace/working-set.ts";
import type { Message } from "../pubsub/outbox.ts";
import { failureOf } from "../replies.ts";
import { RedisError, type Reply, replyBytes } from "../resp.ts";
import { type BatchKeys, type CommandOptions, ScriptCommands } from "./script-commands.ts";
import { PASSED_BYTES_MAX, ScriptHost } from "./script-host.ts";
import { parseShebang } from "./source.ts";
import { LuaVm } from "./vm.ts";

/** EVAL or EVALSHA. */
export interface ScriptCall extends CommandOptions {
  readonly sha: string;
  readonly keys: Args;
  readonly argv: Args;
  /** Undefined for EVALSHA until it runs, and then if no script has this SHA-1. */
  readonly text: string | undefined;
}

export interface ScriptRequest {
  /** They run in order. */
  readonly scripts: readonly ScriptCall[];
  /** The keys loaded so far. */
  readonly items: Items;
  /** Whether to wait for other keys. Default: guess that they are absent. */
  readonly waits?: boolean;
  /** Identifies the application. Default: the scripts are an operator's. */
  readonly owner?: string;
}

export interface ScriptAnswer {
  /** Fewer than the scripts if keys are missing, or if the results are too large for one batch. */
  readonly replies: readonly Reply[];
  /** What each script has published. */
  readonly messages: readonly (readonly Message[])[];
  readonly changes: Items;
  readonly read: ReadonlySet<string>;
  /** Keys that a script read but that were not loaded. If there are any, discard the result. */
  readonly missing: ReadonlySet<string>;
}

export type WorkerMessage = "ready" | { readonly waitsFor: readonly string[] } | ScriptAnswer;

/** How a waiting thread gets its keys. */
export interface WorkerData {
  /** Receives their `Items`, or null if they cannot be read. */
  readonly port: MessagePort;
  /** Becomes 1 once the port has a message. */
  readonly signal: Int32Array;
}

/** After a wrong guess, a script may go on to keys that it does not really need. */
const GUESSES_MAX = 256;

/**
 * Each keeps the memory that it has touched, up to 64 MiB. A new one costs far more than a script.
 */
const VMS_MAX = 64;

interface Outcome {
  readonly reply: Reply;
  readonly bytes: number;
  readonly read: ReadonlySet<string>;
  readonly changes: Items;
  readonly messages: readonly Message[];
}

/** By owner. The least recently used comes first. */
const vms = new Map([["", new LuaVm()]]);

parentPort?.on("message", (request: ScriptRequest) => post(runBatch(request)));
post("ready");

function post(message: WorkerMessage): void {
  parentPort?.postMessage(message);
}

function runBatch({ scripts, items, waits = false, owner = "" }: ScriptRequest): ScriptAnswer {
  const batch = new WorkingSet(items, 0);
  const missing = new Set<string>();
  const load = (keys: readonly string[]): void => (waits ? waitFor(keys, items) : guess(keys, items, missing));
  const replies: Reply[] = [];
  const messages: (readonly Message[])[] = [];
  const changed = new Set<string>();
  let bytes = 0;
  for (const script of scripts) {
    const isFull =
      bytes > PASSED_BYTES_MAX || changed.size > ATOMIC_BATCH_KEYS || batch.read.size > ATOMIC_CHECKED_KEYS_MAX;
    if (isFull || missing.size > GUESSES_MAX) break;
    const outcome = run(script, { items, load }, owner);
    batch.add(outcome);
    replies.push(outcome.reply);
    messages.push(outcome.messages);
    bytes += outcome.bytes;
    for (const [key, item] of outcome.changes) {
      if (!changed.has(key)) bytes += bytesOf(item);
      changed.add(key);
    }
  }
  return { replies, messages, changes: batch.changes(), read: batch.read, missing };
}

function bytesOf(item: Item | null): number {
  return replyBytes(item?.value ?? null);
}

/** A few bytes of APPEND change a value of megabytes. @throws RedisError before they leave the thread */
function checkChanges(changes: Items): Items {
  if (changes.size <= 1) return changes;
  let bytes = 0;
  for (const item of changes.values()) bytes += bytesOf(item);
  if (bytes <= PASSED_BYTES_MAX) return changes;
  throw new RedisError("TOO_LARGE the values that the script writes exceed a transaction; nothing was done");
}

function guess(keys: readonly string[], items: Items, missing: Set<string>): void {
  if (missing.size > GUESSES_MAX) throw new RedisError("ERR the script runs again with more keys");
  for (const key of keys) {
    missing.add(key);
    items.set(key, null);
  }
}

function waitFor(keys: readonly string[], items: Items): void {
  const { port, signal } = workerData as WorkerData;
  Atomics.store(signal, 0, 0);
  post({ waitsFor: keys });
  while (Atomics.load(signal, 0) === 0) Atomics.wait(signal, 0, 0);
  const loaded = receiveMessageOnPort(port)?.message as Items | null;
  if (loaded === null) throw new RedisError("ERR a key could not be read");
  for (const [key, item] of loaded) items.set(key, item);
}

function takeVm(owner: string): LuaVm {
  const vm = vms.get(owner) ?? new LuaVm();
  vms.delete(owner);
  const [oldest = ""] = vms.keys();
  if (vms.size >= VMS_MAX) vms.delete(oldest);
  return vm;
}

/** The reads of a script that fails still count, because its error may depend on them. */
function run(script: ScriptCall, keys: BatchKeys, owner: string): Outcome {
  const vm = takeVm(owner);
  const failed = { bytes: 0, read: new Set<string>(), changes: new Map(), messages: [] };
  try {
    if (script.text === undefined) throw new RedisError("NOSCRIPT No matching script. Please use EVAL.");
    const { source, isReadOnly } = parseShebang(script.text);
    const commands = new ScriptCommands(keys, { ...script, isReadOnly: isReadOnly || script.isReadOnly });
    const { workingSet } = commands;
    failed.read = workingSet.read;
    const host = new ScriptHost(script.sha, source, commands);
    vm.run(host, script.keys, script.argv);
    const { reply, bytes } = host;
    if (host.failure !== undefined) return { ...failed, reply, bytes };
    const changes = checkChanges(workingSet.changes());
    return { reply, bytes, read: workingSet.read, changes, messages: workingSet.outbox.messages };
  } catch (error) {
    // Other errors come from the VM, such as a pattern that overflows the stack.
    const isOurs = error instanceof RedisError || error instanceof KvError;
    return { ...failed, reply: isOurs ? failureOf(error) : { error: `ERR the script has crashed: ${String(error)}` } };
  } finally {
    vms.set(owner, vm.isReusable ? vm : new LuaVm());
  }
}
