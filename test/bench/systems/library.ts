// Loads the client library of a build. It runs in the application, so a comparison of two builds
// has to use each one's own.
//
// Entry points come from the `exports` of the build's package.json, as they do for an application.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import path from "node:path";
import { pathToFileURL } from "node:url";
import type * as Embedded from "../../../coordinator/embedded/embedded.ts";
import type * as Backend from "../../../shared/adapters/bullmq.ts";
import type * as Client from "../../../shared/client/client.ts";

interface Entries {
  readonly ".": typeof Client;
  readonly "./embedded": typeof Embedded;
  readonly "./bullmq": typeof Backend;
}

/** The folder of this checkout, also when this file runs in dist/. */
export const OWN_BUILD = path.dirname(createRequire(import.meta.url).resolve("holdfast/package.json"));

export function urlOf(entry: keyof Entries, build = OWN_BUILD): string {
  const { exports } = JSON.parse(readFileSync(path.join(build, "package.json"), "utf8")) as {
    exports: Partial<Record<string, { import: { default: string } }>>;
  };
  const file = exports[entry]?.import.default;
  if (file === undefined) throw new Error(`${build} does not export ${entry}. Select other rows with --only.`);
  return pathToFileURL(path.join(build, file)).href;
}

export async function libraryOf<Entry extends keyof Entries>(entry: Entry, build?: string): Promise<Entries[Entry]> {
  return (await import(urlOf(entry, build))) as Entries[Entry];
}
