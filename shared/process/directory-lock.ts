// An exclusive lock on a directory, so that only one process uses it.
//
// The lock is a listening Unix socket in the directory, so it ends with the process. Unlike a pid
// file, it is safe from pid reuse, and it works between containers that share the directory. The
// socket answers with its pid, for error messages.
//
// A killed process leaves its socket file behind, and two new processes might race to replace it.
// On Linux, a second socket in the abstract namespace prevents this: only one process can bind it.

import { constants } from "node:fs";
import { open, rm, stat } from "node:fs/promises";
import type { FileHandle } from "node:fs/promises";
import { connect, createServer } from "node:net";
import type { Server } from "node:net";
import { dirname, join } from "node:path";

export const LOCK_FILE = "lock.sock";
const CONNECT_TIMEOUT_MS = 1000;
/** Longest path of a socket. Some systems allow a little more. */
const SOCKET_PATH_BYTES_MAX = 100;

export class DirectoryInUseError extends Error {
  /** The holder's pid. Empty if it did not answer. */
  readonly pid: string;

  constructor(directory: string, pid: string) {
    const who = pid === "" ? directory : `${directory} (pid ${pid})`;
    super(`another process uses the data directory ${who}: stop it first, or give this node a directory of its own`);
    this.pid = pid;
  }
}

export interface DirectoryLock {
  release(): Promise<void>;
}

/** The pid of the process that has locked a directory. Undefined if there is none. */
export async function lockHolder(directory: string): Promise<string | undefined> {
  try {
    await (await lockDirectory(directory)).release();
    return undefined;
  } catch (error) {
    if (error instanceof DirectoryInUseError) return error.pid;
    throw error;
  }
}

/** @throws DirectoryInUseError if another process has locked it */
export async function lockDirectory(directory: string): Promise<DirectoryLock> {
  const { path, handle } = await socketAddress(directory);
  const servers: Server[] = [];
  const release = async (): Promise<void> => {
    for (const server of servers.toReversed()) await new Promise((resolve) => server.close(resolve));
    await handle?.close();
  };
  try {
    if (process.platform === "linux") servers.push(await lockSocket(directory, await abstractPath(directory)));
    servers.push(await lockSocket(directory, path));
    return { release };
  } catch (error) {
    await release();
    throw error;
  }
}

async function abstractPath(directory: string): Promise<string> {
  const { dev, ino } = await stat(directory);
  return `\0holdfast-${dev}-${ino}`;
}

async function lockSocket(directory: string, path: string): Promise<Server> {
  let server = await listenOn(path);
  if (!server) {
    const pid = await listenerAt(path);
    if (pid !== undefined) throw new DirectoryInUseError(directory, pid);
    if (!path.startsWith("\0")) await rm(path, { force: true }); // left behind by a killed process
    server = await listenOn(path);
  }
  if (!server) throw new DirectoryInUseError(directory, "");
  server.on("connection", (socket) => {
    socket.on("error", () => {}).write(String(process.pid));
    socket.destroySoon();
  });
  return server.unref();
}

/** If the path is too long for a socket, uses the open directory in /proc instead (Linux only). */
async function socketAddress(directory: string): Promise<{ path: string; handle?: FileHandle }> {
  const path = join(directory, LOCK_FILE);
  if (Buffer.byteLength(path) <= SOCKET_PATH_BYTES_MAX) return { path };
  if (process.platform !== "linux") {
    throw new Error(
      `the path of the data directory is too long: ${directory}. Use at most ${SOCKET_PATH_BYTES_MAX - LOCK_FILE.length - 1} bytes`,
    );
  }
  const handle = await open(directory, constants.O_RDONLY | constants.O_DIRECTORY);
  return { path: `/proc/self/fd/${handle.fd}/${LOCK_FILE}`, handle };
}

/** What WSL 2 and WSL 1 answer in a Windows folder. */
const NO_SOCKETS = ["ENOTSUP", "EINVAL"];

/**
 * Undefined if the socket exists, whether its process is alive or not.
 * @throws Error if the file system has no sockets, or cannot be written
 */
export function listenOn(path: string): Promise<Server | undefined> {
  return new Promise((resolve, reject) => {
    const server = createServer();
    // Later errors mean that one connection could not be accepted, which does not matter.
    server.on("error", (error: NodeJS.ErrnoException) => {
      if (error.code === "EADDRINUSE") resolve(undefined);
      else reject(NO_SOCKETS.includes(error.code ?? "") ? new Error(noSocketsText(path)) : error);
    });
    // Without `exclusive`, the workers of `node:cluster` would share one socket, and so the lock.
    server.listen({ path, exclusive: true }, () => resolve(server));
  });
}

function noSocketsText(path: string): string {
  return (
    `${dirname(path)} is in a folder that cannot hold a database, such as a Windows folder under WSL or a network ` +
    "drive: it has no Unix sockets. Use a folder on a Linux disk, such as one in your home directory"
  );
}

/**
 * The pid of the process that listens on a socket. Empty if it does not say, for example because it
 * is suspended. Undefined if there is none.
 */
function listenerAt(path: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = connect(path);
    const settle = (pid: string | undefined): void => {
      socket.destroy();
      resolve(pid);
    };
    socket.setTimeout(CONNECT_TIMEOUT_MS, () => settle(""));
    socket.once("data", (pid) => settle(String(pid)));
    socket.once("end", () => settle(""));
    socket.once("error", ({ code = "" }: NodeJS.ErrnoException) =>
      settle(["ECONNREFUSED", "ENOENT"].includes(code) ? undefined : ""),
    );
  });
}
