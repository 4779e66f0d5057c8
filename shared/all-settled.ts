// `Promise.allSettled` for code that runs in an application's process.
//
// An application may have replaced the global `Promise`. The results of Bluebird's `allSettled`
// have no `status`, so a rejection would pass for a success.

/** An async function returns the engine's own promise, whatever the global is. */
const NativePromise = (async () => {})().constructor as PromiseConstructor;

export const allSettled: PromiseConstructor["allSettled"] = NativePromise.allSettled.bind(NativePromise);
