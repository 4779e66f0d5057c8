// For `npm run simulate`: module hooks that apply table.ts to the files of dist/ as Node.js loads
// them. All texts are checked at the start.
import { readFileSync } from "node:fs";
import module from "node:module";
import { MUTANTS } from "./table.ts";
import { transform } from "./transform.ts";

const DIST = new URL("../../../", import.meta.url);

/** By URL. */
const SOURCES = new Map(
  Object.keys(MUTANTS).map((file) => {
    const url = new URL(file.replace(/\.ts$/, ".js"), DIST);
    return [url.href, transform(file, readFileSync(url, "utf8"))];
  }),
);

/** The hook. It works as a synchronous one, too. */
export function load(url: string, context: object, nextLoad: (url: string, context: object) => unknown): unknown {
  const source = SOURCES.get(url);
  return source === undefined ? nextLoad(url, context) : { format: "module", source, shortCircuit: true };
}

/** Call it before any file of the program is imported. */
export function registerLoader(): void {
  // Node.js 20 has only `register`, which later versions deprecate.
  const { registerHooks } = module as { registerHooks?: (hooks: { load: typeof load }) => void };
  if (registerHooks) registerHooks({ load });
  else module.register(import.meta.url);
}
