// Counts the round trips of each call in calls.ts, with new clients and new keys every time.
import type { KvClient } from "../../../../shared/client/client.ts";
import { ask, PATIENCE_MS } from "../answers.ts";
import type { Library } from "../library/tracking.ts";
import { BULK_CALLS, CALLS, inCrowd, type Prepare, WRITES } from "./calls.ts";
import type { Clock } from "./clock.ts";
import { Lockstep } from "./lockstep.ts";

const PAUSE_MS = 1_500;
/** The clients' timeout allows one such round trip, and most of another. */
const SLOW = { roundTripMs: 0.6 * PATIENCE_MS, pauseMs: PAUSE_MS };

export async function countRoundTrips(library: Library, clock: Clock, address: string, token: string): Promise<void> {
  clock.stop();
  const connect = (): Promise<KvClient> => library["."].connect(address, { token, timeoutMs: PATIENCE_MS });
  const link = new Lockstep();
  let counts = 0;

  async function count(name: string, prepare: Prepare, { roundTripMs = 0, pauseMs = 0 } = {}): Promise<void> {
    await ask(name, async () => {
      link.onRoundTrip = () => clock.advance(roundTripMs);
      const { result: clients } = await link.run(() => Promise.all([connect(), connect()]));
      const prefix = `${counts++}:`;
      const [kv, other] = [clients[0].prefix(prefix), clients[1].prefix(prefix)];
      try {
        const { result: call } = await link.run(() => prepare({ kv, other, library, connect }));
        clock.advance(pauseMs);
        return (await link.run(call)).trips;
      } finally {
        await link.run(() => Promise.all(clients.map((client) => client.close())));
      }
    });
  }

  for (const [name, prepare] of Object.entries(CALLS)) {
    await count(name, prepare);
    await count(`${name} after a pause`, prepare, { pauseMs: PAUSE_MS });
  }
  for (const [name, prepare] of Object.entries(WRITES))
    await count(`${name} with time for one round trip`, prepare, SLOW);
  Error.stackTraceLimit = 0; // the stack traces of tracking.ts would take most of the time
  for (const [name, prepare] of Object.entries(BULK_CALLS)) await count(`${name} on 2,000 keys`, prepare);
  await count("Lock.release beside a crowd on its lock", inCrowd(1));
  await count("Lock.release beside a crowd on many locks", inCrowd(1_250));
}
