// The script cache, by SHA-1. SCRIPT LOAD also stores the script in the cluster, so that every port
// can run it, also after a restart.
import { createHash } from "node:crypto";
import { SCRIPT_PREFIX } from "../keyspace/databases.ts";
import { failedRead } from "../replies.ts";
import { binaryOf, detached } from "../resp.ts";
import type { Store } from "../store.ts";
import { encodeValue } from "../keyspace/values.ts";

/** The oldest scripts are evicted first. Loaded ones can be read from the cluster again. */
const CACHE_CHARS_MAX = 16 * 1024 * 1024;
/** What a script takes beside its text: its name, and its entry in the map. */
const ENTRY_CHARS = 128;

/** The memory of script caches. Applications share one, so that its limit bounds the port's. */
export class ScriptTexts {
  readonly #texts = new Map<string, string>();
  #chars = 0;

  get(name: string): string | undefined {
    return this.#texts.get(name);
  }

  add(name: string, text: string): void {
    if (this.#texts.has(name)) return;
    this.#texts.set(name, detached(text));
    this.#chars += text.length + ENTRY_CHARS;
    for (const [oldest, { length }] of this.#texts) {
      if (this.#chars <= CACHE_CHARS_MAX) break;
      this.#texts.delete(oldest);
      this.#chars -= length + ENTRY_CHARS;
    }
  }
}

export class ScriptCache {
  /** Identifies an application. Empty for operators. No other owner finds these scripts. */
  readonly owner: string;
  readonly #kv: Store;
  readonly #texts: ScriptTexts;
  readonly #keyPrefix: string;

  /** @param adoptedPrefix Of an application that can only store keys that begin with it. */
  constructor(kv: Store, texts = new ScriptTexts(), owner = "", adoptedPrefix = "") {
    this.owner = owner;
    this.#kv = kv;
    this.#texts = texts;
    this.#keyPrefix = adoptedPrefix + SCRIPT_PREFIX;
  }

  /** Returns the SHA-1 of the text. */
  add(text: string): string {
    const sha = createHash("sha1").update(text, "latin1").digest("hex");
    this.#texts.add(this.#nameOf(sha), text);
    return sha;
  }

  async load(text: string): Promise<string> {
    const sha = this.add(text);
    await this.#kv.put(this.#keyPrefix + sha, encodeValue(text));
    return sha;
  }

  /** Undefined if the script is neither cached nor stored in the cluster. */
  async textOf(sha: string): Promise<string | undefined> {
    const known = this.#texts.get(this.#nameOf(sha));
    if (known !== undefined || !/^[\da-f]{40}$/.test(sha)) return known;
    const entry = await this.#kv.get(this.#keyPrefix + sha).catch(failedRead);
    if (entry === null) return undefined;
    const text = binaryOf(entry.isText ? entry.text() : entry.bytes);
    this.add(text);
    return text;
  }

  #nameOf(sha: string): string {
    return this.owner === "" ? sha : `${this.owner} ${sha}`;
  }
}
