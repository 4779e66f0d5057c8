// The npm scripts that build. Each may be the first command in a fresh clone, so it installs what
// it needs.
//
//   build     installs packages, and builds dist/
//   package   also builds dist/client/, the client library for applications. npm runs this after
//             `npm ci`, and before it packs or installs a git repository. The hooks are
//             `postprepare` and `prepack`, because npm warns of a `prepare` script in a package
//             that it installs from a file

import { spawnSync } from "node:child_process";
import { existsSync, rmSync } from "node:fs";
import path from "node:path";
import { buildClientPackage } from "./client-package.mjs";
import { installStampOf, PROGRAM } from "./freshness.mjs";
import { mayBuild, prepare, requireNode, ROOT } from "./start.mjs";

const COMPILER = path.join(ROOT, "node_modules", "typescript", "bin", "tsc");

requireNode();
const command = process.argv[2];
if (command === "build") {
  await prepare(PROGRAM);
} else if (command === "package") {
  process.exitCode = await buildPackage();
} else {
  process.stderr.write("usage: scripts.mjs build | package\n");
  process.exitCode = 2;
}

/** @returns {Promise<number>} the exit status */
async function buildPackage() {
  if (!mayBuild()) return 0;
  if (["ci", "install"].includes(process.env.npm_command ?? "")) {
    // With --omit=dev there is no compiler. The first start installs it and builds.
    if (!existsSync(COMPILER)) return 0;
    rmSync(installStampOf(ROOT), { force: true }); // npm has just installed the packages
  }
  await prepare({ ...PROGRAM, dev: true });
  return (await buildClientPackage(ROOT, compile)) ? 0 : 1;
}

/** @param {string[]} args */
async function compile(args) {
  return spawnSync(process.execPath, [COMPILER, ...args], { cwd: ROOT, stdio: "inherit" }).status === 0;
}
