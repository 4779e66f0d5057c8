// Finds out what only this machine knows for the commands of a diagnosis: whether `up` has started
// the cluster, where the directories of storage nodes are, and which of them are in use.

import { readdirSync } from "node:fs";
import path from "node:path";
import { UP_DIRECTORY } from "../../shared/client/connection/default-cluster.ts";
import { fieldsInFile } from "../../shared/process/data-directory.ts";
import { recordedPid } from "../../shared/process/data-lock.ts";
import { isLockedNow } from "../../shared/process/directory-lock.ts";
import type { NodeDirectory, Setup, UpSetup } from "../diagnosis/commands.ts";
import type { Flags } from "./flags.ts";
import { commandText, type Program } from "./up/child-process.ts";
import { isEmbedded } from "./up/embedded-store.ts";

/** A working directory may have any number of entries, and each costs a system call. */
const ENTRIES_MAX = 1_000;

type SetupFlags = Pick<Flags, "connect" | "clusterFile" | "clusterFileGiven" | "securityArguments">;

/** @param fileOfUp The cluster file, if `up` has started the cluster. */
export async function setupOf(flags: SetupFlags, fileOfUp: string | undefined): Promise<Setup> {
  const up = fileOfUp === undefined ? undefined : upSetupOf(path.dirname(fileOfUp));
  const clusterFile = flags.clusterFileGiven ? ["--cluster-file", flags.clusterFile] : [];
  const found = [...directoriesByHand(), ...(fileOfUp === undefined ? [] : directoriesIn(path.dirname(fileOfUp)))];
  return {
    command: (program, args) => commandText(program, [...args, ...accessOptions(program, args[0], flags)]),
    connect: flags.connect ? ["--connect", flags.connect.join(",")] : clusterFile,
    clusterFile,
    directories: await Promise.all(found.map(withHolder)),
    up,
  };
}

async function withHolder(directory: NodeDirectory): Promise<NodeDirectory> {
  try {
    return (await isLockedNow(directory.path)) ? { ...directory, holder: recordedPid(directory.path) } : directory;
  } catch {
    return directory; // it has just been moved, or cannot be read
  }
}

/** A command refuses the options of other commands. */
function accessOptions(
  program: Program,
  command: string | undefined,
  { securityArguments }: SetupFlags,
): readonly string[] {
  if (program === "node_server" || command === "up" || command === "serve") return securityArguments;
  const isForServers = (word: string, at: number): boolean =>
    word === "--insecure" || [word, securityArguments[at - 1]].includes("--read-token-file");
  return command === "down" ? [] : securityArguments.filter((word, at) => !isForServers(word, at));
}

function upSetupOf(directory: string): UpSetup {
  const project = path.relative("", path.join(directory, "..", ".."));
  // Only a node that `up` has started has a log there.
  const logs = entriesOf(path.join(directory, "logs")).filter((name) => name.endsWith(".log"));
  const nodes = logs.map((name) => path.basename(name, ".log"));
  return { project, directory: UP_DIRECTORY, nodes, isStore: isEmbedded(directory) };
}

/** Those in `data`, which is the default, and those in the working directory. */
export function directoriesByHand(): NodeDirectory[] {
  return [...directoriesIn("data"), ...directoriesIn(".")];
}

function directoriesIn(parent: string): NodeDirectory[] {
  return entriesOf(parent).flatMap((name) => {
    const { incarnation } = fieldsInFile(path.join(parent, name, "format.json"));
    if (typeof incarnation !== "string") return [];
    const port = parent === "data" ? /^node-(\d{1,5})$/.exec(name)?.[1] : undefined;
    return [{ path: path.join(parent, name), incarnation, port: port === undefined ? undefined : Number(port) }];
  });
}

/** None if the directory cannot be read: the commands are then less complete. */
function entriesOf(directory: string): string[] {
  try {
    return readdirSync(directory).sort().slice(0, ENTRIES_MAX);
  } catch {
    return [];
  }
}
