// Makes it safe to run a transaction of Better Auth again after a conflict.
//
// It reads the state that all copies of Better Auth in a process share. The accessors for that are
// in @better-auth/core, which strict package managers hide from us.
import { badRequest } from "../../errors.ts";

/** Earlier versions can send a sign-up's mail before the commit, so each loser of a race would. */
const VERSION_MIN = "1.7.25";

interface Endpoint {
  readonly responseHeaders?: Headers;
  readonly context: { newSession?: unknown };
}

interface Shared {
  readonly version?: string;
  readonly context?: { readonly endpointContextAsyncStorage?: { getStore(): Endpoint | undefined } };
}

function shared(): Shared | undefined {
  return Reflect.get(globalThis, Symbol.for("better-auth:global")) as Shared | undefined;
}

/**
 * Better Auth registers its version by its first request. The oldest ones never do.
 * @param adapter What its factory has made.
 * @throws KvError BAD_REQUEST
 */
export function checkVersion(adapter: object): void {
  const version = shared()?.version ?? VERSION_MIN;
  if ("incrementOne" in adapter && version.localeCompare(VERSION_MIN, "en", { numeric: true }) >= 0) return;
  throw badRequest(`holdfastAdapter needs Better Auth ${VERSION_MIN} or newer: upgrade better-auth`);
}

/**
 * A sign-up sets its cookies and `newSession` before the commit. If they outlived a rollback, the
 * cookie cache would sign in a user who does not exist, and hooks would send a welcome mail.
 * @returns a function that restores both, for the current request
 */
export function saveResponse(): () => void {
  const endpoint = shared()?.context?.endpointContextAsyncStorage?.getStore();
  if (!endpoint) return () => {};
  const { responseHeaders: headers, context } = endpoint;
  const { newSession } = context;
  const cookies = headers?.getSetCookie() ?? [];
  return () => {
    context.newSession = newSession;
    headers?.delete("set-cookie");
    for (const cookie of cookies) headers?.append("set-cookie", cookie);
  };
}
