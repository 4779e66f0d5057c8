// `./runtime up` has no option for the ports of its nodes, and moves a process whose port is taken.
// So the files that use the usual ports (5001, 7401, 8001, …) take turns.
import type { Server } from "node:net";
import { afterAll, beforeAll } from "vitest";
import { until } from "../polling.ts";
import { listenOn } from "../ports.ts";

/** Whoever listens on it holds the lock. It is below the ranges of `freePort`. */
const LOCK_PORT = 19_999;
/** Each file that gets the lock earlier has time limits of its own. */
const NO_LIMIT = Infinity;

/** For a file or a suite, before its other hooks. */
export function useUsualPorts(): void {
  let lock: Server | undefined;
  beforeAll(async () => {
    lock = await until("the usual ports", () => listenOn(LOCK_PORT), NO_LIMIT);
  }, NO_LIMIT);
  afterAll(() => void lock?.close());
}
