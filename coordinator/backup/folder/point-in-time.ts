// Reads a point-in-time snapshot from a backup folder: a verified chain (chain.ts), up to a mark.
//
// The last change of each key wins, also within a full backup, which is written while keys change.
// One pass records the number of that change for each key, and a second yields the entries. So
// memory holds hashes of the keys, and neither keys nor values.
import { KeyTable } from "../../../shared/model/key-hash-table.ts";
import type { Snapshot, SavedEntry } from "../snapshot.ts";
import { UsageError } from "../../../shared/usage-error.ts";
import { readApplications } from "./applications-file.ts";
import { type Chain, timeOf, verifyChain } from "./chain.ts";
import type { BackupFile, Change } from "./format.ts";
import { highestEpochIn } from "./highest-epoch.ts";
import { FolderReader, isSystemError } from "./reader.ts";
import { changesIn } from "./verify-file.ts";

/** The largest number that a `KeyTable` holds. */
const CHANGES_MAX = 2 ** 32 - 1;
const ATTEMPTS_MAX = 5;

/**
 * @param at In ms since 1970. Infinity: the latest mark.
 * @param now Entries that have expired by then are left out.
 * @throws UsageError if the folder is damaged, or does not go back so far
 */
export async function stateAt(folder: string | FolderReader, at: number, now: number): Promise<Snapshot> {
  const reader = typeof folder === "string" ? new FolderReader(folder) : folder;
  return await despiteRetention(reader, async (files) => {
    const chain = await verifyChain(reader, files, at);
    const gapMs = Math.max(0, (at === Infinity ? now : at) - timeOf(chain.end));
    const { applicationsAt, ...content } = await contentOf(reader, chain, now);
    const applications: Snapshot["applications"] = () => readApplications(reader, applicationsAt);
    const highestEpoch: Snapshot["highestEpoch"] = () => highestEpochIn(reader, chain.end.mark);
    return { mark: chain.end.mark, gapMs, isLast: chain.endsEarly, ...content, applications, highestEpoch };
  });
}

/** Reads again if retention has replaced files since they were listed. @throws UsageError */
export async function despiteRetention<Result>(
  reader: FolderReader,
  read: (files: readonly BackupFile[]) => Promise<Result>,
): Promise<Result> {
  let files = await reader.files();
  for (let attempt = 1; ; attempt++) {
    try {
      return await read(files);
    } catch (error) {
      if (!isSystemError(error) && !(error instanceof UsageError)) throw error;
      const listed = JSON.stringify(files);
      files = await reader.files();
      if (attempt < ATTEMPTS_MAX && JSON.stringify(files) !== listed) continue;
      throw isSystemError(error) ? new UsageError(`cannot read the backup: ${(error as Error).message}`) : error;
    }
  }
}

interface Content extends Pick<Snapshot, "has" | "entries"> {
  /** Of the chain's last reference to the table of applications. */
  readonly applicationsAt: string | undefined;
}

/** @param now Entries that have expired by then are left out. */
export async function contentOf(reader: FolderReader, chain: Chain, now: number): Promise<Content> {
  const latest = new KeyTable();
  let count = 0;
  let applicationsAt: string | undefined;
  for await (const changes of changesOf(reader, chain)) {
    if (count + changes.length > CHANGES_MAX)
      throw new UsageError(`the backup has more than ${CHANGES_MAX} changes since its last full backup`, {
        hint: "restore an earlier time",
      });
    for (const change of changes) {
      count++;
      applicationsAt = change.applicationsAt ?? applicationsAt;
      latest.set(change.key, change.value !== null && (change.expiresAt ?? Infinity) > now ? count : 0);
    }
  }
  return {
    applicationsAt,
    has: (key) => latest.get(key) > 0,
    entries: async function* () {
      let number = 0;
      for await (const changes of changesOf(reader, chain))
        for (const change of changes) if (latest.get(change.key) === ++number) yield change as SavedEntry;
    },
  };
}

async function* changesOf(reader: FolderReader, { links }: Chain): AsyncGenerator<readonly Change[]> {
  for (const link of links) yield* changesIn(reader, link);
}
