// File access for `export`, `import`, `restore`, `put --file`, `verify` and `compact`.
//
// An export is atomic: it is written to a temporary file, and renamed when it is complete. Pipes,
// devices and standard output are written directly.

import { randomUUID } from "node:crypto";
import { createReadStream, createWriteStream, type Stats } from "node:fs";
import { chmod, chown, readdir, readlink, realpath, rm, stat } from "node:fs/promises";
import { homedir } from "node:os";
import path from "node:path";
import type { Readable, Writable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { renameFile } from "../../../shared/process/file-system.ts";
import { FileAccessError } from "../../../shared/usage-error.ts";
import { FolderReader } from "../../backup/folder/reader.ts";
import { stateAt } from "../../backup/folder/point-in-time.ts";
import type { OpenBackup, ShellFiles } from "../command.ts";
import { STANDARD_OUTPUT } from "../commands/import-export.ts";
import type { Completion } from "../complete.ts";
import { UsageError } from "../failure.ts";
import { SERVE_REDIS_FILE } from "../import/not-text.ts";
import { withoutLogin } from "../text.ts";
import { parseIsoTime, parseRestoreTime } from "./moment.ts";
import type { ShellOptions } from "./options.ts";

interface StandardStreams {
  readonly input: Readable;
  readonly output: Writable;
}

/**
 * @param standard What `-` means. Undefined in a session, where standard input has the commands.
 */
export function shellFiles(
  standard: StandardStreams | undefined,
  directories: ShellOptions["directories"] = noDirectories,
): ShellFiles {
  const inUse = (file: string): FileAccessError =>
    new FileAccessError(`${file} does not work in a session`, { hint: "use a file, or a single command: ./runtime …" });
  const chunksOf = async function* (typed: string): AsyncGenerator<Uint8Array> {
    const file = withHome(typed);
    if (file === "-" && standard === undefined) throw inUse(file);
    const input = file === "-" && standard !== undefined ? standard.input : createReadStream(file);
    try {
      yield* bytesIn(input);
    } catch (error) {
      throw unusable(file, error);
    }
  };
  return {
    write: async (typed, texts, { replace }) => {
      const file = withHome(typed);
      if (STANDARD_OUTPUT.includes(file)) {
        if (standard === undefined) throw inUse(file);
        return await pipeline(texts, standard.output, { end: false });
      }
      const found = await stat(file).catch(() => undefined); // opening it reports the error
      if (found?.isFile() && !replace) throw new UsageError(`${file} exists`, { hint: "use --force to replace it" });
      if (found !== undefined && !found.isFile()) return await writeTo(file, createWriteStream(file), texts);
      const target = await behindLinks(file);
      const temporary = `${target}.${randomUUID().slice(0, 8)}.part`; // containers share their pids
      try {
        // An export has all values, so a new file is private.
        await writeTo(file, createWriteStream(temporary, { flags: "wx", mode: 0o600, flush: true }), texts);
        if (found !== undefined) await copyAccess(found, temporary);
        await renameFile(temporary, target);
      } finally {
        await rm(temporary, { force: true });
      }
    },
    read: async (file, bytesMax) => {
      const chunks: Uint8Array[] = [];
      let bytes = 0;
      for await (const chunk of chunksOf(file)) {
        chunks.push(chunk);
        bytes += chunk.length;
        if (bytes > bytesMax) throw new UsageError(`${file} has more than ${bytesMax} bytes, the limit for a value`);
      }
      return Buffer.concat(chunks);
    },
    chunks: chunksOf,
    pastState: openBackup,
    isoTime: parseIsoTime,
    verify: async (typed, progress) => await (await directories()).verify(withHome(typed), progress),
    compact: async function* (typed, salvage, progress) {
      yield* (await directories()).compact(withHome(typed), salvage, progress);
    },
    checkIsVacant: async (typed) => await (await directories()).checkIsVacant(withHome(typed)),
    createStore: async (typed, ...content) => await (await directories()).createStore(withHome(typed), ...content),
    isRepeatable: async (typed) => {
      // Reading it reports the error.
      const found = await stat(withHome(typed)).catch(() => undefined);
      return typed !== "-" && found?.isFile() === true;
    },
  };
}

function noDirectories(): never {
  throw new UsageError("this shell cannot open data directories");
}

/**
 * The file that a name stands for, even if it does not exist yet. A rename would replace a link.
 */
async function behindLinks(file: string): Promise<string> {
  // Only `stat` heeds the kernel's refusal to follow the link of another user, as in /tmp.
  const problem = await stat(file).then(
    () => undefined,
    ({ code }: NodeJS.ErrnoException) => code,
  );
  if (problem === undefined) return await realpath(file);
  const link = problem === "ENOENT" ? await readlink(file).catch(() => undefined) : undefined;
  if (link === undefined) return file;
  // Not `path.join`, which would resolve `..` before the links in front of it.
  return await behindLinks(path.isAbsolute(link) ? link : `${path.dirname(file)}${path.sep}${link}`);
}

/** As far as this user and the file system allow it. */
async function copyAccess({ uid, gid, mode }: Stats, file: string): Promise<void> {
  await chown(file, uid, gid)
    .catch(() => chown(file, -1, gid))
    .catch(() => {});
  await chmod(file, mode).catch(() => {});
}

async function openBackup(folder: string, moment: string, onRead: (bytes: number) => void): Promise<OpenBackup> {
  const now = Date.now();
  const { at, note } = parseRestoreTime(moment, now);
  const futureMs = at === Infinity ? 0 : Math.max(0, at - now);
  const reader = new FolderReader(withHome(folder), { keepsOpen: true, onRead });
  try {
    return { state: await stateAt(reader, at, now), note, futureMs, close: () => reader.close() };
  } catch (error) {
    await reader.close();
    throw error;
  }
}

export async function* bytesIn(input: Readable): AsyncGenerator<Uint8Array> {
  for await (const chunk of input) yield typeof chunk === "string" ? Buffer.from(chunk) : (chunk as Uint8Array);
}

/** Expands `~`, as Unix shells do. */
export function withHome(file: string): string {
  const isInHome = file === "~" || ["~/", `~${path.sep}`].includes(file.slice(0, 2));
  return isInHome ? homedir() + file.slice(1) : file;
}

const FILE_AT_END =
  /(?:^\s*(?:(?:records\s+\S+\s+)?(?:import|export)|restore|verify|compact)|\s--(?:file|into|from))\s+(?!--)(\S*)$/;

/** Completes a file name. Undefined if none belongs at the end of this line. */
export async function completeFile(line: string): Promise<Completion | undefined> {
  const typed = FILE_AT_END.exec(line)?.[1];
  if (typed === undefined) return undefined;
  const folder = typed.slice(0, typed.lastIndexOf("/") + 1);
  const entries = await readdir(withHome(folder) || ".", { withFileTypes: true });
  const files = entries.map((entry) => `${folder}${entry.name}${entry.isDirectory() ? "/" : " "}`);
  return [files.filter((file) => file.startsWith(typed)), typed];
}

/** @param file What the user calls it. */
async function writeTo(file: string, output: Writable, texts: AsyncIterable<string>): Promise<void> {
  await pipeline(texts, output).catch((error: NodeJS.ErrnoException) => {
    throw error.syscall === "open" ? unusable(file, error) : error;
  });
}

function unusable(file: string, error: unknown): FileAccessError {
  const { code, message } = error as NodeJS.ErrnoException;
  if (code === "ENOENT") return new FileAccessError(`there is no file or directory ${withoutLogin(file)}`);
  if (code === "EISDIR" && /appendonlydir\/?$/.test(file))
    return new FileAccessError(`${file} has the append-only files of Redis`, { hint: SERVE_REDIS_FILE });
  if (code === "EISDIR") return new FileAccessError(`${file} is a directory`, { hint: "name a file" });
  return new FileAccessError(`cannot use ${file}: ${message}`);
}
