// Assertions catch our own bugs. They stay on in production: a process in an impossible state must
// stop before it acknowledges something untrue. Bad input and outside failures throw KvError.

export class AssertionError extends Error {}

/** Crashes the process, through an uncaught AssertionError, if the condition is false. */
export function assert(condition: boolean, invariant: string): asserts condition {
  if (!condition) throw new AssertionError(`invariant broken: ${invariant}`);
}

/** Exhaustiveness check: a switch that misses a variant of its union does not compile. */
export function unreachable(value: never): never {
  throw new AssertionError(`unreachable: ${JSON.stringify(value)}`);
}
