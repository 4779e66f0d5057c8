// A client that watches many keys while a cluster is killed and frozen around it. In the end it has
// to know what the store holds, and it may never have seen a key go back.
import { connect, type KvClient } from "../../../shared/client/client.ts";
import type { Change, Watch } from "../../../shared/client/watches/watch.ts";
import { compare, parsePair, type Version } from "../../../shared/model/record.ts";
import { PATIENT, PATIENT_CONNECT } from "../patient.ts";

/** Long enough for the watcher to notice that a connection is silent, and to begin again. */
const CATCH_UP_MS = 15_000;
const PAUSE_MS = 200;

export interface WatchReport {
  readonly changes: number;
  /** What the watcher believes wrongly. Empty if it knows everything. */
  readonly wrong: readonly string[];
}

export class WatchedKeys {
  readonly #kv: KvClient;
  readonly #prefix: string;
  readonly #watch: Watch;
  readonly #ended: Promise<void>;
  /** The version of every present key. */
  readonly #present = new Map<string, string>();
  readonly #newest = new Map<string, Version>();
  readonly #wentBack: string[] = [];
  #changes = 0;

  /** @param prefix Only keys that begin with it are watched. */
  static async start(addresses: readonly string[], prefix: string): Promise<WatchedKeys> {
    return new WatchedKeys(await connect(addresses, PATIENT_CONNECT), prefix);
  }

  private constructor(kv: KvClient, prefix: string) {
    this.#kv = kv;
    this.#prefix = prefix;
    this.#watch = kv.watch({ prefix });
    this.#ended = this.#follow();
  }

  async #follow(): Promise<void> {
    for await (const change of this.#watch) this.#changed(change);
  }

  #changed({ key, value, version }: Change): void {
    this.#changes++;
    if (value === null) return void this.#present.delete(key);
    const received = parsePair(version) as Version;
    const newest = this.#newest.get(key) ?? received;
    if (compare(received, newest) < 0) this.#wentBack.push(`${key} went back to version ${version}`);
    this.#newest.set(key, received);
    this.#present.set(key, version);
  }

  /** Call this after the last write. */
  async stop(): Promise<WatchReport> {
    const until = Date.now() + CATCH_UP_MS;
    let wrong = await this.#compare();
    while (wrong.length > 0 && Date.now() < until) {
      await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
      wrong = await this.#compare();
    }
    return { changes: this.#changes, wrong: [...this.#wentBack, ...wrong] };
  }

  async #compare(): Promise<string[]> {
    const stored = new Map<string, string>();
    for await (const { key, version } of this.#kv.scan({ prefix: this.#prefix, values: true, ...PATIENT }))
      stored.set(key, version);
    const keys = new Set([...stored.keys(), ...this.#present.keys()]);
    const different = [...keys].filter((key) => stored.get(key) !== this.#present.get(key));
    return different.map(
      (key) =>
        `${key}: the watcher knows ${this.#present.get(key) ?? "nothing"}, the store has ${stored.get(key) ?? "nothing"}`,
    );
  }

  async close(): Promise<void> {
    this.#watch.close();
    await this.#ended;
    await this.#kv.close();
  }
}
