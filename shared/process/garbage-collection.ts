// Tunes V8's garbage collector for processes that serve clients.

import { setFlagsFromString } from "node:v8";

/** Call it when the program is loaded: with other flags, Node.js cannot use its modules' code cache. */
export function tuneGarbageCollection(): void {
  // V8 allocates new arrays directly in the old generation, if most arrays from one place in the
  // code survive a garbage collection. Our arrays of operations in flight do, although they are not
  // needed for long. Measured without this flag: each put leaves 900 bytes behind until the next
  // major collection, and a get loses a third of its CPU.
  setFlagsFromString("--no-allocation-site-pretenuring");
  // Socket buffers count towards the heap limit, so with large values V8 marks our small heap
  // several times a second. This flag lets the heap triple between major collections. Without it, a
  // put of 64 KB costs 1.8 times as much CPU.
  setFlagsFromString("--heap-growing-percent=200");
}
