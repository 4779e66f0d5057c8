// Finds and verifies the files that a point-in-time restore needs. Restore, retention and a
// resuming follower all use this one check.
//
// A chain begins with a full backup. Each further file is named after the last mark of the file
// before it, and repeats that mark as its first line. So if a chain ends before the target time,
// the folder's next file shows why: a full backup follows a gap in which no follower ran, and an
// incremental file means that changes are lost. A missing last file is detected by the trailer of
// its predecessor (format.ts). A truncated last file is not.
import { UsageError } from "../../../shared/usage-error.ts";
import { fileName, type BackupFile, TRAILER } from "./format.ts";
import type { FolderReader } from "./reader.ts";
import { DamageError, damaged, type VerifiedFile, verifyFile } from "./verify-file.ts";

export interface Chain {
  /** The full backup comes first. */
  readonly links: readonly VerifiedFile[];
  /** The last link. Its mark is that of the state. */
  readonly end: VerifiedFile;
  /** Whether the chain ends before the target time. */
  readonly endsEarly: boolean;
}

/**
 * @param files Those of the folder, sorted by time.
 * @param at In ms since 1970. Infinity: the latest mark.
 * @param known Files that were verified before, and have not changed, by name.
 * @throws DamageError, or UsageError if the folder does not go back so far
 */
export async function verifyChain(
  reader: FolderReader,
  files: readonly BackupFile[],
  at: number,
  known: ReadonlyMap<string, VerifiedFile> = new Map(),
): Promise<Chain> {
  const full = files.findLast(({ kind, from }) => kind === "whole" && from <= at);
  if (!full) throw noFullBackup(reader.folder, files, at);
  const incremental = new Map(files.filter(({ kind }) => kind === "changes").map((file) => [file.from, file]));
  const verify = async (file: BackupFile, before?: VerifiedFile): Promise<VerifiedFile | undefined> => {
    const cached = known.get(file.name);
    const endsAt = (time: number): boolean => time === at || (time > file.from && incremental.has(time));
    if (cached && (!before || known.get(before.file.name) === before)) return cached;
    return await verifyFile(reader, file, { first: before?.mark, at, endsAt });
  };
  let end = await verify(full);
  if (!end) throw damaged(full, "it is truncated, and has no mark at its end");
  const links = [end];
  while (timeOf(end) < at && !end.hasLaterMark) {
    const next = incremental.get(timeOf(end));
    const link: VerifiedFile | undefined = next && next.name !== end.file.name ? await verify(next, end) : undefined;
    if (!link) {
      checkNothingIsLost(files, end);
      await checkHasNoTrailer(reader, end);
      return { links, end, endsEarly: true };
    }
    links.push(link);
    end = link;
  }
  return { links, end, endsEarly: false };
}

export function timeOf({ mark }: VerifiedFile): number {
  return Date.parse(mark.at);
}

function checkNothingIsLost(files: readonly BackupFile[], end: VerifiedFile): void {
  const time = timeOf(end);
  const next = files.find(({ from }) => from > time);
  if (!next || files.some(({ kind, from }) => kind === "whole" && from === next.from)) return;
  const until = new Date(next.from).toISOString();
  throw new DamageError(
    `the changes from ${end.mark.at} to ${until} are missing: a file before ${next.name} is deleted or truncated`,
    { intact: end.mark },
  );
}

async function checkHasNoTrailer(reader: FolderReader, { file, bytes, mark }: VerifiedFile): Promise<void> {
  const rest = await reader.read(file.name, bytes, TRAILER.length + 1);
  if (rest.toString() !== TRAILER) return;
  const next = fileName(mark.at, "changes");
  throw new DamageError(`the changes after ${mark.at} are missing: ${next} is deleted or truncated`, { intact: mark });
}

function noFullBackup(folder: string, files: readonly BackupFile[], at: number): UsageError {
  const orphan = files.find(({ from }) => from <= at);
  if (orphan)
    return new DamageError(`the full backup (…-whole.ndjson) before ${orphan.name} is missing`, {
      hint: "put it back from a copy",
    });
  const first = files.find(({ kind }) => kind === "whole");
  if (!first)
    return new UsageError(`${folder} has no full backup yet`, { hint: "`./runtime backup` or `follow` writes one" });
  const beginning = new Date(first.from).toISOString();
  return new UsageError(`${folder} does not go back so far: it begins at ${beginning}`, {
    hint: `for its oldest state, use --at ${beginning}`,
  });
}
