// Checks whether dist/ matches the sources, and node_modules the lockfile. Stamp files record each
// successful build and installation, so one that was interrupted does not count.
//
// The stamp of a build has two hashes. The first one covers the sizes and times of all source
// files, and is fast. The second one covers their contents. It decides if the times differ, so a
// copied folder or a container image is not built again.

import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import path from "node:path";

/**
 * What to build into dist/.
 * @typedef {object} Target
 * @property {string} config The tsconfig file, relative to the root.
 * @property {string[]} folders The source folders.
 * @property {string} stamp The name of the stamp file in dist/.
 * @property {boolean} dev Whether it needs development packages even if it is built already.
 */

const FOLDERS = ["shared", "storage-node", "coordinator"];
const CONFIGS = ["package.json", "tsconfig.json", "tsconfig.build.json"];

/** The two programs and the client library. @type {Target} */
export const PROGRAM = { config: "tsconfig.build.json", folders: FOLDERS, stamp: ".built", dev: false };

/** Also everything in test/, such as the simulator and the benchmarks. @type {Target} */
export const WITH_TESTS = {
  config: "tsconfig.json",
  folders: [...FOLDERS, "test"],
  stamp: ".built-with-tests",
  dev: true,
};

/** These files are not copied to dist/. Declarations for CommonJS, in a .d.cts, are. */
const NOT_ASSETS = /\.m?ts$|\.mjs$|\.md$/;

/**
 * Whether a file is copied to dist/ without compiling it, such as a web page.
 * @param {string} file
 */
export function isAsset(file) {
  return !NOT_ASSETS.test(file);
}

/**
 * All source files of a target, relative to the root, sorted.
 * @param {string} root
 * @param {Target} target
 * @returns {string[]}
 */
export function sourcesOf(root, target) {
  const files = CONFIGS.filter((file) => existsSync(path.join(root, file)));
  for (const folder of target.folders) collect(root, folder, files);
  return files.sort();
}

/** @param {string} root @param {string} folder @param {string[]} files */
function collect(root, folder, files) {
  let entries;
  try {
    entries = readdirSync(path.join(root, folder), { withFileTypes: true });
  } catch (error) {
    if (error.code === "ENOENT") return; // a missing folder has no sources
    throw error;
  }
  for (const entry of entries) {
    if (entry.name.startsWith(".")) continue;
    const file = `${folder}/${entry.name}`;
    if (entry.isDirectory()) collect(root, file, files);
    else if (entry.name.endsWith(".ts") || isAsset(entry.name)) files.push(file);
  }
}

/**
 * Both hashes of the current sources. Call it before compiling: then an edit during the compilation
 * causes another build.
 * @param {string} root
 * @param {Target} target
 */
export function fingerprint(root, target) {
  const files = sourcesOf(root, target);
  return { times: timesOf(root, files), contents: contentsOf(root, files) };
}

/** @param {string} root @param {string[]} files */
function timesOf(root, files) {
  const lines = files.map((file) => {
    // Every command of a clone runs this, and `path.join` is slow for so many files.
    const stat = statSync(root + path.sep + file, { throwIfNoEntry: false });
    return `${file}\0${stat?.size}\0${stat?.mtimeMs}\n`;
  });
  return createHash("sha256").update(lines.join("")).digest("hex");
}

/** @param {string} root @param {string[]} files */
function contentsOf(root, files) {
  const hash = createHash("sha256");
  for (const file of files) {
    const content = readOrNull(path.join(root, file)) ?? "";
    hash.update(`${file}\0${content.length}\0`).update(content);
  }
  return hash.digest("hex");
}

/**
 * Whether dist/ matches the sources.
 * @param {string} root
 * @param {Target} target
 */
export function isBuilt(root, target) {
  const stamp = readStamp(root, target);
  if (stamp === null) return false;
  const files = sourcesOf(root, target);
  const times = timesOf(root, files);
  if (stamp.times === times) return true;
  const contents = contentsOf(root, files);
  if (stamp.contents !== contents) return false;
  updateStamp(root, target, { times, contents });
  return true;
}

/** @param {string} root @param {Target} target @param {{times: string, contents: string}} stamp */
function updateStamp(root, target, stamp) {
  try {
    writeStamp(root, target, stamp);
  } catch {
    // The folder is read-only. The next start compares the contents again, which is only slower.
  }
}

/** @param {string} root @param {Target} target */
function readStamp(root, target) {
  const text = readOrNull(path.join(root, "dist", target.stamp));
  try {
    return text === null ? null : JSON.parse(text.toString());
  } catch {
    return null; // the process was killed while it wrote the file
  }
}

/**
 * Records that dist/ matches these sources.
 * @param {string} root
 * @param {Target} target
 * @param {{times: string, contents: string}} stamp
 */
export function writeStamp(root, target, stamp) {
  mkdirSync(path.join(root, "dist"), { recursive: true });
  writeFileSync(path.join(root, "dist", target.stamp), `${JSON.stringify(stamp)}\n`);
}

/**
 * Whether node_modules matches package-lock.json. It may also have been installed with npm by hand.
 * @param {string} root
 * @param {{dev: boolean}} options Whether development packages are needed, too.
 */
export function isInstalled(root, { dev }) {
  const lockfile = readOrNull(path.join(root, "package-lock.json"));
  if (lockfile === null) return existsSync(path.join(root, "node_modules"));
  const stamp = readOrNull(installStampOf(root));
  if (stamp !== null && stamp.toString() === installStamp(lockfile)) return true;
  // npm writes this list after a successful installation.
  const listed = readOrNull(path.join(root, "node_modules", ".package-lock.json"));
  return (
    listed !== null && stamp === null && holdsAll(JSON.parse(listed.toString()), JSON.parse(lockfile.toString()), dev)
  );
}

/** @param {any} listed @param {any} lockfile @param {boolean} dev */
function holdsAll(listed, lockfile, dev) {
  return Object.entries(lockfile.packages).every(([name, wanted]) => {
    if (name === "" || wanted.optional || wanted.devOptional || wanted.peer || (wanted.dev && !dev)) return true;
    return listed.packages[name]?.version === wanted.version;
  });
}

/** This file records which lockfile was installed. @param {string} root */
export function installStampOf(root) {
  return path.join(root, "node_modules", ".holdfast-stamp");
}

/** Records that node_modules matches the lockfile. @param {string} root */
export function writeInstallStamp(root) {
  const lockfile = readOrNull(path.join(root, "package-lock.json"));
  if (lockfile !== null) writeFileSync(installStampOf(root), installStamp(lockfile));
}

/** It includes the platform, because native packages from another platform do not load. */
function installStamp(lockfile) {
  return `${createHash("sha256").update(lockfile).digest("hex")} ${process.platform}-${process.arch}\n`;
}

/** @param {string} file @returns {Uint8Array | null} Null if the file does not exist. */
function readOrNull(file) {
  try {
    return readFileSync(file);
  } catch (error) {
    if (error.code === "ENOENT" || error.code === "ENOTDIR") return null;
    throw error;
  }
}
