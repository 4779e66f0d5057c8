// Notices when the follower's chain stops being restorable, without reading its files.
//
// Each check compares size and modification time of a few finished files, in rotation. If the
// directory itself has changed, which happens about once an hour, it also lists the names. So a
// deleted, compressed or foreign file is noticed at once, however long the chain is.
import type { BackupFile } from "./format.ts";
import { fingerprintOf, FolderReader } from "./reader.ts";

const FILES_PER_CHECK = 64;

export class ChainGuard {
  readonly #folder: string;
  /** By name. The file that was checked longest ago comes first. */
  readonly #fingerprints = new Map<string, string | undefined>();
  #directory: string | undefined;
  /** The full backup that retention is writing. */
  #expected: string | undefined;

  constructor(folder: string) {
    this.#folder = folder;
  }

  has(name: string): boolean {
    return this.#fingerprints.has(name);
  }

  async add(name: string): Promise<void> {
    this.#fingerprints.set(name, await fingerprintOf(this.#folder, name));
  }

  remove(name: string): void {
    this.#fingerprints.delete(name);
  }

  expect(name: string): void {
    this.#expected = name;
  }

  /** Whether the file has not changed between the two times that it was added. */
  agreesWith(other: ChainGuard, name: string): boolean {
    return this.has(name) && this.#fingerprints.get(name) === other.#fingerprints.get(name);
  }

  /** @param lastAt The time of the last mark. @throws Error that names the file */
  async check(lastAt: number): Promise<void> {
    const names = [...this.#fingerprints.keys()];
    const suspects = names.slice(0, FILES_PER_CHECK);
    const directory = await fingerprintOf(this.#folder, ".");
    if (directory !== this.#directory) {
      const files = await new FolderReader(this.#folder).files();
      this.#checkNoneIsForeign(files, lastAt);
      const listed = new Set(files.map(({ name }) => name));
      suspects.unshift(...names.filter((name) => !listed.has(name)).slice(0, FILES_PER_CHECK));
    }
    for (const name of suspects) await this.#checkFile(name);
    this.#directory = directory;
  }

  /** A restore would begin at a later full backup, and would take a later file for a hole. */
  #checkNoneIsForeign(files: readonly BackupFile[], lastAt: number): void {
    const start = files.find(({ name }) => this.has(name))?.from ?? Infinity;
    const foreign = files
      .filter(({ name }) => !this.has(name) && name !== this.#expected)
      .find(({ kind, from }) => from > lastAt || (kind === "whole" && from > start));
    if (foreign) throw new Error(`${foreign.name} was added by another process`);
  }

  async #checkFile(name: string): Promise<void> {
    const found = await fingerprintOf(this.#folder, name);
    if (!this.has(name)) return; // retention has merged it meanwhile
    if (found === undefined) throw new Error(`${name} was deleted, renamed or compressed`);
    if (found !== this.#fingerprints.get(name)) throw new Error(`${name} was changed by another process`);
    this.#fingerprints.delete(name);
    this.#fingerprints.set(name, found);
  }
}
