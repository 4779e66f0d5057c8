// Runs before each test file. A process runs many files, so each must find it as the first one did:
// some simulate fewer slots or smaller parts, or switch rules off, and all start timers and servers.
import fc from "fast-check";
import { afterAll, afterEach } from "vitest";
import { simulateParts, simulateSlots, switchOff } from "../../simulation/mutants/switches.ts";
import { SEED } from "../seed.ts";
import { watchLeftovers } from "./leftovers.ts";

fc.configureGlobal({ seed: SEED });
simulateSlots();
simulateParts();
afterEach(() => switchOff([]));
// Hooks run in reverse order, so this one runs after those of the file.
afterAll(watchLeftovers());
