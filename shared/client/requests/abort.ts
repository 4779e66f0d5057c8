// Tells many operations that their AbortSignal has aborted, with one listener for each signal.
// Node.js warns of a memory leak if a signal has more than ten, and takes longer to remove one of
// many.

/** What to call for each signal, while there is anything to call. */
const callbacks = new WeakMap<AbortSignal, Set<() => void>>();

/** Calls back once when the signal aborts. Returns a function that ends this. */
export function onAbort(signal: AbortSignal, callback: () => void): () => void {
  const known = callbacks.get(signal);
  const all = known ?? new Set();
  const abort = (): void => {
    callbacks.delete(signal);
    for (const call of all) call();
  };
  if (known === undefined) {
    callbacks.set(signal, all);
    signal.addEventListener("abort", abort, { once: true });
  }
  const entry = (): void => callback(); // the same callback may be registered twice
  all.add(entry);
  return () => void all.delete(entry);
}
