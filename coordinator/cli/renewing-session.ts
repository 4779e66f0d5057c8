// Sessions that outlast the rotation of their token (see shared/net/auth.ts). A reconnect would
// look like a failover: the subscribers of the Redis port could miss messages.

import type { Session, SessionOptions } from "../../shared/client/connection/session.ts";
import { openAnySession } from "../../shared/client/connection/store-sessions.ts";
import { DEADLINE_MS_MAX } from "../../shared/limits.ts";
import { renewToken } from "../../shared/net/auth.ts";

export async function openRenewingSession(address: string, options: SessionOptions = {}): Promise<Session> {
  const { credentials = {} } = options;
  const presented = credentials.token;
  const session = await openAnySession(address, options);
  const stop = renewToken(credentials, presented, (renewal) => {
    // If it is lost, the session ends with the old token, and its owner reconnects.
    session.call(renewal, undefined, { timeoutMs: DEADLINE_MS_MAX }).catch(() => {});
  });
  void session.closed.then(stop); // never rejects
  return session;
}
