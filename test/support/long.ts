// Some tests take too long for every run. They run only under `npm run test:long`.
//
// Other runs do not define them at all. So a skipped test always means that the machine lacks
// something, and `.ci/run` can refuse every skip. Use `if (LONG)`, never `runIf(LONG)`.
import { test, type TestAPI } from "vitest";

export const LONG = process.env["HOLDFAST_LONG"] === "1";
export const longTest = (LONG ? test : () => {}) as TestAPI["skip"];
