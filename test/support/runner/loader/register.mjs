// Lets Node.js itself import the tests and the sources. vitest's own loader turns each use of an
// imported name into a call of a getter, which slows the whole program down.
import module from "node:module";
import { isMainThread } from "node:worker_threads";

// Threads inherit the `--import` of this file, but only run what is built.
if (isMainThread) {
  process.setSourceMapsEnabled(true);
  // The second hook imports TypeScript, so it needs the first.
  for (const hook of ["./compile.mjs", "./mutate.mjs"]) {
    // Node.js 20 has only `register`, which later versions deprecate.
    if (module.registerHooks) module.registerHooks({ load: (await import(hook)).load });
    else module.register(hook, import.meta.url);
  }
}
