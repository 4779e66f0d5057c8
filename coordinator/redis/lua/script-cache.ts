// The texts of scripts that clients have sent, by their SHA-1. Loaded ones are in the cluster, so
// all ports know them, also after a restart.
import { createHash } from "node:crypto";
import { SCRIPT_PREFIX } from "../keyspace/databases.ts";
import { binaryOf } from "../resp.ts";
import type { Store } from "../store.ts";
import { storedOf } from "../keyspace/values.ts";

/** How many characters of scripts a port remembers. Loaded ones can be read again. */
const REMEMBERED_CHARS_MAX = 16 * 1024 * 1024;

export class ScriptTexts {
  readonly #kv: Store;
  readonly #texts = new Map<string, string>();
  #chars = 0;

  constructor(kv: Store) {
    this.#kv = kv;
  }

  /** Returns the SHA-1 of the text. */
  remember(text: string): string {
    const sha = createHash("sha1").update(text, "latin1").digest("hex");
    if (this.#texts.has(sha)) return sha;
    this.#texts.set(sha, text);
    this.#chars += text.length;
    for (const [oldest, { length }] of this.#texts) {
      if (this.#chars <= REMEMBERED_CHARS_MAX) break;
      this.#texts.delete(oldest);
      this.#chars -= length;
    }
    return sha;
  }

  async load(text: string): Promise<string> {
    const sha = this.remember(text);
    await this.#kv.put(SCRIPT_PREFIX + sha, storedOf(text));
    return sha;
  }

  /** Undefined if nobody has loaded it. */
  async textOf(sha: string): Promise<string | undefined> {
    const known = this.#texts.get(sha);
    if (known !== undefined || !/^[\da-f]{40}$/.test(sha)) return known;
    const entry = await this.#kv.get(SCRIPT_PREFIX + sha);
    if (entry === null) return undefined;
    const text = binaryOf(entry.isText ? entry.text() : entry.bytes);
    this.remember(text);
    return text;
  }
}
