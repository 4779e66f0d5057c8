// Executes a delete with `ifVersion: null`. It can change nothing, and the protocol's delete has no
// `ifAbsent`, so it is a get. A commit with a check would lose its key's place in a bulk call (C3).
import { KvError } from "../../errors.ts";
import type { UpdateMessage } from "../connection/wire.ts";
import type { OperationRunner, RunOptions } from "./operation.ts";
import { toEntry } from "./results.ts";

/** @throws KvError CONDITION_FAILED if the key has a value */
export async function checkIsAbsent(
  runner: OperationRunner,
  { key, consistency }: UpdateMessage,
  options: RunOptions,
  prefix: string,
): Promise<void> {
  const entry = await runner.run({ op: "get", key, consistency }, options, toEntry, prefix);
  if (entry === null) return;
  const { version } = entry;
  const text = `expected "${key}" to be absent, but the current version is ${version}`;
  throw new KvError("CONDITION_FAILED", text, { version });
}
