// Calls back when the event loop has run empty. All stores share one listener, because Node.js
// warns about more than ten.

const callbacks = new Set<() => void>();

function ending(): void {
  for (const callback of callbacks) callback();
}

/** @returns a function that unsubscribes */
export function onNaturalEnd(callback: () => void): () => void {
  if (callbacks.size === 0) process.on("beforeExit", ending);
  callbacks.add(callback);
  return () => {
    callbacks.delete(callback);
    if (callbacks.size === 0) process.off("beforeExit", ending);
  };
}
