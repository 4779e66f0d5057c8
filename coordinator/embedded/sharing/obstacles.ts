// The errors of a process that is neither the holder of a shared store nor its guest (H4).

import { KvError } from "../../../shared/errors.ts";
import type { SharedDirectory } from "./shared-directory.ts";

const WAIT_LONGER = "To wait longer, raise timeoutMs";

export function noAnswer(directory: SharedDirectory, pid = directory.holderPid()): KvError {
  const text = `the process that runs the store in ${directory.path}${pidText(pid)} does not answer`;
  return new KvError("LOCKED", `${text}: it is blocked, suspended, or still opening the store. ${WAIT_LONGER}`);
}

export function cannotConnect({ path }: SharedDirectory, { message }: Error): KvError {
  const text = `cannot connect to the process that runs the store in ${path}: ${message}`;
  return new KvError("LOCKED", `${text}. Run all processes as the user that owns its files`);
}

/** The lock's error, which has a `pid`, advises `shared`. That only helps if a call lacks it. */
export function cannotStart(directory: SharedDirectory, error: KvError): KvError {
  const { pid } = error.details;
  if (typeof pid !== "string" || !directory.isShared()) return error;
  const text = `the process that has locked the store in ${directory.path}${pidText(pid)} does not answer`;
  const why = "it is handing the store over, verifying or compacting it, or its socket was deleted";
  return new KvError("LOCKED", `${text}: ${why}. ${WAIT_LONGER}`);
}

export function deleted({ path }: SharedDirectory): KvError {
  return new KvError("STORE_FAILED", `the store in ${path} was deleted or moved. Open it again`);
}

function pidText(pid: string): string {
  return pid === "" ? "" : ` (pid ${pid})`;
}
