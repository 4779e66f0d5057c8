// Runs before each test file. A process runs many files, and some of them simulate fewer slots or
// smaller parts, or switch rules off.
import { afterEach } from "vitest";
import { simulateParts, simulateSlots, switchOff } from "../../simulation/mutants/switches.ts";

simulateSlots();
simulateParts();
afterEach(() => switchOff([]));
