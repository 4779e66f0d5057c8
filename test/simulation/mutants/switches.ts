// Operates what transform.ts builds into the program: the switches of the rules, and the constants
// that tests may set. Both hold for the whole process.
import "../../../shared/limits.ts"; // registers its setters
import { constantId, type Constants, THRESHOLDS } from "./thresholds.ts";

/** Shared with the transformed code, which cannot import from test/. */
const planted = globalThis as {
  holdfastDisabledRules?: ReadonlySet<string> | undefined;
  holdfastSetters?: readonly (readonly [id: string, set: (value: number | undefined) => void])[];
};

/** Switches these rules off, such as "C5", and all others on. */
export function switchOff(rules: Iterable<string>): void {
  planted.holdfastDisabledRules = new Set(rules);
}

/** For bugs in the simulator's own clients and disks. */
export function isOff(rule: string): boolean {
  return planted.holdfastDisabledRules?.has(rule) === true;
}

/** The simulator runs faster with fewer slots. Call it before anything else. Default: all. */
export function simulateSlots(count?: number): void {
  setConstant(constantId("shared/limits.ts", "SLOTS"), count);
}

/** Splits even small slots into several parts. Default: the real size. */
export function simulateParts(keys?: number): void {
  setConstant(constantId("shared/limits.ts", "PART_KEYS"), keys);
}

/** How long the holder of an open store waits for a guest in a handover. Default: the real time. */
export function simulateBlockedGuestMs(ms?: number): void {
  setConstant(constantId("coordinator/embedded/sharing/guests.ts", "BLOCKED_GUEST_MS_MAX"), ms);
}

/** Sets these thresholds in the files that are loaded, and restores all others. */
export function simulateThresholds(values: Constants = {}): void {
  const ids = Object.entries(THRESHOLDS).flatMap(([file, constants]) =>
    Object.keys(constants).map((name) => constantId(file, name)),
  );
  const unknown = Object.keys(values).find((id) => !ids.includes(id));
  if (unknown !== undefined) throw new Error(`"${unknown}" is no threshold: add it to thresholds.ts`);
  for (const id of ids) setConstant(id, values[id]);
}

function setConstant(id: string, value: number | undefined): void {
  const setters = planted.holdfastSetters;
  if (!setters) throw new Error("the program is not transformed: run this with vitest or `npm run simulate`");
  for (const [known, set] of setters) if (known === id) set(value);
}
