// Generates backup folders, and remembers the true state at each of their marks.
import fs from "node:fs";
import path from "node:path";
import fc from "fast-check";
import { vi } from "vitest";
import { FolderSink } from "../../../coordinator/backup/folder-sink.ts";
import { FolderReader } from "../../../coordinator/backup/folder/reader.ts";
import { stateAt } from "../../../coordinator/backup/folder/point-in-time.ts";
import { UsageError } from "../../../coordinator/shell/failure.ts";
import type { WatchedChange } from "../../../shared/protocol/client-messages.ts";
import type { WireValue } from "../../../shared/model/record.ts";

export type State = Map<string, { value: WireValue; expiresAt?: number | undefined }>;
type History = typeof histories extends fc.Arbitrary<infer Drawn> ? Drawn : never;

export interface TrueMark {
  readonly at: number;
  readonly cursor: string;
  readonly state: State;
}

export const HOUR_MS = 3_600_000;
export const BEGIN = Date.parse("2026-12-01T00:30:00Z");

const key = fc.constantFrom("a", "b", "c", "d", 'say "x"', "鍵🔑", '{"at":"');
const value = fc.oneof(
  { weight: 30, arbitrary: fc.string({ unit: "grapheme", maxLength: 12 }) },
  { weight: 10, arbitrary: fc.constant(null) },
  { weight: 3, arbitrary: fc.constant({ base64: "AP8=" }) },
  { weight: 3, arbitrary: fc.constant('\n{"at":"2026-12-01T00:30:00.000Z","cursor":"1.1-5f0c2a91"}\n\0\u2028') },
);
const change = fc.record(
  { key, value, version: fc.constant(""), expiresAt: fc.constant(4_000_000_000_000) },
  { requiredKeys: ["key", "value", "version"] },
);

const step = fc.record({
  changes: fc.array(change, { maxLength: 4 }),
  afterMs: fc.constantFrom(1_000, 1_000, 70_000, HOUR_MS, HOUR_MS, 3 * HOUR_MS, -600_000),
  before: fc.constantFrom("nothing", "nothing", "nothing", "nothing", "restart", "full backup"),
});

/** `oldSteps`: so many steps are written in the format of a1b35d9, which has no checksums. */
export const histories = fc.record({
  steps: fc.array(step, { minLength: 3, maxLength: 12, size: "max" }),
  oldSteps: fc.constantFrom(0, 0, 0, 3, Infinity),
});

export function put(key: string, value: WireValue | null): WatchedChange {
  return { key, value, version: "" };
}

function apply(state: State, changes: readonly WatchedChange[]) {
  for (const { key, value, expiresAt } of changes)
    if (value === null) state.delete(key);
    else state.set(key, { value, expiresAt });
}

/** Writes what the `follow` of a1b35d9 writes. */
class OldSink {
  #folder;
  #text = "";
  #isFull = false;
  #file = "";
  #hour = 0;
  #last = 0;

  constructor(folder: string) {
    this.#folder = folder;
    fs.mkdirSync(folder, { recursive: true });
  }

  async open() {
    this.#text = "";
  }

  async begin() {
    this.#text = "";
    this.#isFull = true;
  }

  async write(changes: readonly WatchedChange[]) {
    for (const { key, value, expiresAt } of changes)
      this.#text += `${JSON.stringify(value === null ? { key, deleted: true } : { key, value, expiresAt })}\n`;
  }

  async mark(cursor: string) {
    this.#last = Math.max(Date.now(), this.#last + 1);
    const at = new Date(this.#last).toISOString();
    const line = `${JSON.stringify({ at, cursor })}\n`;
    const stem = path.join(this.#folder, at.replaceAll(":", "-"));
    fs.appendFileSync(this.#isFull ? `${stem}-whole.ndjson` : this.#file, this.#text + line);
    if (this.#isFull || Math.floor(this.#last / HOUR_MS) !== this.#hour) {
      this.#file = `${stem}-changes.ndjson`;
      this.#hour = Math.floor(this.#last / HOUR_MS);
      fs.writeFileSync(this.#file, line);
    }
    this.#text = "";
    this.#isFull = false;
  }

  async close() {}
}

/**
 * Needs a fake `Date`.
 * @returns each mark with its true state, oldest first
 */
export async function writeHistory(
  folder: string,
  { steps, oldSteps }: History,
  { cluster = "5f0c2a91", begin = BEGIN } = {},
) {
  const state: State = new Map();
  const marks: TrueMark[] = [];
  let sink: OldSink | FolderSink = new OldSink(folder);
  let clock = begin;
  for (const [index, { changes, afterMs, before }] of steps.entries()) {
    if (index === 0 || index === oldSteps || before === "restart") {
      if (index > 0) await sink.write([put("a", "half of a transaction")]);
      if (index >= oldSteps) {
        await sink.close();
        sink = new FolderSink(folder, Infinity, () => {});
      }
      await sink.open();
    }
    if (index === 0 || before === "full backup") {
      await sink.begin();
      await sink.write([put("b", "of an abandoned full backup")]);
      await sink.begin();
      await sink.write([...state].map(([key, entry]) => ({ key, version: "", ...entry }) as WatchedChange));
    }
    await sink.write(changes);
    apply(state, changes);
    clock += afterMs;
    vi.setSystemTime(clock);
    const cursor = `1.${index}-${cluster}`;
    await sink.mark(cursor);
    marks.push({ at: Math.max(clock, (marks.at(-1)?.at ?? 0) + 1), cursor, state: new Map(state) });
  }
  await sink.close();
  return marks;
}

/** What a restore would write, or `refusal`. */
export async function restored(
  folder: string,
  at: number,
): Promise<Partial<TrueMark & { refusal: string; isLast: boolean }>> {
  const reader = new FolderReader(folder, { keepsOpen: true });
  try {
    const past = await stateAt(reader, at, BEGIN).catch((error: unknown) => {
      if (error instanceof UsageError) return error;
      throw error;
    });
    if (past instanceof UsageError) return { refusal: `${past.message}; ${past.hint}` };
    // An error from here on would come after the first write.
    const state: State = new Map();
    for await (const { key, value, expiresAt } of past.entries()) state.set(key, { value, expiresAt });
    return { at: Date.parse(past.mark.at), cursor: past.mark.cursor, state, isLast: past.isLast };
  } finally {
    await reader.close();
  }
}

export function backupNames(folder: string) {
  return fs
    .readdirSync(folder)
    .filter((name) => name.endsWith(".ndjson"))
    .toSorted();
}
