// The polling that token files and TLS files share.
//
// The files are polled by name and compared by content. That works the same for a write in place, a
// rename, the symlink swap of Kubernetes and a network file system, where `fs.watch` does not. New
// contents count once two polls have seen the same, so that a half-written file does not.

import { readFile, stat } from "node:fs/promises";
import { secretText } from "../../model/secret-file.ts";
import { statSync } from "../../process/stat-calls.ts";
import { setTimeout } from "../../process/timers.ts";

const POLL_MS = 1_000;
/** The CA bundle of an operating system has about 200 KiB. */
const FILE_BYTES_MAX = 4 * 1024 * 1024;

export interface ReloadLog {
  info(text: string): void;
  warn(text: string): void;
}

/** The files are loaded with the command line, before the process has opened its log. */
let processLog: ReloadLog | undefined;

/** Sets where all polled files of this process report reloads and warnings. */
export function logReloadsTo(log: ReloadLog): void {
  processLog = log;
}

/** Does not keep the process alive. @param poll Must not reject. */
export function schedulePoll(poll: (log: ReloadLog | undefined) => Promise<void>): void {
  setTimeout(() => void poll(processLog), POLL_MS).unref();
}

/** Whether a path can be read only once, such as `<(command)`. */
export function isPipe(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isFile() === false;
}

/** @throws Error for the operator, with the system's `code` if there is one */
export async function readText(path: string): Promise<string> {
  const unreadable = ({ code }: NodeJS.ErrnoException): never => {
    throw Object.assign(new Error(`cannot read ${path} (${code})`), { code });
  };
  const found = await stat(path).catch(unreadable);
  if (!found.isFile()) throw new Error(`${path} is not a regular file`); // a pipe would block the read
  if (found.size > FILE_BYTES_MAX) throw new Error(`${path} is larger than 4 MiB`);
  return secretText(await readFile(path).catch(unreadable));
}
