// The seed of every random test.
//
// It is fixed, so that a test fails only if the code has changed. `npm run test:long` draws a fresh
// one and prints it, and `SEED=<number>` repeats that run. fast-check takes it by default
// (runner/setup.ts).
export const SEED = Number(process.env["SEED"] ?? 1);
