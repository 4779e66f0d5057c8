// Runs before each test file. A process runs many files, and some of them simulate fewer slots, or
// smaller parts.
import { simulateParts, simulateSlots } from "../../../shared/limits.ts";

simulateSlots(4096);
simulateParts();
