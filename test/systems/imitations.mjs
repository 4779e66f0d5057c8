// Makes Node.js on Linux fail as it does on macOS or Windows. The rules are those of libuv's
// sources. Call `syncBuiltinESMExports` afterwards.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import net from "node:net";
import os from "node:os";

/** The size of `sun_path` on macOS, without its final zero. */
const SOCKET_PATH_BYTES_MAX = 103;

/** Calls `around` with the original function and its arguments. */
export function wrap(owner, name, around) {
  const original = owner[name];
  owner[name] = function (...args) {
    return around.call(this, original.bind(this), ...args);
  };
}

function systemError(code, call) {
  return Object.assign(new Error(`${code}: ${call}`), { code, syscall: call });
}

function setPlatform(value) {
  process.env.npm_config_platform = "linux"; // LMDB still loads the binary of this machine
  Object.defineProperty(process, "platform", { value });
}

/** Linux ignores the flag. `flock` locks the open file that it shares with this process. */
function imitateExclusiveOpen(flag, code) {
  wrap(fs, "openSync", (open, path, flags, ...rest) => {
    if (typeof flags !== "number" || (flags & flag) === 0) return open(path, flags, ...rest);
    const descriptor = open(path, flags & ~flag);
    const { status, error } = spawnSync("flock", ["--nonblock", "0"], { stdio: [descriptor, "ignore", "inherit"] });
    if (error) throw error;
    if (status === 0) return descriptor;
    fs.closeSync(descriptor);
    throw systemError(code, "open");
  });
}

/** @param {(path: string) => string | undefined} refusalOf The error code for a socket's path. */
function refuseSockets(refusalOf) {
  wrap(net.Server.prototype, "listen", function (listen, where, ...rest) {
    const code = where?.path === undefined ? undefined : refusalOf(where.path);
    if (code === undefined) return listen(where, ...rest);
    process.nextTick(() => this.emit("error", systemError(code, "listen")));
    return this;
  });
}

/** Another program listens on this port on all interfaces, and the system lets ours listen too. */
export function imitateSharedPort(port) {
  wrap(net.Server.prototype, "listen", (listen, where, ...rest) =>
    listen(where?.port === port ? { ...where, port: 0 } : where, ...rest),
  );
}

export function imitateMacSockets() {
  setPlatform("darwin");
  refuseSockets((path) =>
    path.startsWith("\0") || Buffer.byteLength(path) > SOCKET_PATH_BYTES_MAX ? "EINVAL" : undefined,
  );
  wrap(net, "connect", (connect, ...args) =>
    connect(...args).on("error", (error) => {
      if (error.code === "EAGAIN") error.code = "ECONNREFUSED"; // the backlog is full
    }),
  );
}

export function imitateMacOS() {
  imitateMacSockets();
  imitateExclusiveOpen(0x20, "EAGAIN");
}

/** Like a named pipe, an abstract socket has a global name, and ends with its process. */
function imitateNamedPipes() {
  const PIPE = "\\\\.\\pipe\\";
  const abstract = (path) => (path.startsWith(PIPE) ? `\0${path.slice(PIPE.length)}` : path);
  const translated = (where) => {
    if (typeof where === "string") return abstract(where);
    return where?.path === undefined ? where : { ...where, path: abstract(where.path) };
  };
  wrap(net.Server.prototype, "listen", (listen, where, ...rest) => listen(translated(where), ...rest));
  wrap(net, "connect", (connect, where, ...rest) => connect(translated(where), ...rest));
  refuseSockets((path) => (path.startsWith(PIPE) ? undefined : "EACCES"));
}

/** @param hasExclusiveOpen Bun and Deno drop that flag. */
export function imitateWindows(hasExclusiveOpen = true) {
  setPlatform("win32");
  if (hasExclusiveOpen) imitateExclusiveOpen(0x1000_0000, "EBUSY");
  imitateNamedPipes();
  refuseWhatAHandleMayNot();
  refuseToReplaceWhatIsRead();
  imitateVirusScanner();
  for (const name of ["getuid", "geteuid", "getgid", "getegid"]) delete process[name];
  os.constants.errno = { ...os.constants.errno, EDQUOT: undefined };
}

/** A sync needs a handle that may write, and one that appends cannot truncate. */
function refuseWhatAHandleMayNot() {
  const { O_APPEND, O_RDWR, O_WRONLY } = fs.constants;
  const flagsOf = (descriptor) =>
    Number.parseInt(/flags:\s*(\d+)/.exec(fs.readFileSync(`/proc/self/fdinfo/${descriptor}`, "utf8"))[1], 8);
  const checkSync = (descriptor) => {
    if ((flagsOf(descriptor) & (O_WRONLY | O_RDWR)) === 0) throw systemError("EPERM", "fsync");
  };
  for (const name of ["fsyncSync", "fdatasyncSync"])
    wrap(fs, name, (sync, descriptor) => (checkSync(descriptor), sync(descriptor)));
  wrap(fs.promises, "open", async (open, ...args) => {
    const handle = await open(...args);
    for (const name of ["sync", "datasync"]) wrap(handle, name, async (sync) => (checkSync(handle.fd), await sync()));
    wrap(handle, "truncate", async (truncate, bytes) => {
      if (flagsOf(handle.fd) & O_APPEND) throw systemError("EPERM", "ftruncate");
      await truncate(bytes);
    });
    return handle;
  });
}

/** A file cannot be replaced while it is open, even if this process has opened it. */
function refuseToReplaceWhatIsRead() {
  const reads = new Set();
  wrap(fs.promises, "readFile", (readFile, file, options) => {
    const read = { file };
    reads.add(read);
    return readFile(file, options).finally(() => reads.delete(read));
  });
  wrap(fs, "renameSync", (rename, from, to) => {
    if ([...reads].some(({ file }) => file === to)) throw systemError("EPERM", "rename");
    rename(from, to);
  });
}

/** It has each file open during the first attempt to rename it, or to delete a part of the log. */
function imitateVirusScanner() {
  const refused = new Set();
  const check = (file, code, call) => {
    if (refused.delete(file)) return;
    refused.add(file);
    throw systemError(code, call);
  };
  wrap(fs, "renameSync", (rename, from, to) => (check(from, "EPERM", "rename"), rename(from, to)));
  wrap(fs.promises, "rename", async (rename, from, to) => (check(from, "EPERM", "rename"), await rename(from, to)));
  wrap(fs.promises, "rm", async (rm, file, options) => {
    if (options?.recursive || /log-\d+$/.test(file)) check(file, "EBUSY", "unlink");
    await rm(file, options);
  });
}
