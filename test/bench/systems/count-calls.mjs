// Preloaded into the processes of a build by counters.ts. It counts their messages and syncs at
// Node's API, so it needs nothing from the build, and every build is counted in the same way.
//
// A message is one write to a TCP socket, however many operations it carries. A sync is an fsync,
// an fdatasync, or a write to a file with O_DSYNC. LMDB's checkpoints sync in native code, and are
// not counted.
//
// This file is plain JavaScript, so that tests can preload it without compiling it.
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import net from "node:net";
import path from "node:path";
import { isMainThread } from "node:worker_threads";

const counts = { messages: 0, syncs: 0 };
/** @type {Set<number>} Descriptors with O_DSYNC. */
const synchronous = new Set();

/**
 * A proxy keeps the properties that `promisify` reads.
 * @param {object} owner
 * @param {string[]} names
 * @param {(args: any[], self: any) => void} before Runs before each call of these methods.
 */
function observe(owner, names, before) {
  const apply = (method, self, args) => {
    before(args, self);
    return Reflect.apply(method, self, args);
  };
  for (const name of names) owner[name] = new Proxy(owner[name], { apply });
}

observe(net.Socket.prototype, ["_write", "_writev"], (_, socket) => {
  if (socket.remotePort !== undefined) counts.messages++; // pipes have no port
});
observe(fs, ["open"], (args) => {
  if (typeof args[1] !== "number" || (args[1] & fs.constants.O_DSYNC) === 0) return;
  const opened = args.pop();
  args.push((error, descriptor) => {
    if (!error) synchronous.add(descriptor);
    opened(error, descriptor);
  });
});
observe(fs, ["close", "closeSync"], ([descriptor]) => synchronous.delete(descriptor));
observe(fs, ["write", "writeSync", "writev", "writevSync"], ([descriptor]) => {
  if (synchronous.has(descriptor)) counts.syncs++;
});
observe(fs, ["fsync", "fsyncSync", "fdatasync", "fdatasyncSync"], () => counts.syncs++);
const handle = await fs.promises.open(process.execPath); // Node.js does not export `FileHandle`
observe(Object.getPrototypeOf(handle), ["sync", "datasync"], () => counts.syncs++);
await handle.close();
syncBuiltinESMExports();

if (isMainThread) {
  const server = net.createServer((socket) => socket.on("error", () => {}).end(JSON.stringify(counts)));
  server.listen(path.join(process.env.BENCH_COUNTERS, String(process.pid))).unref();
}
