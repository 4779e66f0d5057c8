// A process that locks directories on request, for directory-lock.test.ts.
//
// Arguments: the URL of a built directory-lock.js, and the system to imitate on Linux. Each call
// that the lock makes to the system is a step, before which the process can pause, stop or die.
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import net from "node:net";
import { imitateMacOS, imitateMacSockets, imitateWindows, wrap } from "../../systems/imitations.mjs";

const [module, system] = process.argv.slice(2);
const PAUSE_MS_MAX = 3;

/** Abstract sockets belong to a network namespace. */
function imitateContainer() {
  const own = (path) => (path.startsWith("\0") ? `${path}-${process.pid}` : path);
  wrap(net.Server.prototype, "listen", (listen, where, done) => listen({ ...where, path: own(where.path) }, done));
  wrap(net, "connect", (connect, path) => connect(own(path)));
}

/** The methods behind a Unix socket. Only there are `bind` and `listen` two calls. */
function pipePrototype() {
  const server = net.createServer().listen(`\0lock-contender-${process.pid}`);
  const prototype = Object.getPrototypeOf(Reflect.get(server, "_handle"));
  server.close();
  return prototype;
}

const pipe = pipePrototype();
if (system === "containers") imitateContainer();
if (system === "macOS without flock") imitateMacSockets();
if (system === "macOS") imitateMacOS();
if (system.startsWith("Windows")) imitateWindows(system === "Windows");

/** @type {{ signal: string, step: number } | undefined} */
let fault;
function step(call, ...args) {
  if (fault && --fault.step === 0) {
    fs.writeSync(1, "interrupted\n");
    process.kill(process.pid, fault.signal);
  }
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, Math.random() ** 3 * PAUSE_MS_MAX);
  return call(...args);
}
for (const name of ["bind", "listen", "connect"]) wrap(pipe, name, step);
for (const name of ["readdirSync", "rmSync"]) wrap(fs, name, step);
wrap(fs.promises, "rm", step);
syncBuiltinESMExports();

const { DirectoryInUseError, lockDirectory, lockHolder } = await import(module);
let lock;
const requests = {
  lock: async (directory) => ((lock = await lockDirectory(directory)), "locked"),
  release: async () => (await lock.release(), "released"),
  holder: async (directory) => `holder ${await lockHolder(directory)}`,
};
process.on("message", (message) => {
  fault = message.fault;
  void requests[message.request](message.directory)
    .catch((error) => (error instanceof DirectoryInUseError ? `refused ${error.pid}`.trim() : error.stack))
    .then((answer) => {
      fault = undefined;
      fs.writeSync(1, `${answer.replaceAll("\n", " ")}\n`);
    });
});
