// Fans out an AbortSignal to many operations through a single listener. Node.js warns of a memory
// leak above ten listeners, and is slow to remove one of many.

const callbacks = new WeakMap<AbortSignal, Set<() => void>>();

/** Calls back once when the signal aborts. Returns a function that unsubscribes. */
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
