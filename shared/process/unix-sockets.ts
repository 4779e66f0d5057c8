// Unix sockets as signs of life: a process listens on one and answers with its pid, and the system
// closes it when the process ends. Their directory may have a path of any length. On Windows, a
// named pipe stands for the file.

import { createHash, randomBytes } from "node:crypto";
import { closeSync, existsSync, openSync, realpathSync, symlinkSync } from "node:fs";
import { connect, createServer, type Server, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { basename, dirname, join, resolve as absolute } from "node:path";
import { IS_WINDOWS } from "./windows.ts";
import { giveToOwner, ownerFor } from "./ownership.ts";
import { chownAdvice } from "./denied-files.ts";
import { lstatSync, rmSync } from "./stat-calls.ts";

const ANSWER_TIMEOUT_MS = 1000;
/** Longest path of a socket. Some systems allow a little more. */
const SOCKET_PATH_BYTES_MAX = 100;
/** What WSL 2 and WSL 1 answer in a Windows folder. */
const NO_SOCKETS = ["ENOTSUP", "EINVAL"];
/** ENOTSOCK: a plain file, on macOS. After any other error, a process may listen there. */
const NO_LISTENER = ["ECONNREFUSED", "ENOENT", "ENOTSOCK"];

/** Something that this process holds until it closes it, once, or ends. */
export interface Held {
  close(): void;
}

/**
 * Undefined if the socket exists, whether its process is alive or not.
 * @param file The socket's usual path, if `path` is a shortcut to it.
 * @throws Error if the file system has no sockets, or cannot be written
 */
export function listenOn(path: string, file = path): Promise<Server | undefined> {
  return new Promise((resolve, reject) => {
    const server = createServer();
    // Later errors mean that one connection could not be accepted, which does not matter.
    server.on("error", (error: NodeJS.ErrnoException) => {
      if (error.code === "EADDRINUSE") resolve(undefined);
      else if (NO_SOCKETS.includes(error.code ?? "")) reject(new Error(noSocketsText(file)));
      else reject(Object.assign(error, { path: file, message: error.message.replace(path, () => file) }));
    });
    // Without `exclusive`, the workers of `node:cluster` would share one socket.
    server.listen({ path, exclusive: true }, () => {
      const owner = path.startsWith("\0") ? undefined : ownerFor(file);
      if (owner) giveToOwner(path, owner);
      resolve(server);
    });
  });
}

function noSocketsText(path: string): string {
  return (
    `${dirname(path)} is in a folder that cannot hold a database, such as a Windows folder under WSL or a network ` +
    "drive: it has no Unix sockets. Use a folder on a Linux disk, such as one in your home directory"
  );
}

function answerPid(socket: Socket): void {
  socket.on("error", () => {}).write(String(process.pid));
  socket.destroySoon();
}

/** Like `listenOn`, but answers with the pid, and does not keep the process alive. */
export async function announceOn(path: string): Promise<Held | undefined> {
  return (await listenOn(path))?.unref().on("connection", answerPid);
}

/** Like `announceOn`, for a file of any path. Closing the socket deletes the file. */
export function announceAt(file: string): Promise<Held | undefined> {
  return serveAt(file, answerPid);
}

/** Like `announceAt`, but the caller handles the connections. They outlive the socket. */
export async function serveAt(file: string, accept: (socket: Socket) => void): Promise<Held | undefined> {
  const address = addressOf(file);
  let socket: Held | undefined;
  try {
    socket = (await listenOn(address.path, file))?.unref().on("connection", accept);
  } finally {
    if (!socket || address.isLink) address.close(); // a killed process would leave the link behind
  }
  if (!socket) return undefined;
  // Node.js deletes the file by its address, also when a thread or the process ends by itself.
  if (!address.isLink) return { close: () => closeAll(socket, address) };
  const inode = inodeOf(file);
  const remove = (): void => (inodeOf(file) === inode ? rmSync(file, { force: true }) : undefined);
  return { close: () => closeAll({ close: remove }, socket) };
}

/** Closes them in this order, also if one throws. */
export function closeAll(...[first, ...rest]: readonly Held[]): void {
  try {
    first?.close();
  } finally {
    if (rest.length > 0) closeAll(...rest);
  }
}

/**
 * The pid of the process that listens on a socket. Empty if it does not say, for example because it
 * is suspended. Undefined if there is none, and on macOS also if its backlog is full.
 * @param waits If false, the pid is always empty, and a suspended process causes no delay.
 */
export function listenerOn(path: string, waits = true): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = connect(path);
    const settle = (pid: string | undefined): void => {
      socket.destroy();
      resolve(pid);
    };
    socket.setTimeout(ANSWER_TIMEOUT_MS, () => settle(""));
    socket.once("data", (pid) => settle(String(pid)));
    socket.once(waits ? "end" : "connect", () => settle(""));
    socket.once("error", ({ code = "" }: NodeJS.ErrnoException) => settle(NO_LISTENER.includes(code) ? undefined : ""));
  });
}

/** Like `listenerOn`, for a file of any path. */
export async function listenerAt(file: string, waits = true): Promise<string | undefined> {
  if (inodeOf(file) === undefined) return undefined;
  const address = addressOf(file);
  return await listenerOn(address.path, waits).finally(() => address.close());
}

/**
 * Connects to a socket of any path. It does not keep the process alive, and can be half-closed.
 * @returns undefined if no process listens there, or its backlog is full
 * @throws an error of the system, such as EACCES
 */
export async function connectAt(file: string): Promise<Socket | undefined> {
  let address: Address | undefined;
  try {
    address = addressOf(file);
    const socket = connect({ path: address.path, allowHalfOpen: true });
    // The listener stays, because "close" follows every later error.
    await new Promise((resolve, reject) => socket.once("connect", resolve).on("error", reject));
    return socket.unref();
  } catch (error) {
    const { code = "" } = error as NodeJS.ErrnoException;
    if ([...NO_LISTENER, "EAGAIN", "ECONNRESET"].includes(code)) return undefined;
    const advice = code === "EACCES" ? chownAdvice(file, dirname(file)) : undefined;
    throw advice === undefined ? error : Object.assign(new Error(`${code}: ${advice}`), { code });
  } finally {
    address?.close();
  }
}

/** Names of pipes are global, and ignore case. */
export function pipeOf(file: string): string {
  const directory = realpathSync.native(dirname(file)).toLowerCase();
  return String.raw`\\.\pipe\holdfast-${createHash("sha256").update(directory).digest("hex")}-${basename(file)}`;
}

/** Undefined if there is no such file. */
export function inodeOf(file: string): bigint | undefined {
  return lstatSync(file, { bigint: true, throwIfNoEntry: false })?.ino;
}

interface Address extends Held {
  readonly path: string;
  readonly isLink?: boolean;
}

/**
 * A path to a file that is short enough for a socket. It does not use `chdir`, which would disturb
 * the application, and which worker threads lack.
 */
export function addressOf(file: string): Address {
  const directory = dirname(file);
  const name = basename(file);
  if (IS_WINDOWS) return { path: pipeOf(file), close: () => {} };
  if (process.platform === "linux" && existsSync("/proc/self/fd")) {
    // Also for short paths: if the directory is replaced, closing must not delete a file there.
    const descriptor = openSync(directory, "r");
    return { path: `/proc/self/fd/${descriptor}/${name}`, close: () => closeSync(descriptor) };
  }
  if (fits(file)) return { path: file, close: () => {} };
  const linkName = `holdfast-${randomBytes(8).toString("hex")}`;
  const link = join(fits(join(tmpdir(), linkName, name)) ? tmpdir() : "/tmp", linkName);
  symlinkSync(absolute(directory), link);
  return { path: join(link, name), isLink: true, close: () => rmSync(link, { force: true }) };
}

function fits(path: string): boolean {
  return Buffer.byteLength(path) <= SOCKET_PATH_BYTES_MAX;
}
