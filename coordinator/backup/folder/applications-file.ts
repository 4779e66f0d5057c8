// The table of applications in a backup folder: one file, which always has the newest table.
//
//   {"at":"2026-12-22T14:05:03.120Z","applications":[…],"referenced":true,"sum":"9f86d081884c7d65"}
//
// Earlier tables are not kept, because a restore must not bring back a revoked token. Folders of
// older releases have no such file. So after writing it, the follower adds a reference to the chain
// (format.ts), by which a restore notices that the file is missing, or is an older copy. That
// begins with the first application, and `referenced` keeps it up after the last one is removed.
import { createHash } from "node:crypto";
import { KvError } from "../../../shared/errors.ts";
import { type Application, parseApplications } from "../../../shared/model/applications.ts";
import { isSameTable } from "../../../shared/protocol/applications/application-transfer.ts";
import type { SavedApplications } from "../snapshot.ts";
import { APPLICATIONS_FILE, replaceFile } from "./file-writer.ts";
import { fingerprintOf, FolderReader, isMissing, isSystemError } from "./reader.ts";
import { DamageError } from "./verify-file.ts";

/** Several times the largest table. */
const FILE_BYTES_MAX = 4 * 1024 * 1024;
const CHECKSUM_CHARS = 16;

interface Table extends SavedApplications {
  readonly referenced: boolean;
}

/**
 * @param referenceAt The time in the chain's last reference. Undefined if it has none.
 * @returns undefined if the folder has no table, and needs none
 * @throws DamageError
 */
export async function readApplications(
  reader: FolderReader,
  referenceAt: string | undefined,
): Promise<Table | undefined> {
  const bytes = await reader.read(APPLICATIONS_FILE, 0, FILE_BYTES_MAX).catch((error: unknown) => {
    if (!isSystemError(error)) throw error;
    if (!isMissing(error)) throw refusal(`cannot be read: ${(error as NodeJS.ErrnoException).code}`);
    if (referenceAt !== undefined) throw refusal("is missing");
  });
  if (bytes === undefined) return undefined;
  const saved = parse(bytes.toString());
  if (referenceAt !== undefined && saved.at < referenceAt)
    throw refusal(`is a copy of ${saved.at}, but the backup has one of ${referenceAt}`);
  return saved;
}

function parse(text: string): Table {
  if (text === "") throw refusal("is damaged: it is empty");
  try {
    const { at, applications, referenced, sum } = (JSON.parse(text) ?? {}) as Readonly<Record<string, unknown>>;
    if (typeof at !== "string" || sum !== checksumOf(at, applications))
      throw refusal("is damaged: its checksum does not match");
    return { at, applications: parseApplications(applications), referenced: referenced !== false };
  } catch (error) {
    if (error instanceof DamageError) throw error;
    throw refusal(`is damaged: ${error instanceof KvError ? error.message : "it is truncated, or not JSON"}`);
  }
}

function checksumOf(at: string, applications: unknown): string {
  return createHash("sha256").update(JSON.stringify({ at, applications })).digest("hex").slice(0, CHECKSUM_CHARS);
}

function refusal(problem: string): DamageError {
  return new DamageError(`${APPLICATIONS_FILE} ${problem}`, {
    hint: "put back the newest copy, or restore without applications: --keys-only",
  });
}

/** Keeps the file current, for one chain and one opening of the folder. */
export class ApplicationsWriter {
  readonly #folder: string;
  #written: { readonly applications: readonly Application[]; readonly fingerprint: string | undefined } | undefined;
  #isReferenced = false;

  constructor(folder: string) {
    this.#folder = folder;
  }

  /**
   * Writes the table, unless the file has it and is untouched.
   * @param at The time of the next mark.
   * @returns whether the chain needs a reference. That of a cluster that never had applications
   * gets none
   */
  async save(applications: readonly Application[], at: string): Promise<boolean> {
    const written = this.#written;
    const isUntouched = written?.fingerprint === (await fingerprintOf(this.#folder, APPLICATIONS_FILE));
    if (written && isUntouched && isSameTable(written.applications, applications)) return false;
    this.#isReferenced ||= applications.length > 0 || (await this.#mayBeReferenced());
    const referenced = this.#isReferenced;
    const text = JSON.stringify({ at, applications, referenced, sum: checksumOf(at, applications) });
    await replaceFile(this.#folder, APPLICATIONS_FILE, `${text}\n`);
    this.#written = { applications, fingerprint: await fingerprintOf(this.#folder, APPLICATIONS_FILE) };
    return referenced;
  }

  #mayBeReferenced(): Promise<boolean> {
    return readApplications(new FolderReader(this.#folder), undefined).then(
      (saved) => saved?.referenced === true,
      () => true,
    );
  }
}
