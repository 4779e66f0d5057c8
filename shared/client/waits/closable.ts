// Lets `return()` and `throw()` end an async generator that is waiting.
//
// A generator queues both behind a pending `next()`, and skips its `finally` if it has not begun.
// So `Readable.from(generator).destroy()` would wait for the next item, which may never come.

/**
 * Returns the same generator.
 * @param close Frees what the generator holds, and ends its wait. It may be called repeatedly.
 */
export function closable<Item>(
  generator: AsyncGenerator<Item, void, undefined>,
  close: () => void,
): AsyncGenerator<Item, void, undefined> {
  const [finish, fail] = [generator.return.bind(generator), generator.throw.bind(generator)];
  const methods: Pick<typeof generator, "return" | "throw"> & AsyncDisposable = {
    return(value) {
      close();
      return finish(value);
    },
    throw(error: unknown) {
      close();
      return fail(error);
    },
    // The types of TypeScript promise it, but generators only have it from Node.js 24 on.
    async [Symbol.asyncDispose]() {
      await generator.return();
    },
  };
  // An assignment would throw where the prototype is frozen, as with `--frozen-intrinsics`.
  return Object.defineProperties(generator, Object.getOwnPropertyDescriptors(methods));
}
