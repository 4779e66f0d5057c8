// What one simulated watch knows of its keys, and the checks of what it receives: no key goes back
// (W3), and no cursor has passed a change that arrives later (W2, W9, W10).
import { parseCursor, resumeFields, withHistory } from "../../../shared/protocol/cursor.ts";
import { compare, format, highest, parsePair, type Version, ZERO } from "../../../shared/model/record.ts";
import type { Seen } from "../checkers/serializability.ts";
import type { Message } from "../world/network.ts";

/** Gets what a watch knows when it gets a cursor. */
export type Marked = (watcher: string, state: readonly Seen[]) => void;

export interface CopyListener {
  readonly violated: (text: string) => void;
  readonly marked: Marked;
  readonly trace: (text: string) => void;
}

interface Change {
  readonly key: string;
  readonly value: unknown;
  readonly version: string;
}

export function shown(value: unknown): string {
  return value === null ? "absent" : String(JSON.stringify(value)).slice(0, 40);
}

export class WatchedCopy {
  readonly name: string;
  readonly prefix: string;
  readonly #listener: CopyListener;
  readonly #newest = new Map<string, Version>();
  /** The changes that it has received since the last reset. */
  readonly #seen = new Map<string, Seen>();
  #cursor: string | undefined;
  /** Of a watch that began at "now": what the leader has said that this was. */
  #start: Version | "now" | undefined;

  constructor(name: string, prefix: string, listener: CopyListener) {
    this.name = name;
    this.prefix = prefix;
    this.#listener = listener;
  }

  /** The fields of a request that resumes the watch. */
  get request(): Message {
    if (this.#start === "now") return { prefix: this.prefix, since: "now" };
    return { prefix: this.prefix, ...(this.#cursor !== undefined && resumeFields(this.#cursor)) };
  }

  valueOf(key: string): unknown {
    return this.#seen.get(key)?.value ?? null;
  }

  dropCursor(): void {
    this.#cursor = undefined;
    this.#start = undefined;
  }

  /** Forgets all keys. From its next request on, it only has to know those that change. */
  startAtNow(): void {
    this.#seen.clear();
    this.dropCursor();
    this.#start = "now";
  }

  /** Whether it must know a key. @param other A watch of all keys */
  covers(key: string, other: WatchedCopy): boolean {
    if (!key.startsWith(this.prefix) || this.#start === "now") return false;
    return !this.#start || this.#seen.has(key) || compare(other.#newest.get(key) ?? ZERO, this.#start) > 0;
  }

  /** Takes the start, the reset and the changes of a line. */
  received(line: Message): void {
    if (line["rewound"] === true) this.#listener.violated(`W7: ${this.name} was reset, and no history was lost`);
    if (line["reset"] === true) {
      this.#seen.clear();
      this.dropCursor();
    }
    if (line["start"] !== undefined) {
      this.#cursor = withHistory(line["start"] as string, line);
      this.#start = parseCursor(this.#cursor)?.version;
    }
    for (const change of (line["changes"] ?? []) as readonly Change[]) this.#changed(change);
  }

  /** Takes the cursor of a line. */
  reached(line: Message): void {
    this.#cursor = withHistory(line["cursor"] as string, line);
    this.#listener.marked(this.name, [...this.#seen.values()]);
  }

  #changed({ key, value, version }: Change): void {
    const { violated, trace } = this.#listener;
    trace(`${this.name}: ${key} is ${shown(value)} ${version}`);
    const received = parsePair(version) as Version;
    const newest = this.#newest.get(key) ?? ZERO;
    if (!key.startsWith(this.prefix)) violated(`${this.name} received ${key}, which it does not watch`);
    // The latest state may be repeated, and so may one from before the watch began.
    const isNew = compare(received, highest(newest, typeof this.#start === "object" ? this.#start : ZERO)) > 0;
    if (value !== null && isNew && this.#hasPassed(received))
      violated(`W2: ${this.name} got version ${version} of ${key} after the cursor ${this.#cursor}`);
    if (compare(received, newest) < 0 && value !== null)
      violated(`W3: ${this.name} saw version ${version} of ${key} after ${format(newest)}`);
    else this.#newest.set(key, received);
    this.#seen.set(key, { key, version, value: value as string | null });
  }

  /**
   * A write of an earlier leader does not count: it may have been in doubt, and is settled late.
   */
  #hasPassed(version: Version): boolean {
    const cursor = parseCursor(this.#cursor ?? "")?.version;
    return cursor !== undefined && cursor[0] === version[0] && compare(version, cursor) <= 0;
  }
}
