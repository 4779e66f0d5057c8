// Loads the store when `open` is called, so that an application can be bundled.
//
// The store needs files that no bundler can inline: LMDB's native addon, and the console's pages.
// So a bundle uses the store of the installed package, as if that were external. Without one, it
// tries its own copy, which works if LMDB is external. Otherwise the error says what to configure.

import { existsSync, realpathSync } from "node:fs";
import path from "node:path";
import { runInThisContext } from "node:vm";
import { KvError } from "../../errors.ts";
import { type Attach, IN_MEMORY, type OpenOptions } from "./options.ts";

export interface Stores {
  readonly attach: Attach;
}

/** From the root of the package. */
const IMPORTER = "dist/coordinator/embedded/import-stores.cjs";
const ADVICE =
  "If the application is bundled, install the package beside the bundle, and set " +
  'external: ["holdfast"] in esbuild, or external: [/^holdfast/] in Rolldown. In Next.js, set ' +
  'serverExternalPackages: ["holdfast"]';

export function attachAfter(load: (options: OpenOptions) => Promise<Stores>): Attach {
  return async (directory, options) => {
    const meant = absolute(directory);
    const { attach } = await load(options).catch((error: Error) => {
      const [cause] = error.message.split("\n");
      throw new KvError("STORE_FAILED", `the store cannot be loaded: ${cause}. ${ADVICE}`);
    });
    // The working directory may have changed meanwhile. Otherwise errors name the path as given.
    return await attach(directory === IN_MEMORY || absolute(directory) === meant ? directory : meant, options);
  };
}

function absolute(directory: string): string {
  try {
    return path.resolve(directory);
  } catch {
    return directory; // the working directory was deleted, which `attach` reports
  }
}

/** With Node's own loader, past any bundler or sandbox. Undefined if no package is there. */
export function storesOfPackage(root: string): Promise<Stores> | undefined {
  const importer = path.join(root, IMPORTER);
  return existsSync(importer) ? (nodeRequire(importer)(importer) as () => Promise<Stores>)() : undefined;
}

/**
 * @param bundle The running file, if it is known.
 * @param ownCopy Imports the store that is in the bundle.
 */
export function storesOfBundle(
  bundle: string | undefined,
  { http }: OpenOptions,
  ownCopy: () => Promise<Stores>,
): Promise<Stores> {
  const root = packageBeside(bundle ?? process.argv[1] ?? "");
  const installed = root === undefined ? undefined : storesOfPackage(root);
  if (installed) return installed;
  if (http !== undefined) throw new Error("the option http needs files of the installed package");
  return ownCopy();
}

function packageBeside(file: string): string | undefined {
  try {
    return path.dirname(nodeRequire(realpathSync(file)).resolve("holdfast/package.json"));
  } catch {
    return undefined; // it is not installed
  }
}

function nodeRequire(from: string): NodeJS.Require {
  return (runInThisContext("process") as NodeJS.Process).getBuiltinModule("node:module").createRequire(from);
}
