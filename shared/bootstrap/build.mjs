// Installs packages with npm, compiles with tsc, and bundles the result. start.mjs loads this file
// only if something is missing or outdated. A lock allows one process at a time (lock.mjs), and a
// stamp file records each successful step (freshness.mjs). The output of npm and tsc is shown only
// if they fail.

import { spawn } from "node:child_process";
import { copyFileSync, existsSync, mkdirSync, readdirSync, rmSync, statSync } from "node:fs";
import path from "node:path";
import { bundle } from "./bundle.mjs";
import {
  fingerprint,
  installStampOf,
  isAsset,
  isBuilt,
  isInstalled,
  PROGRAM,
  sourcesOf,
  writeInstallStamp,
  writeStamp,
} from "./freshness.mjs";
import { withLock } from "./lock.mjs";

/** Longer output of a failed command is cut off. */
const OUTPUT_CHARS_MAX = 64 * 1024;

/** On Windows, npm is a batch file, which only the command interpreter can start. */
const NPM = process.platform === "win32" ? [process.env.ComSpec ?? "cmd.exe", "/d", "/c", "npm"] : ["npm"];

/** How npm reports that it cannot reach the registry. */
const OFFLINE = /code (?:EAI_AGAIN|ENOTFOUND|ECONNREFUSED|ENETUNREACH|EHOSTUNREACH|ETIMEDOUT)\b/;

/**
 * Installs and builds whatever is missing or outdated.
 * @param {string} root
 * @param {import("./freshness.mjs").Target} target
 * @param {string} [entry] If this module is missing in dist/, the build is repeated.
 * @returns {Promise<boolean>} False if a step failed. The reason has been printed.
 */
export async function bringUpToDate(root, target, entry) {
  const onWait = () => say("waiting for another holdfast command to finish building…");
  const work = withLock(path.join(root, "dist", ".lock"), onWait, async (lock) => {
    // Check again now, because the previous holder of the lock has probably done the work.
    const complete = entry === undefined || existsSync(path.join(root, "dist", entry));
    const mustBuild = !complete || !isBuilt(root, target);
    const dev = mustBuild || target.dev;
    if (!isInstalled(root, { dev }) && !(await install(root, lock))) return false;
    return !mustBuild || (await build(root, target, lock));
  });
  return await work.catch((error) => explainReadOnly(root, error));
}

/** @param {string} root @param {NodeJS.ErrnoException} error */
function explainReadOnly(root, error) {
  if (!["EACCES", "EPERM", "EROFS"].includes(error.code ?? "")) throw error;
  const { uid } = statSync(root);
  const owner = uid === process.getuid?.() ? "" : `, which belongs to the user with id ${uid}`;
  say(
    `this clone has to be installed and built, but you cannot write to ${path.resolve(root)}${owner}. ` +
      `As a user who can, type ${path.join(root, "runtime")} --version, or make a clone of your own.`,
  );
  return false;
}

/** @param {string} root @param {{guard(childPid: number | undefined): void}} lock */
async function install(root, lock) {
  const first = !existsSync(path.join(root, "node_modules"));
  say(first ? "installing packages (first run, about 20 s)…" : "installing packages (package-lock.json has changed)…");
  rmSync(installStampOf(root), { force: true });
  // The compiler is a development package. It is needed even with NODE_ENV=production.
  const options = [
    "--include=dev",
    "--no-audit",
    "--no-fund",
    "--loglevel=error",
    "--fetch-retry-mintimeout=1000",
    "--fetch-retry-factor=3",
  ];
  // `npm ci` fails if this version of npm finds the lockfile incomplete. `npm install` does not,
  // and --no-save keeps the lockfile unchanged.
  const clean = await run(root, lock, [...NPM, "ci", ...options]);
  const isOffline = !clean.ok && OFFLINE.test(clean.output);
  const result = clean.ok || isOffline ? clean : await run(root, lock, [...NPM, "install", "--no-save", ...options]);
  if (result.ok) {
    writeInstallStamp(root);
    return true;
  }
  process.stderr.write(`${clean.output.trimEnd()}\n`);
  if (isOffline) {
    say(
      "npm cannot reach the registry, see above. The first start needs a network: connect, and type the command again.",
    );
    return false;
  }
  process.stderr.write(`${result.output.trimEnd()}\n`);
  say(`npm could not install the packages, see above. Fix the cause, or run "npm ci" in ${root}.`);
  return false;
}

/**
 * @param {string} root
 * @param {import("./freshness.mjs").Target} target
 * @param {Parameters<typeof install>[1]} lock
 */
async function build(root, target, lock) {
  say("building (a few seconds)…");
  const stamp = fingerprint(root, target);
  const program = fingerprint(root, PROGRAM);
  rmSync(path.join(root, "dist", target.stamp), { force: true });
  rmSync(path.join(root, "dist", PROGRAM.stamp), { force: true });
  const tsc = path.join(root, "node_modules", "typescript", "bin", "tsc");
  const result = await run(root, lock, [process.execPath, tsc, "-p", target.config, "--noEmitOnError"]);
  if (!result.ok) {
    process.stderr.write(`${result.output.trimEnd()}\n`);
    say("the sources do not compile, see above.");
    return false;
  }
  tidyDist(root, target);
  copyLua(root);
  await bundle(root);
  writeStamp(root, PROGRAM, program); // every target includes the programs
  writeStamp(root, target, stamp);
  return true;
}

/**
 * We only use the WebAssembly module of this package. As a dependency, it would make npm warn on
 * Node.js 20, because its JavaScript needs a newer one.
 * @param {string} root
 */
function copyLua(root) {
  const [from, to] = ["node_modules", "dist"].map((folder) => path.join(root, folder, "lua-redis-wasm"));
  mkdirSync(to, { recursive: true });
  for (const file of ["dist/redis_lua.wasm", "LICENSE", "THIRD_PARTY_NOTICES.md"])
    copyFileSync(path.join(from, file), path.join(to, path.basename(file)));
}

/**
 * Copies files that are not compiled, and deletes files whose source is gone.
 * @param {string} root
 * @param {import("./freshness.mjs").Target} target
 */
function tidyDist(root, target) {
  const dist = path.join(root, "dist");
  const sources = new Set(sourcesOf(root, target));
  for (const file of sources) {
    if (!file.includes("/") || !isAsset(file)) continue;
    mkdirSync(path.dirname(path.join(dist, file)), { recursive: true });
    copyFileSync(path.join(root, file), path.join(dist, file));
  }
  for (const folder of target.folders) {
    if (!existsSync(path.join(dist, folder))) continue;
    for (const entry of readdirSync(path.join(dist, folder), { recursive: true, withFileTypes: true })) {
      const file = path.relative(dist, path.join(entry.parentPath, entry.name)).replaceAll(path.sep, "/");
      const source = file.replace(/\.(?:d\.ts|js|js\.map)$/, ".ts");
      if (entry.isFile() && !sources.has(source) && !sources.has(file)) rmSync(path.join(dist, file));
    }
  }
}

/**
 * Runs a command and collects its output.
 * @param {string} root
 * @param {Parameters<typeof install>[1]} lock
 * @param {string[]} words
 * @returns {Promise<{ok: boolean, output: string}>}
 */
function run(root, lock, words) {
  const [command, ...args] = words;
  return new Promise((resolve) => {
    let output = "";
    const keep = (/** @type {string} */ text) => {
      if (output.length < OUTPUT_CHARS_MAX) output += text.slice(0, OUTPUT_CHARS_MAX - output.length);
    };
    // npm runs the `postprepare` script, which would wait for the lock that this process holds.
    const env = { ...process.env, HOLDFAST_SKIP_BUILD: "1" };
    const child = spawn(command, args, { cwd: root, stdio: ["ignore", "pipe", "pipe"], env });
    lock.guard(child.pid);
    child.stdout.setEncoding("utf8").on("data", keep);
    child.stderr.setEncoding("utf8").on("data", keep);
    child.on("error", (error) => resolve({ ok: false, output: `${output}${command}: ${error.message}` }));
    child.on("close", (code) => resolve({ ok: code === 0, output }));
  });
}

/** @param {string} text */
function say(text) {
  process.stderr.write(`holdfast: ${text}\n`);
}
