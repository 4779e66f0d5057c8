// Lets a store that closes wait for its followers, so that the last writes are in the backup.
//
// First the writes through its ports have to end, or there would be no last one. And what was sent
// is not yet stored. So it then waits until `status` has each connected follower up to date, which
// only the follower's own acknowledgement can bring about (W8).

import { FOLLOWERS_WAIT_MS } from "../../shared/limits.ts";
import { clearTimeout, setTimeout } from "../../shared/process/timers.ts";
import type { StatusAnswer } from "../../shared/protocol/answers/status.ts";
import type { CoordinatorServer } from "../server/server.ts";

const POLL_MS = 25;

/** Resolves after `FOLLOWERS_WAIT_MS` at the latest, and never rejects. */
export function followersCaughtUp(leader: CoordinatorServer): Promise<void> {
  return new Promise((resolve) => {
    let poll: NodeJS.Timeout | undefined;
    const limit = setTimeout(end, FOLLOWERS_WAIT_MS);
    const client = leader.openLocalClient(({ followers = [] }: Partial<StatusAnswer>) => {
      if (followers.some(({ behindMs, disconnected }) => behindMs > 0 && !disconnected))
        poll = setTimeout(ask, POLL_MS);
      else end();
    });
    void leader.drain().then(ask);

    function ask(): void {
      if (!client.send({ id: 1, op: "status" })) end();
    }

    function end(): void {
      clearTimeout(poll);
      clearTimeout(limit);
      client.close();
      resolve();
    }
  });
}
