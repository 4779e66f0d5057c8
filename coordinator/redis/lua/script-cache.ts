// The script cache, by SHA-1. SCRIPT LOAD also stores the script in the cluster, so that every port
// can run it, also after a restart.
import { createHash } from "node:crypto";
import { SCRIPT_PREFIX } from "../keyspace/databases.ts";
import { failedRead } from "../replies.ts";
import { binaryOf } from "../resp.ts";
import type { Store } from "../store.ts";
import { encodeValue } from "../keyspace/values.ts";

/** The oldest scripts are evicted first. Loaded ones can be read from the cluster again. */
const CACHE_CHARS_MAX = 16 * 1024 * 1024;

export class ScriptCache {
  readonly #kv: Store;
  readonly #texts = new Map<string, string>();
  #chars = 0;

  constructor(kv: Store) {
    this.#kv = kv;
  }

  /** Returns the SHA-1 of the text. */
  add(text: string): string {
    const sha = createHash("sha1").update(text, "latin1").digest("hex");
    if (this.#texts.has(sha)) return sha;
    this.#texts.set(sha, text);
    this.#chars += text.length;
    for (const [oldest, { length }] of this.#texts) {
      if (this.#chars <= CACHE_CHARS_MAX) break;
      this.#texts.delete(oldest);
      this.#chars -= length;
    }
    return sha;
  }

  async load(text: string): Promise<string> {
    const sha = this.add(text);
    await this.#kv.put(SCRIPT_PREFIX + sha, encodeValue(text));
    return sha;
  }

  /** Undefined if the script is neither cached nor stored in the cluster. */
  async textOf(sha: string): Promise<string | undefined> {
    const known = this.#texts.get(sha);
    if (known !== undefined || !/^[\da-f]{40}$/.test(sha)) return known;
    const entry = await this.#kv.get(SCRIPT_PREFIX + sha).catch(failedRead);
    if (entry === null) return undefined;
    const text = binaryOf(entry.isText ? entry.text() : entry.bytes);
    this.add(text);
    return text;
  }
}
