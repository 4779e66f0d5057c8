// Sums up the keys and bytes below a prefix by its next level, for the leader's `usage`.
//
// A page blocks other requests, so it ends after a few milliseconds of work, also within a slot.
// Work is counted, not timed: the unit is the visit of one small register.

import { folderOf } from "../../shared/model/folders.ts";
import { isJournal } from "../../shared/model/journal.ts";
import { endOfPrefix, nextKey, utf8Bytes } from "../../shared/model/record.ts";
import type { NodeRequestOf, Refusal } from "../../shared/protocol/node-messages.ts";
import { largestFirst, type MeasureResult, type SizeRow, workOf } from "../../shared/protocol/usage-messages.ts";
import type { Engine, RegisterHead } from "../engine/engine.ts";
import type { Control } from "./control.ts";
import { notOwner } from "./registers.ts";

const PAGE_WORK_MAX = 4_096;
/** Positioning the cursors of a walk. */
const SEEK_WORK = 12;
/**
 * A folder in the answer costs this, and one more for each 16 characters. So answers stay small.
 */
const ROW_WORK = 1;

type Request = Pick<NodeRequestOf<"measure">, "slots" | "prefix" | "after" | "limit" | "skipped" | "time">;
type MutableRow = [name: string, keys: number, bytes: number];

/** Refuses a slot that the node is still copying, or has dropped. */
export function measureSlots(engine: Engine, control: Control, request: Request): MeasureResult | Refusal {
  const missing = request.slots.find((slot) => !control.isMember(slot));
  return missing === undefined ? measure(engine, request) : notOwner(missing);
}

export function measure(engine: Engine, request: Request): MeasureResult {
  const page = new MeasurePage(engine, request);
  for (const [index, slot] of request.slots.entries()) {
    if (page.isFull) return page.result(index);
    const after = page.addSlot(slot, request.after?.slot === slot ? request.after.key : undefined);
    if (after !== undefined) return { ...page.result(index), after };
  }
  return page.result(request.slots.length);
}

class MeasurePage {
  readonly #engine: Engine;
  readonly #prefix: string;
  readonly #limit: number;
  readonly #time: number;
  readonly #skipped: ReadonlySet<string>;
  readonly #folders = new Map<string, MutableRow>();
  /** Keys that are in no folder. */
  readonly #loose: SizeRow[] = [];
  /** The folder of the previous key. Most often, the next key is in it too. */
  #current: MutableRow | undefined;
  /** The skipped folder at which the walk has stopped. */
  #stoppedAt: string | undefined;
  #work = 0;

  constructor(engine: Engine, { prefix = "", limit, skipped, time = 0 }: Request) {
    this.#engine = engine;
    this.#prefix = prefix;
    this.#limit = limit;
    this.#time = time;
    this.#skipped = new Set(skipped);
  }

  get isFull(): boolean {
    return this.#work >= PAGE_WORK_MAX;
  }

  /** @returns the last key that the page covers. Undefined: the whole slot */
  addSlot(slot: number, after: string | undefined): string | undefined {
    const to = endOfPrefix(this.#prefix);
    let from = after === undefined ? this.#prefix : nextKey(after);
    for (;;) {
      this.#work += SEEK_WORK;
      const last = this.#engine.walk(slot, { from, to }, this.#visit);
      const skipped = this.#stoppedAt;
      this.#stoppedAt = undefined;
      if (skipped === undefined || this.isFull) return last;
      from = endOfPrefix(skipped) as string; // it ends with a separator
    }
  }

  readonly #visit = (key: string, { tombstone, expiresAt, valueBytes }: RegisterHead): boolean => {
    this.#work += workOf(1, valueBytes);
    const isLive = !tombstone && (expiresAt === 0 || expiresAt > this.#time) && !isJournal(key);
    if (isLive) this.#add(key, keyBytes(key) + valueBytes);
    return this.#stoppedAt === undefined && !this.isFull;
  };

  #add(key: string, bytes: number): void {
    if (!this.#current || !key.startsWith(this.#current[0])) {
      const folder = folderOf(key, this.#prefix);
      if (folder === undefined) return void this.#loose.push([key, 1, bytes]);
      if (this.#skipped.has(folder)) return void (this.#stoppedAt = folder);
      this.#current = this.#folders.get(folder) ?? this.#newRow(folder);
    }
    this.#current[1]++;
    this.#current[2] += bytes;
  }

  #newRow(folder: string): MutableRow {
    const row: MutableRow = [folder, 0, 0];
    this.#folders.set(folder, row);
    this.#work += ROW_WORK + folder.length / 16;
    return row;
  }

  result(finished: number): MeasureResult {
    const others = this.#loose.sort(largestFirst).splice(this.#limit);
    const rest = [others.length, others.reduce((sum, row) => sum + row[2], 0)] as const;
    return { status: "ok", folders: [...this.#folders.values()], largest: this.#loose, rest, finished };
  }
}

/** Most keys are ASCII. Encoding one would take longer than everything else in its visit. */
function keyBytes(key: string): number {
  for (let index = 0; index < key.length; index++) if (key.charCodeAt(index) > 0x7f) return utf8Bytes(key);
  return key.length;
}
