// Runs before each file of `npm test` outside test/smoke/, and fails a test that starts a process.
// Imports show most of them (suites.ts), but not those that the product or a package starts.
import childProcess, { ChildProcess } from "node:child_process";
import { syncBuiltinESMExports } from "node:module";
import { afterAll } from "vitest";

/** The storage engine runs `stat` once on a file system with large blocks, such as ZFS. */
const ALLOWED = "stat";

/** Every asynchronous function of `node:child_process` ends in this undocumented method. */
const prototype = ChildProcess.prototype as unknown as { spawn: (options: { file: string }) => unknown };
const { spawn } = prototype;
const refused: string[] = [];

function refuse(command: string): never {
  refused.push(command);
  throw new Error(`only the smoke tests of npm test may start processes, but this test starts ${command}`);
}

prototype.spawn = function (this: ChildProcess, options) {
  return options.file === ALLOWED ? spawn.call(this, options) : refuse(options.file);
};
Object.assign(childProcess, { spawnSync: refuse, execSync: refuse, execFileSync: refuse });
syncBuiltinESMExports();

// The code under test may have caught the error.
afterAll(() => {
  prototype.spawn = spawn;
  if (refused.length > 0)
    throw new Error(`this file starts ${refused.join(", ")}. To move it to the gate, import node:child_process`);
});
