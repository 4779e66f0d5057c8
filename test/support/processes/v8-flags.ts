// Most processes of a test end before V8's optimizer has paid for itself, so it starts later in
// them. The benchmark, `npm run chaos` and `test:long` run with the flags that users have.

const isShortRun = process.env["VITEST"] === "true" && process.env["HOLDFAST_LONG"] !== "1";
/** Later versions of V8 have a cheaper optimizer, and lack this flag. */
const hasFlag = process.versions.node.startsWith("20.");

export const LATE_OPTIMIZATION = isShortRun && hasFlag ? ["--interrupt-budget=1000000"] : [];
