// Registers the hook of resolve.mjs, also as `node --import`.
import module from "node:module";
import { resolve } from "./resolve.mjs";

// Node.js 20 has only `register`, which later versions deprecate.
if (module.registerHooks) module.registerHooks({ resolve });
else module.register("./resolve.mjs", import.meta.url);
