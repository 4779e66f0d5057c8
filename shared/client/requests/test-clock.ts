// Lets a client notice `advanceClock` of `holdfast/testing`. Keys expire in the cluster, but locks
// and BullMQ also keep time in the client.
//
// The clock of a test cluster or of a store in memory answers lookups on a diagnostics channel,
// which all copies of this library in the process share, also across Jest's sandbox. Without such a
// clock, a lookup costs one comparison.

import { channel } from "node:diagnostics_channel";
import { badRequest, KvError } from "../../errors.ts";
import { isObject } from "../../json.ts";
import { CLIENT_INTERNALS } from "./client-internals.ts";

export interface TestClock {
  /** The sum of all advances. */
  readonly advancedMs: number;
  /** Called after each advance, which waits for them. */
  readonly listeners: Set<() => Promise<void> | void>;
  /** Resolves when keys have expired, and the listeners have ended. @throws KvError */
  advance(ms: number): Promise<void>;
}

/** The cluster with this id fills in `clock`. */
export interface TestClockLookup {
  readonly cluster: string;
  clock?: TestClock;
}

export const TEST_CLOCK_LOOKUPS = channel("holdfast:internal:test-clock");

/**
 * A client of a store in memory has its cluster's id in this property. After `jest.resetModules`,
 * the client and `advanceClock` come from different copies of this library.
 */
export const MEMORY_STORE_ID = Symbol.for("holdfast.memory-store");

/** Undefined unless the client uses a test cluster or a store in memory, in this process. */
export function testClockOf(client: object | undefined): TestClock | undefined {
  if (!TEST_CLOCK_LOOKUPS.hasSubscribers || client === undefined) return undefined;
  const cluster = CLIENT_INTERNALS.get(client)?.finder.cluster ?? String(Reflect.get(client, MEMORY_STORE_ID));
  const lookup: TestClockLookup = { cluster };
  TEST_CLOCK_LOOKUPS.publish(lookup);
  return lookup.clock;
}

/** `advanceClock` of `holdfast/testing`. @throws KvError */
export async function advanceClockOf(client: unknown, ms: number): Promise<void> {
  if (!isObject(client)) throw badRequest("advanceClock takes a client first, as in advanceClock(kv, 60_000)");
  const clock = testClockOf(client);
  if (clock) return await clock.advance(ms);
  if (MEMORY_STORE_ID in client) throw new KvError("SHUTTING_DOWN", "the store is closed, so its clock cannot advance");
  throw badRequest('this clock cannot advance. Pass an open client of `await open(":memory:")` or of a test cluster');
}
