// Builds earlier releases from the history of the repository, so that tests can run them.
//
// They use the installed packages of this version, and are compiled without checking types. That
// takes about a second.
import { execFileSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import type * as Client from "../../../shared/client/client.ts";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
const SOURCES = ["coordinator", "shared", "storage-node"];
const PROGRAMS = ["runtime", "node_server", "package.json", "tsconfig.json", "tsconfig.build.json"];
const ASSETS = ["coordinator/http/console/static", "coordinator/redis/lua/prelude"];

/** Commits that programs and data may come from. */
export const RELEASES = {
  first: "4072573",
  second: "2d8a18e",
  third: "c3c1da8",
  fourth: "a1b35d9",
  fifth: "3b11b5fd",
  sixth: "538131d1",
  seventh: "6cfb7d0c",
} as const;
/** New processes work with its servers, and refuse those of the others. */
export const PREVIOUS_RELEASE = RELEASES.seventh;

/** Whether the history has all releases. A shallow clone has not. */
export function hasReleases(): boolean {
  try {
    for (const commit of Object.values(RELEASES))
      execFileSync("git", ["cat-file", "-e", `${commit}^{commit}`], { cwd: ROOT, stdio: "ignore" });
    return true;
  } catch {
    process.stderr.write("Skipped the tests of upgrades: they need git and the whole history of the repository.\n");
    return false;
  }
}

const built = new Map<string, string>();
process.on("exit", () => {
  for (const folder of built.values()) rmSync(folder, { recursive: true, force: true });
});

/** Returns the folder of the release, with `runtime` and `node_server`. */
export function buildRelease(commit: string): string {
  const known = built.get(commit);
  if (known !== undefined) return known;
  const folder = mkdtempSync(path.join(os.tmpdir(), "holdfast-release-"));
  built.set(commit, folder);
  const files = execFileSync("git", ["archive", commit, ...SOURCES, ...PROGRAMS], {
    cwd: ROOT,
    maxBuffer: 64 * 1024 * 1024,
  });
  execFileSync("tar", ["-x", "-C", folder], { input: files });
  linkPackages(folder);
  const config = path.join(folder, "tsconfig.build.json");
  const compiler = path.join(ROOT, "node_modules", "typescript", "bin", "tsc");
  execFileSync(process.execPath, [compiler, "-p", config, "--noCheck", "--declaration", "false"]);
  rmSync(config); // without it, the programs take dist/ as it is
  for (const assets of ASSETS.filter((name) => existsSync(path.join(folder, name))))
    cpSync(path.join(folder, assets), path.join(folder, "dist", assets), { recursive: true });
  return folder;
}

function linkPackages(folder: string): void {
  const from = path.join(ROOT, "node_modules");
  const to = path.join(folder, "node_modules");
  mkdirSync(to);
  for (const name of readdirSync(from).filter((entry) => !entry.startsWith(".")))
    symlinkSync(path.join(from, name), path.join(to, name));
  // The first release has its hash from this package. Ours is the same, and is in dist/.
  const hash = path.join(to, "xxhash-wasm");
  mkdirSync(hash);
  writeFileSync(path.join(hash, "package.json"), '{ "type": "module", "main": "index.js" }');
  const ours = pathToFileURL(path.join(ROOT, "dist", "shared", "model", "hash.js")).href;
  writeFileSync(
    path.join(hash, "index.js"),
    `import { hash32 } from "${ours}";\nexport default () => ({ h32: hash32 });\n`,
  );
}

/** The client library of a release. @param entry The module that has `connect` */
export async function clientOf(folder: string, entry = "client"): Promise<Pick<typeof Client, "connect">> {
  return (await import(pathToFileURL(path.join(folder, "dist", "shared", "client", `${entry}.js`)).href)) as Pick<
    typeof Client,
    "connect"
  >;
}
