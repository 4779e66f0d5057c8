// The client's half of `open`: an ordinary client, whose connections lead to a store in this
// process (coordinator/embedded/). Only bytes and plain data cross that border, so the two halves
// can come from different copies of the package.

import { isErrorCode, KvError } from "../../errors.ts";
import { DEADLINE_MS_MAX } from "../../limits.ts";
import { NdjsonConnection } from "../../net/connection.ts";
import { monotonicMs } from "../../process/clock.ts";
import { KvClient } from "../kv-client.ts";
import { LeaderFinder } from "../connection/leader-finder.ts";
import { CONNECTION, type OpenSession, openSession } from "../connection/session.ts";
import { type Attach, type Attachment, checkOpen, type OpenOptions } from "./options.ts";

/** @throws KvError */
export async function openWith(attach: Attach, directory: string, options: OpenOptions): Promise<KvClient> {
  checkOpen(directory, options);
  const finder = finderOf(await attach(directory, options).catch(throwAsOwn));
  // The store leads already. The time only passes if the application blocks the event loop.
  if ((await finder.wait({ deadlineAtMs: monotonicMs() + DEADLINE_MS_MAX })) === "done")
    return new KvClient(finder, { timeoutMs: options.timeoutMs });
  await finder.close();
  throw finder.noLeader(`searched for ${DEADLINE_MS_MAX} ms`);
}

/** It presents no token, whatever the environment has. Its `close` also releases the store. */
function finderOf(attachment: Attachment): LeaderFinder {
  const connect = async (address: string): Promise<NdjsonConnection> =>
    new NdjsonConnection(attachment.dial(address), CONNECTION);
  const open: OpenSession = (address, options) => openSession(address, { ...options, connect }).catch(throwAsOwn);
  return new LeaderFinder([attachment.directory], {}, open, { store: attachment });
}

/** In Jest, an error from outside the sandbox is no `Error`, and so no `KvError` either. */
function throwAsOwn(error: unknown): never {
  const { code, message, details } = error as KvError;
  throw error instanceof KvError || !isErrorCode(code) ? error : new KvError(code, message, details);
}
