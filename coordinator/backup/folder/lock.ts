// Keeps a second follower out of a backup folder, also one on another machine.
//
// The socket lock of directory-lock.ts only works within one kernel, and not on every mount. So the
// holder also rewrites a lease file every second. A new follower polls that file: if it changes,
// the holder is alive, and if it stays the same for five seconds, the lease has expired. No clocks
// are compared. A holder that was paused finds another token in the file, and stops writing.
//
// A lease cannot stop a write that is already in flight. The checksums expose such a write.
import { randomUUID } from "node:crypto";
import { open, readFile, rm, stat } from "node:fs/promises";
import { hostname } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { KvError } from "../../../shared/errors.ts";
import { fieldsIn } from "../../../shared/json.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { DirectoryInUseError, type DirectoryLock, lockDirectory } from "../../../shared/process/directory-lock.ts";
import { LEASE_FILE, removeTemporaryFiles, replaceFile } from "./file-writer.ts";
import { isMissing } from "./reader.ts";

const RENEW_MS = 1_000;
const EXPIRY_MS = 5_000;
const POLL_MS = 100;

interface Lease {
  readonly token: string;
  readonly host: string;
  readonly pid: number;
  /** The kernel and directory in which the holder has the socket lock, if it has it. */
  readonly socket: string | undefined;
}

export class FolderLock {
  readonly #file: string;
  readonly #lease: Lease;
  readonly #socket: DirectoryLock | undefined;
  readonly #timer: NodeJS.Timeout;
  #renewals = 0;
  #renewedAt = -Infinity;
  #renewing: Promise<void> | undefined;

  private constructor(folder: string, lease: Lease, socket: DirectoryLock | undefined) {
    this.#file = path.join(folder, LEASE_FILE);
    this.#lease = lease;
    this.#socket = socket;
    // The next write or mark reports a failure.
    this.#timer = setInterval(() => void this.renew().catch(() => {}), RENEW_MS).unref();
  }

  /** @throws KvError BAD_REQUEST if another follower writes into the folder */
  static async acquire(folder: string, signal: AbortSignal): Promise<FolderLock> {
    const socket = await lockDirectory(folder).catch((error: unknown) => {
      if (error instanceof DirectoryInUseError) throw inUse(folder, error.pid === "" ? "" : `pid ${error.pid}`);
      return undefined; // no Unix sockets here, so the lease has to do
    });
    try {
      const lease = {
        token: randomUUID(),
        host: hostname(),
        pid: process.pid,
        socket: socket && (await placeOf(folder)),
      };
      await waitForExpiry(folder, lease, signal);
      await removeTemporaryFiles(folder); // they may be what fills the disk
      await replaceFile(folder, LEASE_FILE, leaseText(lease, 0));
      return new FolderLock(folder, lease, socket);
    } catch (error) {
      await socket?.release();
      throw error;
    }
  }

  /** @throws Error if the lease is lost */
  async renew(): Promise<void> {
    this.#renewing ??= this.#rewrite().finally(() => (this.#renewing = undefined));
    await this.#renewing;
  }

  /** Only touches the file if the last renewal is overdue. @throws Error if the lease is lost */
  async check(): Promise<void> {
    if (monotonicMs() - this.#renewedAt > 2 * RENEW_MS) await this.renew();
  }

  async release(): Promise<void> {
    clearInterval(this.#timer);
    // A lease that cannot be removed expires.
    await this.renew()
      .then(() => rm(this.#file))
      .catch(() => {});
    await this.#socket?.release();
  }

  /** Writes in place. A newcomer replaces the file, so this cannot overwrite the newcomer's lease. */
  async #rewrite(): Promise<void> {
    const startedAt = monotonicMs();
    const folder = path.dirname(this.#file);
    try {
      const handle = await open(this.#file, "r+");
      try {
        if (fieldsIn(await handle.readFile("utf8")).token !== this.#lease.token)
          throw new Error(`another follower has taken over ${folder}`);
        await handle.write(leaseText(this.#lease, ++this.#renewals), 0);
      } finally {
        await handle.close(); // NFS sends the write now
      }
      this.#renewedAt = startedAt;
    } catch (error) {
      this.#renewedAt = -Infinity;
      throw isMissing(error) ? new Error(`${folder}, or its file ${LEASE_FILE}, was deleted or replaced`) : error;
    }
  }
}

async function waitForExpiry(folder: string, own: Lease, signal: AbortSignal): Promise<void> {
  const first = await readLease(folder);
  if (first === undefined) return;
  // That holder had the socket lock that this process has now, so it is dead.
  if (own.socket !== undefined && fieldsIn(first).socket === own.socket) return;
  for (let waitedMs = 0; waitedMs < EXPIRY_MS; waitedMs += POLL_MS) {
    await sleep(POLL_MS, undefined, { signal });
    const text = await readLease(folder);
    if (text === undefined) return;
    if (text === first) continue;
    const { pid, host }: Partial<Lease> = fieldsIn(text);
    throw inUse(folder, pid === undefined ? "" : `pid ${pid} on ${host}`);
  }
}

/** Containers on one machine share the boot id. Without one, each newcomer waits for the expiry. */
async function placeOf(folder: string): Promise<string | undefined> {
  const boot = await readFile("/proc/sys/kernel/random/boot_id", "utf8").catch(() => undefined);
  const { dev, ino } = await stat(folder);
  return boot === undefined ? undefined : `${boot.trim()} ${dev} ${ino}`;
}

async function readLease(folder: string): Promise<string | undefined> {
  return await readFile(path.join(folder, LEASE_FILE), "utf8").catch((error: unknown) => {
    if (isMissing(error)) return undefined;
    throw error;
  });
}

function leaseText(lease: Lease, renewals: number): string {
  return `${JSON.stringify({ ...lease, renewals })}\n`;
}

function inUse(folder: string, holder: string): KvError {
  const who = holder === "" ? "" : ` (${holder})`;
  return new KvError("BAD_REQUEST", `another process writes into ${folder}${who}; stop it, or use another folder`);
}
