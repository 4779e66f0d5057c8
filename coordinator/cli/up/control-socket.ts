// The control socket, through which `./runtime up` and `down` find this directory's cluster.
//
// The supervisor listens on a Unix socket next to its data. Clients get a JSON line with the
// addresses, and another on each change. They can send `stop`, `restart` (dead nodes) or `add` (a
// new node). Unlike a pid file, a listening socket cannot outlive its process. Only the holder of
// the directory lock on `control.lock` may replace the socket.
//
// The user may delete the data directory while the cluster runs, so the supervisor also has a spare
// socket in the temporary directory. Each connection makes it check its files, and it exits if they
// are gone.

import { createHash } from "node:crypto";
import { mkdirSync, readdirSync, realpathSync } from "node:fs";
import { connect, type Server, type Socket } from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import { createInterface } from "node:readline";
import { KvError } from "../../../shared/errors.ts";
import { ownVersion } from "../../../shared/process/command-line.ts";
import { checkWritable } from "../../server/state-files.ts";
import { DirectoryInUseError, type DirectoryLock, lockDirectory } from "../../../shared/process/directory-lock.ts";
import { inodeOf, listenOn } from "../../../shared/process/unix-sockets.ts";
import { userId } from "../../../shared/process/user.ts";
import { makeDirectory } from "../../../shared/process/ownership.ts";
import { chownAdvice } from "../../../shared/process/denied-files.ts";
import { rmSync, statSync } from "../../../shared/process/stat-calls.ts";
import { nodesWithData } from "./copied-directory.ts";
import { fieldsIn } from "../../../shared/json.ts";

const SOCKET = "control.sock";
/** A directory of its own, because the lock of its parent means that an application runs there. */
const LOCK = "control.lock";
const CHECK_MS = 1_000;
/** A process that is silent for this long is suspended or hung. */
const SILENT_MS_MAX = 3_000;

export interface RunningCluster {
  /** Of the coordinator. Empty while it is starting. */
  readonly address: string;
  readonly nodes: readonly RunningNode[];
  /** Known when the cluster stops: nodes that the user has started by hand. They keep running. */
  readonly others?: readonly RunningNode[];
  readonly redis?: number | undefined;
  /** The options in force, such as `--read-cache 64`. */
  readonly tuning: readonly string[];
  /** The same for its ports and its security, such as `--port 7401`. */
  readonly serving: readonly string[];
  /** The answer to `restart`: lines for the user. Or the answer to `add`: the id. */
  readonly restarted?: readonly string[];
  /** While it is starting: how far an embedded store has grown. */
  readonly progress?: string | undefined;
  /** Of the program. */
  readonly version: string;
  /** Missing if the directory was deleted: then the cluster is shutting down. */
  readonly directory?: string | undefined;
}

export interface RunningNode {
  readonly id: string;
  readonly address: string;
}

/** What a second `up` wants, beyond the start of dead nodes. */
export interface Restart {
  /** Start empty nodes, until the cluster has so many with data. */
  readonly nodes?: number | undefined;
  readonly acceptOldData?: boolean | undefined;
}

interface ControlRequests {
  readonly stop: () => void;
  /** Starts dead nodes again. Returns lines for the user. */
  readonly restart: (wanted: Restart) => Promise<readonly string[]>;
  /** Starts another node. Returns its id. */
  readonly add: () => Promise<string>;
  /** The data directory was deleted, so this process has to exit. */
  readonly deleted: () => void;
}

interface Listeners {
  readonly lock: DirectoryLock | undefined;
  readonly server: Server;
  readonly spare: Server | undefined;
}

function starting(): RunningCluster {
  return { address: "", nodes: [], tuning: [], serving: [], version: ownVersion() };
}

/** The server side, in the supervisor. */
export class ControlSocket {
  readonly #directory: string;
  readonly #requests: ControlRequests;
  readonly #clients = new Set<Socket>();
  readonly #lock: DirectoryLock | undefined;
  readonly #spare: Server | undefined;
  readonly #server: Server;
  /** Of the socket file. */
  readonly #inode: bigint | undefined;
  #running = starting();
  #deleted = false;

  /** Returns undefined if another process runs in this directory. */
  static async open(directory: string, requests: ControlRequests): Promise<ControlSocket | undefined> {
    const file = path.join(directory, SOCKET);
    checkWritable(file, "start the cluster in another directory");
    let lock: DirectoryLock | undefined;
    let server: Server | undefined;
    try {
      lock = await lockSupervisor(directory);
      server = await replaceSocket(file);
    } catch (error) {
      if (!(error instanceof DirectoryInUseError)) throw error;
    } finally {
      if (!server) await lock?.release();
    }
    return server && new ControlSocket(directory, { lock, server, spare: await listenOnSpare(directory) }, requests);
  }

  private constructor(directory: string, { lock, server, spare }: Listeners, requests: ControlRequests) {
    this.#lock = lock;
    this.#directory = directory;
    this.#requests = requests;
    this.#server = server;
    this.#spare = spare;
    this.#inode = inodeOf(this.#file);
    for (const each of [server, spare]) each?.unref().on("connection", this.#connected);
    setInterval(() => this.check(), CHECK_MS).unref();
  }

  get #file(): string {
    return path.join(this.#directory, SOCKET);
  }

  readonly #connected = (socket: Socket): void => {
    this.#clients.add(socket);
    socket.on("close", () => this.#clients.delete(socket)).on("error", () => {});
    socket.unref();
    this.check();
    const answer = (restarted: readonly string[]): void => this.#send(socket, { ...this.#running, restarted });
    const lines = createInterface({ input: socket });
    lines.on("error", () => {}); // the client is gone
    lines.on("line", (line) => {
      if (line === "stop") this.#requests.stop();
      if (line.startsWith("restart")) void this.#requests.restart(fieldsIn(line.slice("restart".length))).then(answer);
      if (line === "add")
        void this.#requests.add().then(
          (id) => answer([id]),
          () => socket.destroy(),
        );
    });
    this.#send(socket, this.#running);
  };

  /** Checks whether the data directory was deleted. */
  check(): void {
    if (this.#deleted || !this.#isDeleted()) return;
    this.#deleted = true;
    this.#requests.deleted();
  }

  /** If only the socket file is gone, the spare socket stands in for it. */
  #isDeleted(): boolean {
    try {
      const inode = inodeOf(this.#file);
      return inode === undefined ? nodesWithData(this.#directory).length === 0 : inode !== this.#inode;
    } catch {
      return false; // it is being deleted just now, or cannot be read
    }
  }

  publish(changes: Partial<RunningCluster>): void {
    this.#running = { ...this.#running, ...changes };
    for (const client of this.#clients) this.#send(client, this.#running);
  }

  #send(client: Socket, running: RunningCluster): void {
    const directory = this.#deleted ? undefined : realPath(this.#directory);
    client.write(`${JSON.stringify({ ...running, directory })}\n`);
  }

  /** Call this last: from then on, another process may start here. */
  close(): void {
    this.#spare?.close();
    // Closing a socket also deletes its file, which may belong to another process by now.
    if (inodeOf(this.#file) === this.#inode) this.#server.close();
    this.#lock?.release().catch(() => {}); // it also ends with the process
    for (const client of this.#clients) client.destroy();
  }
}

/**
 * Undefined if the disk is too full for a new directory. The cluster must start even then, so that
 * keys can be deleted. The locks of its nodes protect the data.
 * @throws DirectoryInUseError
 */
async function lockSupervisor(directory: string): Promise<DirectoryLock | undefined> {
  try {
    makeDirectory(path.join(directory, LOCK));
  } catch (error) {
    if (["ENOSPC", "EDQUOT"].includes((error as NodeJS.ErrnoException).code ?? "")) return undefined;
    throw error;
  }
  return await lockDirectory(path.join(directory, LOCK));
}

/** Undefined if a process listens there without the lock, as after a start on a full disk. */
async function replaceSocket(file: string): Promise<Server | undefined> {
  const server = await listenOn(file);
  if (server) return server;
  const other = await dial(file);
  other?.destroy();
  if (other) return undefined;
  rmSync(file, { force: true }); // left behind by a process that was killed, or copied
  return await listenOn(file);
}

/** Returns undefined if there is no cluster, it is not ready, or another user has started it. */
export async function peekRunningCluster(directory: string): Promise<RunningCluster | undefined> {
  const running = await firstDescription(await reach(directory).catch(() => undefined));
  return running?.address === "" ? undefined : running;
}

/** Waits until the cluster is ready. Returns undefined if there is none. */
export async function findRunningCluster(
  directory: string,
  onProgress?: (text: string) => void,
): Promise<RunningCluster | undefined> {
  for await (const running of descriptions(await reach(directory))) {
    if (running.address !== "") return running;
    if (running.progress !== undefined) onProgress?.(running.progress);
  }
  return undefined;
}

/** Asks a cluster to start its dead nodes, or to add one. Returns undefined if it has ended. */
export async function askRunningCluster(
  directory: string,
  request: "restart" | "add",
  wanted?: Restart,
): Promise<RunningCluster | undefined> {
  const socket = await reach(directory);
  socket?.write(`${request}${wanted ? JSON.stringify(wanted) : ""}\n`);
  for await (const running of descriptions(socket)) if (running.restarted) return running;
  return undefined;
}

/** Stops the cluster, and returns its last description. Returns undefined if there is none. */
export async function stopRunningCluster(directory: string): Promise<RunningCluster | undefined> {
  const socket = await reach(directory);
  socket?.write("stop\n");
  let last = socket && starting();
  for await (const running of descriptions(socket)) last = running;
  return last;
}

/** The descriptions that the process sends, until it ends. */
async function* descriptions(socket: Socket | undefined): AsyncGenerator<RunningCluster> {
  if (!socket) return;
  const lines = createInterface({ input: socket });
  socket.once("close", () => lines.close());
  try {
    for await (const line of lines) yield JSON.parse(line) as RunningCluster;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).syscall === undefined) throw error;
    // The process was killed.
  } finally {
    socket.destroy();
  }
}

/** Connects to the process that runs in this directory, if there is one. */
async function reach(directory: string): Promise<Socket | undefined> {
  const socket = await dial(path.join(directory, SOCKET));
  if (socket) return socket;
  for (const { file } of spareSockets(directory)) {
    const running = await firstDescription(await dial(file));
    if (running?.directory !== undefined && running.directory === realPath(directory)) return await dial(file);
  }
  return undefined;
}

/**
 * Waits until clusters whose directory was deleted have exited. Returns their last descriptions.
 * @throws KvError if a process that was started here does not answer
 */
export async function endDeletedClusters(directory: string): Promise<readonly RunningCluster[]> {
  const ended: RunningCluster[] = [];
  for (const { file, pid } of spareSockets(directory)) {
    const socket = await dial(file);
    if (!socket) continue;
    const silent = setTimeout(() => socket.destroy(), SILENT_MS_MAX);
    let last: RunningCluster | undefined;
    for await (const running of descriptions(socket)) {
      clearTimeout(silent);
      last = running;
      if (running.directory !== undefined) break;
    }
    if (last === undefined)
      throw new KvError(
        "NODE_UNREACHABLE",
        `process ${pid} runs a cluster that was started here, but it does not answer; ` +
          `if you have suspended it, continue it with kill -CONT ${pid}, otherwise end it with kill -KILL ${pid}`,
      );
    if (last.directory === undefined) ended.push(last);
  }
  return ended;
}

/** The directory of the `up` cluster with this coordinator, if the current user has started it. */
export async function directoryOf(address: string): Promise<string | undefined> {
  for (const { file } of spareSockets()) {
    const running = await firstDescription(await dial(file));
    if (running?.address === address) return running.directory;
  }
  return undefined;
}

/** ECONNRESET: it has just ended. After any other error, a process may listen there. */
const NO_LISTENER = ["ECONNREFUSED", "ECONNRESET", "ENOENT", "ENOTDIR"];

/**
 * Connects to a socket. Returns undefined if no process listens there.
 * @throws KvError if the system does not say whether one does
 */
function dial(file: string): Promise<Socket | undefined> {
  return new Promise((resolve, reject) => {
    const socket = connect(file);
    socket.once("connect", () => resolve(socket));
    socket.on("error", (error: NodeJS.ErrnoException) =>
      NO_LISTENER.includes(error.code ?? "") ? resolve(undefined) : reject(refusedError(file, error)),
    );
  });
}

function refusedError(file: string, { code, message }: NodeJS.ErrnoException): KvError {
  const directory = path.dirname(file);
  const owner = code === "EACCES" ? statSync(file, { throwIfNoEntry: false })?.uid : undefined;
  if (owner === undefined || owner === userId())
    return new KvError("NODE_UNREACHABLE", `cannot find out whether a cluster runs in ${directory}: ${message}`);
  const text = `the cluster in ${directory} belongs to the user with id ${owner}, and only this user can start or stop it`;
  const advice = chownAdvice(file);
  const ifEnded = advice === undefined ? "" : `. If it has ended: ${advice}`;
  return new KvError("BAD_REQUEST", `${text}: sudo -u '#${owner}' ./runtime down${ifEnded}`);
}

/** Returns undefined if there is none in time. */
async function firstDescription(socket: Socket | undefined): Promise<RunningCluster | undefined> {
  socket?.setTimeout(SILENT_MS_MAX, () => socket.destroy());
  for await (const running of descriptions(socket)) return running;
  return undefined;
}

const SPARE_DIRECTORY = path.join(tmpdir(), `holdfast-${userId()}`);

function sparePrefix(directory: string): string {
  return `${createHash("sha256").update(path.resolve(directory)).digest("hex").slice(0, 16)}-`;
}

/** Returns undefined if that is impossible. It only matters if the directory is deleted. */
async function listenOnSpare(directory: string): Promise<Server | undefined> {
  const file = path.join(SPARE_DIRECTORY, `${sparePrefix(directory)}${process.pid}`);
  try {
    mkdirSync(SPARE_DIRECTORY, { mode: 0o700, recursive: true });
    rmSync(file, { force: true }); // of an earlier process with this id
    return isOurs(SPARE_DIRECTORY) ? await listenOn(file) : undefined;
  } catch {
    return undefined;
  }
}

/** @param directory Default: of all directories. */
function spareSockets(directory?: string): { readonly file: string; readonly pid: string }[] {
  const prefix = directory === undefined ? "" : sparePrefix(directory);
  const names = isOurs(SPARE_DIRECTORY) ? readdirSync(SPARE_DIRECTORY) : [];
  return names
    .filter((name) => name.startsWith(prefix))
    .map((name) => ({ file: path.join(SPARE_DIRECTORY, name), pid: name.slice(prefix.length) }));
}

/** Any user can create files in the temporary directory. */
function isOurs(directory: string): boolean {
  return statSync(directory, { throwIfNoEntry: false })?.uid === userId();
}

/** Also right after the directory was moved. Undefined if there is none. */
function realPath(directory: string): string | undefined {
  try {
    return realpathSync.native(directory);
  } catch {
    return undefined;
  }
}
