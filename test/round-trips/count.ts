// Prints the round trips of each call in calls.ts, with new clients and new keys every time. It
// stops the clocks, so it needs a process of its own.
//
//   count.ts <address of a store>
import { clock } from "./clock.ts";
import { connect as connectTo, type KvClient } from "../../shared/client/client.ts";
import { PATIENT } from "../support/patient.ts";
import { BULK_CALLS, CALLS, inCrowd, type Prepare, WRITES } from "./calls.ts";
import { Lockstep } from "./lockstep.ts";

const PAUSE_MS = 1_500;
/** The clients' timeout allows one such round trip, and most of another. */
const SLOW = { roundTripMs: 0.6 * PATIENT.timeoutMs, pauseMs: PAUSE_MS };

const connect = (): Promise<KvClient> => connectTo(process.argv.slice(2), PATIENT);
const link = new Lockstep();
const lines: string[] = [];

async function count(name: string, prepare: Prepare, { roundTripMs = 0, pauseMs = 0 } = {}): Promise<void> {
  link.onRoundTrip = () => clock.advance(roundTripMs);
  const { result: clients } = await link.run(() => Promise.all([connect(), connect()]));
  const prefix = `${lines.length}:`;
  const [kv, other] = [clients[0].prefix(prefix), clients[1].prefix(prefix)];
  const { result: call } = await link.run(() => prepare({ kv, other, connect }));
  clock.advance(pauseMs);
  const { trips } = await link.run(call);
  lines.push(`${name}: ${trips}\n`);
  await link.run(() => Promise.all(clients.map((client) => client.close())));
}

clock.stop();
for (const [name, prepare] of Object.entries(CALLS)) {
  await count(name, prepare);
  await count(`${name} after a pause`, prepare, { pauseMs: PAUSE_MS });
}
for (const [name, prepare] of Object.entries(WRITES))
  await count(`${name} with time for one round trip`, prepare, SLOW);
for (const [name, prepare] of Object.entries(BULK_CALLS)) await count(`${name} on 2,000 keys`, prepare);
await count("Lock.release beside a crowd on its lock", inCrowd(1));
await count("Lock.release beside a crowd on many locks", inCrowd(1_250));
process.stdout.write(lines.join(""), () => process.exit()); // stopped timers never end
