// `--keep` over months, for followers that run for a few seconds at a time.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import fc from "fast-check";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { FolderSink } from "../../../coordinator/backup/folder-sink.ts";
import { FolderReader } from "../../../coordinator/backup/folder/reader.ts";
import { LONG } from "../../support/long.ts";
import { soon } from "../../support/polling.ts";
import { backupNames, BEGIN, HOUR_MS, put, restored, type State, type TrueMark } from "./backup-folders.ts";

const DAY_MS = 24 * HOUR_MS;

let root = "";

beforeEach(() => {
  root = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-retention-"));
  vi.useFakeTimers({ toFake: ["Date"], now: BEGIN });
  onTestFinished(() => fs.rmSync(root, { recursive: true, force: true }));
});
afterEach(() => void vi.useRealTimers());

/** A folder, with the true state at each of its marks. */
class Backup {
  readonly folder = fs.mkdtempSync(path.join(root, "backups-"));
  readonly marks: TrueMark[] = [];
  readonly reports: string[] = [];
  readonly #state: State = new Map();

  /** @param isFull The cluster has purged since the last run, so the follower cannot resume. */
  async start(keepMs: number, isFull = false): Promise<FolderSink> {
    const sink = new FolderSink(this.folder, keepMs, (text) => void this.reports.push(text));
    onTestFinished(() => sink.close());
    if ((await sink.open()) !== undefined && !isFull) return sink;
    await sink.begin();
    await sink.write([...this.#state].map(([key, { value }]) => put(key, value)));
    return sink;
  }

  /** Sets one of five keys, and deletes the next. */
  async mark(sink: FolderSink, now: number): Promise<void> {
    const step = this.marks.length;
    const [key, next, cursor] = [`${step % 5}`, `${(step + 1) % 5}`, `1.${step}-5f0c2a91`];
    this.#state.set(key, { value: `${step}` }).delete(next);
    vi.setSystemTime(now);
    await sink.write([put(key, `${step}`), put(next, null)]);
    await sink.mark(cursor);
    this.marks.push({ at: Math.max(now, (this.marks.at(-1)?.at ?? 0) + 1), cursor, state: new Map(this.#state) });
  }

  /** Runs a follower for two marks. One that is interrupted stops its merge wherever that is. */
  async run(now: number, keepMs: number, { isFull = false, isInterrupted = false } = {}): Promise<void> {
    const sink = await this.start(keepMs, isFull);
    await this.mark(sink, now);
    await this.mark(sink, now + 1_000);
    if (!isInterrupted) await sink.finishMerge();
    await sink.close();
  }

  async expectExactFrom(border: number): Promise<void> {
    for (const at of [border, ...this.marks.map((mark) => mark.at).filter((time) => time > border)]) {
      const mark = this.marks.findLast((each) => each.at <= at);
      if (mark) expect(await restored(this.folder, at)).toEqual({ ...mark, isLast: expect.any(Boolean) });
    }
  }

  /** A restore to the border needs one full backup, and changes that a merge may leave for a day. */
  async expectNothingOlder(border: number): Promise<void> {
    const old = (await new FolderReader(this.folder).files()).filter(({ from }) => from <= border);
    const first = old[0]?.from ?? border;
    expect(old.filter(({ kind }) => kind === "whole").length).toBeLessThanOrEqual(1);
    if (border - first >= DAY_MS) expect(old.filter(({ from }) => from > first)).toEqual([]);
  }
}

const runs = fc.array(
  fc.record({
    afterMs: fc.constantFrom(5_000, HOUR_MS, HOUR_MS, 9 * HOUR_MS, DAY_MS, 7 * DAY_MS, 30 * DAY_MS, -3 * DAY_MS),
    isFull: fc.constantFrom(false, false, true),
    isInterrupted: fc.constantFrom(false, false, true),
  }),
  { minLength: 4, maxLength: 12, size: "max" },
);

test("short runs, gaps and jumps of the date keep all of --keep, and at most a day more", async () => {
  const property = fc.asyncProperty(fc.constantFrom(2 * HOUR_MS, DAY_MS, 30 * DAY_MS), runs, async (keepMs, all) => {
    const backup = new Backup();
    let [now, latest] = [BEGIN, BEGIN];
    for (const { afterMs, ...options } of all) {
      now += afterMs;
      latest = Math.max(latest, now);
      await backup.run(now, keepMs, options);
      if (!options.isInterrupted) await backup.expectNothingOlder(now - keepMs);
    }
    await backup.expectExactFrom(latest - keepMs);
    expect(backup.reports.filter((text) => !text.startsWith("the clock was set back"))).toEqual([]);
    const others = fs.readdirSync(backup.folder).filter((name) => !name.endsWith(".ndjson"));
    expect(others).toEqual([]);
  });
  await fc.assert(property, { numRuns: LONG ? 40 : 10 });
});

test("a weekly follower with --keep 30d has six full backups", async () => {
  const backup = new Backup();
  for (let week = 0; week <= 10; week++) await backup.run(BEGIN + week * 7 * DAY_MS, 30 * DAY_MS, { isFull: true });
  expect(backupNames(backup.folder).filter((name) => name.includes("whole"))).toHaveLength(6);
  await backup.expectExactFrom(BEGIN + 40 * DAY_MS);
});

test("an hourly follower rewrites its full backup once a day", async () => {
  const backup = new Backup();
  const written = new Set<string>();
  for (let hour = 0; hour <= 51; hour++) {
    await backup.run(BEGIN + hour * HOUR_MS, 2 * HOUR_MS);
    for (const name of backupNames(backup.folder)) if (name.includes("whole")) written.add(name);
  }
  expect(written.size).toBe(3);
});

test("while marks are ahead of a clock that was set back, files grow old by the clock", async () => {
  const backup = new Backup();
  for (const day of [0, 1, 2, 3, 100]) await backup.run(BEGIN + day * DAY_MS, Infinity);
  const sink = await backup.start(7 * DAY_MS);
  await backup.mark(sink, BEGIN + 4 * DAY_MS);
  await sink.finishMerge();
  await backup.expectExactFrom(BEGIN);
  await backup.mark(sink, BEGIN + 9 * DAY_MS);
  await soon(() => backup.expectNothingOlder(BEGIN + 2 * DAY_MS));
  await backup.expectExactFrom(BEGIN + 2 * DAY_MS);
});
