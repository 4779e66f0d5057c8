// The calls of `node:fs` that stat a file, without their side effect on pipes and sockets.
//
// Node.js keeps the result of the last stat in one buffer per thread, and its module loader reads
// that by mistake. While it describes a pipe or a socket, `import` and `require` do not resolve
// symbolic links, so a package that pnpm has installed misses its own dependencies
// (nodejs/node#51142). Each call here therefore ends with the stat of something else.
//
// `stat` and `readFile` of `node:fs/promises` have their own buffers. Its `rm` has not, so remove a
// socket with `rmSync`.

import fs from "node:fs";
import { devNull } from "node:os";

type Name = "statSync" | "lstatSync" | "fstatSync" | "readFileSync" | "rmSync";

export const statSync: typeof fs.statSync = harmless("statSync");
export const lstatSync: typeof fs.lstatSync = harmless("lstatSync");
export const fstatSync: typeof fs.fstatSync = harmless("fstatSync");
export const readFileSync: typeof fs.readFileSync = harmless("readFileSync");
export const rmSync: typeof fs.rmSync = harmless("rmSync");

function harmless<Call extends Name>(name: Call): (typeof fs)[Call] {
  const call = (...args: unknown[]): unknown => {
    try {
      return Reflect.apply(fs[name], fs, args);
    } finally {
      overwriteLastStat();
    }
  };
  return call as (typeof fs)[Call];
}

function overwriteLastStat(): void {
  try {
    fs.lstatSync(devNull);
  } catch {
    // A sandbox may hide it. The caller's own result still counts.
  }
}
