// Verifies one backup file up to a mark, and reads the verified part again.
//
// Bytes after the last mark are ignored: they are half of a transaction, or zeros after a power
// cut. A mark is only written once the bytes before it are on disk, so a wrong checksum is always
// damage. Verifying leaves a digest for each block, and later reads check a block before they parse
// it. So a file that changes afterwards never yields a wrong entry.
import { createHash, type Hash } from "node:crypto";
import { StringDecoder } from "node:string_decoder";
import { IMPORT_LINE_BYTES_MAX } from "../../../shared/limits.ts";
import type { Mark } from "../snapshot.ts";
import { UsageError } from "../../../shared/usage-error.ts";
import {
  type Change,
  checksumOf,
  type BackupFile,
  MARK_BYTES_MAX,
  MARK_START,
  parseChange,
  parseMark,
} from "./format.ts";
import type { FolderReader } from "./reader.ts";

export const BLOCK_BYTES = 256 * 1024;

/** The folder cannot be restored to the target time. */
export class DamageError extends UsageError {
  /** The last mark before the damage, if it is known. */
  readonly intact: Mark | undefined;

  constructor(message: string, { intact, hint }: { readonly intact?: Mark | undefined; readonly hint?: string } = {}) {
    const earlier = intact ? `, or restore the last mark before the damage: --at ${intact.at}` : "";
    super(message, { hint: hint ?? `put back an intact copy${earlier}` });
    this.intact = intact;
  }
}

/** A file from its start to the end of a mark. */
export interface VerifiedFile {
  readonly file: BackupFile;
  readonly mark: Mark;
  readonly bytes: number;
  /** The SHA-256 of those bytes. Copy it before use. */
  readonly hash: Hash;
  readonly blocks: readonly Block[];
  /** Whether the file has an intact mark after the target time. */
  readonly hasLaterMark: boolean;
}

interface Block {
  readonly end: number;
  /** Of all bytes up to `end`. */
  readonly digest: string;
}

export interface FileBounds {
  /** The mark with which the file must begin. Undefined for a full backup. */
  readonly first: Mark | undefined;
  /** Marks after this time are not used. */
  readonly at: number;
  /** Whether nothing after a mark of this time is needed. */
  readonly endsAt: (time: number) => boolean;
}

/**
 * @returns undefined if the file has no mark
 * @throws DamageError
 */
export async function verifyFile(
  reader: FolderReader,
  file: BackupFile,
  { first, at, endsAt }: FileBounds,
): Promise<VerifiedFile | undefined> {
  if (file.isCompressed) throw compressed(file);
  const blocks: Block[] = [];
  let last: FoundMark | undefined;
  let later: FoundMark | undefined;
  for await (const found of marksIn(reader, file, blocks)) {
    const problem = problemOf(found, file, last?.mark, first);
    if (problem !== undefined) throw damaged(file, problem, last?.mark ?? first);
    const time = Date.parse(found.mark.at);
    if (time > at) later = found;
    else last = found;
    if (later || file.kind === "whole" || endsAt(time)) break;
  }
  if (last === undefined) return undefined;
  // Up to the later mark, because damage before it may have destroyed the one that is wanted.
  const furthest = later ?? last;
  if (furthest.checksum === "absent") await checkSyntax(reader, { file, blocks: blocksUpTo(furthest, blocks) });
  const { mark, end: bytes, hash } = last;
  return { file, mark, bytes, hash, blocks: blocksUpTo(last, blocks), hasLaterMark: later !== undefined };
}

function blocksUpTo({ end, hash }: FoundMark, blocks: readonly Block[]): readonly Block[] {
  return [...blocks.filter((block) => block.end < end), { end, digest: digestOf(hash) }];
}

interface FoundMark {
  readonly mark: Mark;
  readonly checksum: "right" | "wrong" | "absent";
  /** Offsets of its line. */
  readonly start: number;
  readonly end: number;
  /** Of all bytes up to `end`. */
  readonly hash: Hash;
}

/** Entries are hashed but not parsed. @param blocks Gets the digests. */
async function* marksIn(reader: FolderReader, file: BackupFile, blocks: Block[]): AsyncGenerator<FoundMark> {
  const hash = createHash("sha256");
  let offset = 0;
  for (let isEnd = false; !isEnd;) {
    const bytes = await reader.read(file.name, offset, BLOCK_BYTES + MARK_BYTES_MAX);
    if (offset === 0) checkIsText(file, bytes);
    isEnd = bytes.length < BLOCK_BYTES + MARK_BYTES_MAX;
    // A mark that begins in the overlap may be incomplete. The next block has all of it.
    const limit = isEnd ? bytes.length : BLOCK_BYTES;
    let hashed = 0;
    for (let start = bytes.indexOf(MARK_START); start >= 0 && start < limit;) {
      const length = bytes.subarray(start, start + MARK_BYTES_MAX).indexOf("\n") + 1;
      const parsed = parseMark(bytes.toString("latin1", start, start + length));
      if (parsed) {
        hash.update(bytes.subarray(hashed, start));
        const isRight = parsed.checksum === checksumOf(parsed.mark, file.name, hash);
        const checksum = parsed.checksum === undefined ? "absent" : isRight ? "right" : "wrong";
        hashed = start + length;
        hash.update(bytes.subarray(start, hashed));
        yield { mark: parsed.mark, checksum, start: offset + start, end: offset + hashed, hash: hash.copy() };
      }
      start = bytes.indexOf(MARK_START, start + 1);
    }
    const end = Math.max(hashed, limit);
    hash.update(bytes.subarray(hashed, end));
    offset += end;
    blocks.push({ end: offset, digest: digestOf(hash) });
  }
}

/** A file that was compressed under its own name would otherwise look like one without marks. */
function checkIsText(file: BackupFile, start: Buffer): void {
  if (start[0] === 0x1f && start[1] === 0x8b) throw compressed(file);
  if (start.length > 0 && start[0] !== 0 && start[0] !== 0x7b) throw damaged(file, "it is not JSON lines");
}

function problemOf(found: FoundMark, file: BackupFile, previous?: Mark, first?: Mark): string | undefined {
  const { mark } = found;
  if (found.checksum === "wrong") return `the checksum at byte ${found.start} does not match`;
  if (previous) return mark.at > previous.at ? undefined : `the mark at byte ${found.start} is out of order`;
  if (Date.parse(mark.at) !== file.from) return "its first mark does not match its name";
  if (first && (found.start > 0 || mark.cursor !== first.cursor)) return "it does not continue the file before it";
  return undefined;
}

/** All that can be checked of lines that no checksum covers. */
async function checkSyntax(reader: FolderReader, verified: Pick<VerifiedFile, "file" | "blocks">): Promise<void> {
  for await (const _changes of changesIn(reader, verified));
}

/**
 * The changes of a verified file, in batches.
 * @throws DamageError if the file has changed since
 */
export async function* changesIn(
  reader: FolderReader,
  verified: Pick<VerifiedFile, "file" | "blocks">,
): AsyncGenerator<readonly Change[]> {
  for await (const lines of linesIn(reader, verified)) yield lines.filter((line) => "key" in line);
}

/** Like `changesIn`, with the marks in their places. */
export async function* linesIn(
  reader: FolderReader,
  verified: Pick<VerifiedFile, "file" | "blocks">,
): AsyncGenerator<readonly (Change | Mark)[]> {
  const { file, blocks } = verified;
  const hash = createHash("sha256");
  const decoder = new StringDecoder("utf8");
  let [offset, number, rest] = [0, 0, ""];
  for (const { end, digest } of blocks) {
    const bytes = await reader.read(file.name, offset, end - offset);
    if (digestOf(hash.update(bytes)) !== digest) throw new DamageError(`${file.name} changed while it was read`);
    offset = end;
    const lines = decoder.write(bytes).split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    const batch: (Change | Mark)[] = [];
    for (const line of lines) {
      number++;
      const mark = line.startsWith(MARK_START) ? parseMark(line)?.mark : undefined;
      const parsed = mark ?? parseChange(line);
      if (!parsed) throw damaged(file, `line ${number} is not an entry`);
      batch.push(parsed);
    }
    if (rest.length > IMPORT_LINE_BYTES_MAX) throw damaged(file, `line ${number + 1} is too long`);
    yield batch;
  }
}

function digestOf(hash: Hash): string {
  return hash.copy().digest("base64");
}

function compressed({ name }: BackupFile): DamageError {
  return new DamageError(`${name} is compressed`, { hint: "unpack it first" });
}

export function damaged({ name }: BackupFile, problem: string, intact?: Mark): DamageError {
  return new DamageError(`${name} is damaged: ${problem}`, { intact });
}
