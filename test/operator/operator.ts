// The operator of a site. Each step is a command of the real shell, or a run of the real follower.
import path from "node:path";
import { expect, vi } from "vitest";
import { FolderSink } from "../../coordinator/backup/folder-sink.ts";
import { stateAt } from "../../coordinator/backup/folder/point-in-time.ts";
import { Follower } from "../../coordinator/backup/follower.ts";
import { finderAt } from "../../shared/client/connection/discovery.ts";
import { openSession, type Session } from "../../shared/client/connection/session.ts";
import { runWords } from "../coordinator/shell/run-shell.ts";
import { PATIENT } from "../support/patient.ts";
import { soon } from "../support/polling.ts";

export const APP = "shop";
export const ADOPTED_PREFIX = "shop:";

export class Operator {
  readonly #address: string;
  readonly #folder: string;
  /** The latest comes first. */
  readonly #backups: { readonly at: string; readonly exported: string }[] = [];

  /** @param folder For its backups and exports. */
  constructor(address: string, folder: string) {
    this.#address = address;
    this.#folder = folder;
  }

  get backupFolder(): string {
    return path.join(this.#folder, "backups");
  }

  /** Runs a command, which must succeed. @returns its answer */
  async run<Answer>(...words: readonly string[]): Promise<Answer> {
    const connect = (): Promise<Session> => openSession(this.#address, PATIENT);
    const { status, output, errors } = await runWords([...words, "--json"], { connect });
    expect(status, `${words.join(" ")}: ${output}${errors}`).toBe(0);
    return JSON.parse(output) as Answer;
  }

  /** @returns its token */
  async addApplication(isAdopted: boolean): Promise<string> {
    const options = isAdopted ? ["--prefix", ADOPTED_PREFIX] : [];
    return (await this.run<{ token: string }>("app", "add", APP, ...options)).token;
  }

  /** @returns the new token */
  async replaceToken(): Promise<string> {
    const { tokens } = await this.run<{ tokens: { name: string }[] }>("tokens", APP);
    const { token } = await this.run<{ token: string }>("token", "add", APP);
    for (const { name } of tokens) await this.run("token", "revoke", APP, name);
    return token;
  }

  /** Follows the cluster up to its next mark, and exports it. */
  async backUp(): Promise<void> {
    const sink = new FolderSink(this.backupFolder, Infinity, () => {});
    const marks = vi.spyOn(sink, "mark");
    const [finder, stopping] = [finderAt([this.#address], {}), new AbortController()];
    const following = new Follower(finder, sink, "operator", () => {}).run(stopping.signal);
    try {
      await soon(() => expect(marks).toHaveResolved());
    } finally {
      stopping.abort();
      await following;
      await Promise.all([sink.close(), finder.close()]);
    }
    const { mark } = await stateAt(this.backupFolder, Infinity, Date.now());
    this.#backups.unshift({ at: mark.at, exported: await this.export() });
  }

  /** @returns the file */
  async export(): Promise<string> {
    const file = path.join(this.#folder, `export-${this.#backups.length}.ndjson`);
    await this.run("export", file, "--force");
    return file;
  }

  /** @param backup Counts back from the latest one. */
  async bringBack(command: "restore" | "import", backup: number, ifAbsent: boolean): Promise<void> {
    const { at = "", exported = "" } = this.#backups[backup % this.#backups.length] ?? {};
    const source = command === "restore" ? [this.backupFolder, "--at", at] : [exported];
    await this.run(command, ...source, ...(ifAbsent ? ["--if-absent"] : []));
  }

  async delete(prefix: string): Promise<void> {
    await this.run("del", "--prefix", prefix, "--yes");
  }
}
