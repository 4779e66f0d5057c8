// Operates what transform.ts builds into the program: the switches of the rules, and the constants
// that tests may set. Both hold for the whole process.
import * as limits from "../../../shared/limits.ts";

/** The transformed code reads this, because it cannot import from test/. */
const planted = globalThis as { holdfastDisabledRules?: ReadonlySet<string> | undefined };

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
  setLimit("setSlots", count);
}

/** Splits even small slots into several parts. Default: the real size. */
export function simulateParts(keys?: number): void {
  setLimit("setPartKeys", keys);
}

function setLimit(setter: string, value: number | undefined): void {
  const set = Reflect.get(limits, setter) as ((value: number | undefined) => void) | undefined;
  if (!set) throw new Error("the program is not transformed: run this with vitest or `npm run simulate`");
  set(value);
}
