// Lets the commands `records` and `restore` work on a store of `open` that no application runs.
//
// A command dials as always. Only if nothing answers does it open the store itself, as `shared`,
// and dial again. So tokens mean what they always do, a command that needs no connection opens
// nothing, and one whose holder ends takes over.
import path from "node:path";
import type { Session } from "../../shared/client/connection/session.ts";
import { isSharedWithUser } from "../../shared/client/connection/store-sessions.ts";
import { retryTransient } from "../../shared/client/requests/retries/retry-transient.ts";
import { KvError } from "../../shared/errors.ts";
import { recordedPid } from "../../shared/process/data-lock.ts";
import type { OpenStore } from "../embedded/for-command.ts";
import { runOneShot } from "../shell/io/shell.ts";
import { clusterFileOfStore, shellOptions } from "./connect.ts";
import type { Flags } from "./flags.ts";
import { allowExit, hasRunModule, runSchemaModule } from "./schema-module.ts";
import { applicationOf } from "./up/embedded-store.ts";

/** Another command may be handing the store over to this one. */
const REDIAL = { pauseMs: 100, attemptsMax: 100, shouldRetry: isUnreachable };

/** @returns the exit status */
export async function runOnAnyStore(flags: Flags, command: string, words: readonly string[]): Promise<number> {
  let opening: Promise<OpenStore | undefined> | undefined;
  const dialOrOpen = async (dial: () => Promise<Session>, signal?: AbortSignal): Promise<Session> => {
    try {
      return await dial();
    } catch (error) {
      if (signal?.aborted || !isUnreachable(error)) throw error;
      if (!(await (opening ??= openStore(flags, command)))) throw error;
      return await retryTransient(dial, { ...REDIAL, signal });
    }
  };
  try {
    return await runOneShot(words, { ...shellOptions(flags, undefined, dialOrOpen), loadSchema: runSchemaModule });
  } finally {
    allowExit();
    opening ??= Promise.resolve(undefined); // for a dial that fails late
    const store = await opening.catch(() => undefined); // the command has reported that
    await store?.close();
  }
}

/** Undefined for a cluster, and for a store that an application has to itself. */
async function openStore(flags: Flags, command: string): Promise<OpenStore | undefined> {
  const file = await clusterFileOfStore(flags);
  if (file === undefined) return undefined;
  const store = path.dirname(file);
  const { isOpenedByCommand, openForCommand } = await import("../embedded/for-command.ts"); // it loads LMDB
  const canShare = (await applicationOf(store)) === undefined || isOpenedByCommand(store) || isSharedWithUser(store);
  if (canShare) return await openForCommand(store, command);
  // In another container, an application can have the same pid.
  if (!hasRunModule() || recordedPid(store) !== String(process.pid)) return undefined;
  const advice = "pass { shared: true } to its open(), or export the schema from a file that opens nothing";
  throw new KvError("BAD_REQUEST", `the module of --schema has opened the store for itself; ${advice}`);
}

function isUnreachable(error: unknown): boolean {
  return error instanceof KvError && error.code === "NODE_UNREACHABLE";
}
