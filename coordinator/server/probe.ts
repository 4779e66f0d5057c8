// Says hello to a peer as a process that has just started would: with a new lookup, a new
// connection, and the present certificate and token.

import { isFullAddress } from "../../shared/model/address.ts";
import { NO_ANSWER, TOKEN_REFUSED } from "../../shared/model/unreachable.ts";
import { Dialer, type DialerOptions } from "../../shared/net/dialer.ts";
import { lookupAfresh } from "../../shared/net/lookup.ts";
import { clearTimeout, setTimeout } from "../../shared/process/timers.ts";
import { HELLO } from "../../shared/protocol/version.ts";
import { PROBE_MS_MAX, type ProbeResult } from "../core/requests/reach.ts";

/** Never rejects. @param signal Ends the attempt, without an answer. */
export async function probe(address: string, options: DialerOptions, signal: AbortSignal): Promise<ProbeResult> {
  if (!isFullAddress(address)) return { why: { reason: "no such name" } };
  return await new Promise((resolve) => {
    const finish = (result: ProbeResult): void => {
      clearTimeout(timer);
      signal.removeEventListener("abort", giveUp);
      dialer.stop();
      resolve(result);
    };
    const dialer: Dialer = new Dialer(
      address,
      { ...options, lookup: lookupAfresh },
      {
        connected: () => dialer.connection?.send({ id: 1, ...HELLO }),
        lines: ([hello = {}]) => finish(hello["code"] === "UNAUTHORIZED" ? { why: TOKEN_REFUSED } : { hello }),
        disconnected: () => {},
        // A slow lookup outlasts one attempt.
        failed: (why) => why.reason !== "no answer" && finish({ why }),
      },
    );
    const giveUp = (): void => finish({ why: NO_ANSWER });
    const timer = setTimeout(giveUp, PROBE_MS_MAX);
    signal.addEventListener("abort", giveUp);
  });
}
