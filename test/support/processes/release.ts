// Builds earlier releases from the history of the repository, so that tests can run them.
//
// They use the installed packages of this version, and are compiled without checking types. The
// builds stay in the clone's .git folder, so that all processes and later runs share them.
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import fs from "node:fs";
import { createRequire } from "node:module";
import path from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import type * as Client from "../../../shared/client/client.ts";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
const SOURCES = ["coordinator", "shared", "storage-node"];
const PROGRAMS = ["runtime", "node_server", "package.json", "tsconfig.json", "tsconfig.build.json"];
const COMPILER_OPTIONS = "--noCheck --declaration false --sourceMap false --singleThreaded".split(" ");
const NOT_ASSETS = /\.(?:[cm]?ts|mjs|md)$/;
const BUNDLER = "shared/bootstrap/bundle.mjs";
/** vitest would transform every module that a test imports by itself. */
const IMPORTER = "import.cjs";

/** Commits that programs and data may come from. */
export const RELEASES = {
  first: "4072573",
  second: "2d8a18e",
  third: "c3c1da8",
  fourth: "a1b35d9",
  fifth: "3b11b5fd",
  sixth: "538131d1",
  seventh: "6cfb7d0c",
  eighth: "15c50c19",
  ninth: "180935a8",
  tenth: "c56ad686",
  eleventh: "7a17ca19",
  twelfth: "e1b30d24",
} as const;
/** New processes work with its servers, and refuse those of the others. */
export const PREVIOUS_RELEASE = RELEASES.twelfth;

/** Whether the history has all releases. A shallow clone has not. */
export function hasReleases(): boolean {
  try {
    git("rev-parse", ...Object.values(RELEASES).map((commit) => `${commit}^{commit}`));
    return true;
  } catch {
    process.stderr.write("Skipped the tests of upgrades: they need git and the whole history of the repository.\n");
    return false;
  }
}

function git(...args: string[]): Buffer {
  return execFileSync("git", args, { cwd: ROOT, stdio: "pipe", maxBuffer: 64 * 1024 * 1024 });
}

let builds: string | undefined;

/** A build has links into this clone, and depends on how this file makes it. */
function folderOfBuilds(): string {
  const recipe = createHash("sha256")
    .update(ROOT)
    .update(fs.readFileSync(new URL(import.meta.url)));
  const parent = git("rev-parse", "--git-path", "holdfast-releases").toString().trim();
  return path.resolve(ROOT, parent, recipe.digest("hex").slice(0, 8));
}

/** Returns the folder of the release, with `runtime` and `node_server`. Do not change its files. */
export function buildRelease(commit: string): string {
  const folder = path.join((builds ??= folderOfBuilds()), commit);
  if (fs.existsSync(folder)) return folder;
  fs.mkdirSync(builds, { recursive: true });
  const draft = fs.mkdtempSync(`${folder}-`);
  try {
    buildIn(draft, commit);
    fs.renameSync(draft, folder);
  } catch (error) {
    fs.rmSync(draft, { recursive: true, force: true });
    if (!fs.existsSync(folder)) throw error; // otherwise another process has built it meanwhile
  }
  return folder;
}

function buildIn(folder: string, commit: string): void {
  execFileSync("tar", ["-x", "-C", folder], { input: git("archive", commit, ...SOURCES, ...PROGRAMS) });
  linkPackages(folder);
  const config = path.join(folder, "tsconfig.build.json");
  const compiler = path.join(ROOT, "node_modules", "typescript", "bin", "tsc");
  execFileSync(process.execPath, [compiler, "-p", config, ...COMPILER_OPTIONS]);
  fs.rmSync(config); // without it, the programs take dist/ as it is
  const sources = git("ls-tree", "-r", "--name-only", commit, ...SOURCES)
    .toString()
    .trim()
    .split("\n");
  for (const asset of sources.filter((name) => !NOT_ASSETS.test(name)))
    fs.cpSync(path.join(folder, asset), path.join(folder, "dist", asset));
  if (sources.includes(BUNDLER)) {
    const script = `import("./${BUNDLER}").then(({ bundle }) => bundle("."))`;
    execFileSync(process.execPath, ["--eval", script], { cwd: folder });
  }
  fs.writeFileSync(path.join(folder, IMPORTER), "module.exports = (file) => import(file);\n");
}

function linkPackages(folder: string): void {
  const from = path.join(ROOT, "node_modules");
  const to = path.join(folder, "node_modules");
  fs.mkdirSync(to);
  for (const name of fs.readdirSync(from).filter((entry) => !entry.startsWith(".")))
    fs.symlinkSync(path.join(from, name), path.join(to, name));
  // The first release has its hash from this package. Ours is the same, and is in dist/.
  const hash = path.join(to, "xxhash-wasm");
  fs.mkdirSync(hash);
  fs.writeFileSync(path.join(hash, "package.json"), '{ "type": "module", "main": "index.js" }');
  const ours = pathToFileURL(path.join(ROOT, "dist", "shared", "model", "hash.js")).href;
  fs.writeFileSync(
    path.join(hash, "index.js"),
    `import { hash32 } from "${ours}";\nexport default () => ({ h32: hash32 });\n`,
  );
}

/** A module of a release. @param file Such as `shared/limits.js` */
export function importOf<Module>(folder: string, file: string): Promise<Module> {
  const load = createRequire(import.meta.url)(path.join(folder, IMPORTER)) as (file: string) => Promise<Module>;
  return load(`./dist/${file}`);
}

/** The client library of a release. */
export function clientOf(folder: string): Promise<Pick<typeof Client, "connect">> {
  return importOf(folder, `shared/client/${path.basename(folder) === RELEASES.first ? "connect" : "client"}.js`);
}
