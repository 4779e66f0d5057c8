// Loads what `install` has downloaded. Without it, the tests that need it are skipped.
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import path from "node:path";
import { fileURLToPath } from "node:url";

const FOLDER = process.env["HOLDFAST_CLIENTS"] ?? "";

export const PACKAGES = path.join(FOLDER, "node_modules");
export const HAS_PACKAGES = existsSync(path.join(PACKAGES, "redis"));
const HAS_SUITE = existsSync(path.join(FOLDER, "redis", "tests")) && spawnSync("tclsh", { input: "" }).status === 0;
/** The folder with the source of Redis, or undefined if that or tclsh is missing. */
export const REDIS_SOURCE = HAS_SUITE ? path.join(FOLDER, "redis") : undefined;

/** Loads a package. The caller must know its type. */
export function load<Module>(name: string): Module {
  const require = createRequire(path.join(FOLDER, "package.json"));
  try {
    return require(name) as Module;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ERR_PACKAGE_PATH_NOT_EXPORTED") throw error;
    // The package offers itself only to `import`. Node.js can require its file all the same.
    const args = ["--input-type=module", "--eval", `console.log(import.meta.resolve("${name}"))`];
    const url = execFileSync(process.execPath, args, { cwd: FOLDER, encoding: "utf8" });
    return require(fileURLToPath(url.trim())) as Module;
  }
}
