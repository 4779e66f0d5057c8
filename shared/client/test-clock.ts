// Lets a client notice `advanceClock` of `holdfast/testing`. Keys expire in the cluster, but locks
// and BullMQ also keep time in the client.
//
// A test cluster answers lookups on a diagnostics channel, which all copies of this library in the
// process share, also across Jest's sandbox. Without a test cluster, a lookup costs one comparison.

import { channel } from "node:diagnostics_channel";
import { CLIENT_INTERNALS } from "./connection/client-internals.ts";

export interface TestClock {
  /** The sum of all advances. */
  readonly advancedMs: number;
  /** Called after each advance, which waits for them. */
  readonly listeners: Set<() => Promise<void> | void>;
}

/** The cluster with this id fills in `clock`. */
export interface TestClockLookup {
  readonly cluster: string;
  clock?: TestClock;
}

export const TEST_CLOCK_LOOKUPS = channel("holdfast:internal:test-clock");

/** Undefined unless the client is connected to a test cluster in this process. */
export function testClockOf(client: object | undefined): TestClock | undefined {
  if (!TEST_CLOCK_LOOKUPS.hasSubscribers || client === undefined) return undefined;
  const lookup: TestClockLookup = { cluster: CLIENT_INTERNALS.get(client)?.finder.cluster ?? "" };
  TEST_CLOCK_LOOKUPS.publish(lookup);
  return lookup.clock;
}
