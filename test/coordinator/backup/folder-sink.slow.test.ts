// What a follower can rely on when it writes into a folder.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { FolderSink } from "../../../coordinator/backup/folder-sink.ts";
import { LEASE_FILE } from "../../../coordinator/backup/folder/file-writer.ts";
import { FolderReader } from "../../../coordinator/backup/folder/reader.ts";
import { stateAt } from "../../../coordinator/backup/folder/point-in-time.ts";
import { BLOCK_BYTES } from "../../../coordinator/backup/folder/verify-file.ts";
import { LOCK_FILE } from "../../../shared/process/directory-lock.ts";
import { soon } from "../../support/polling.ts";
import { backupNames, BEGIN, HOUR_MS, put, restored } from "./backup-folders.ts";

let root = "";
let folder = "";
let reports: string[] = [];

beforeEach(() => {
  root = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-folder-"));
  folder = path.join(root, "backups");
  reports = [];
  vi.useFakeTimers({ toFake: ["Date"], now: BEGIN });
  onTestFinished(() => fs.rmSync(root, { recursive: true, force: true }));
});
afterEach(() => void vi.useRealTimers());

const inFolder = (name = "") => path.join(folder, name);
const cursorOf = (step: number) => `1.${step}-5f0c2a91`;
const keysAt = async (at: number) => [...((await restored(folder, at)).state?.keys() ?? ["refused"])];

function newSink(keepMs = Infinity, place = folder) {
  const sink = new FolderSink(place, keepMs, (text) => void reports.push(text));
  onTestFinished(() => sink.close());
  return sink;
}

/** A full backup, and one file for each further hour. The only key at each hour is its number. */
async function sinkOfHours(hours: number) {
  const sink = newSink();
  await sink.open();
  await sink.begin();
  for (let hour = 0; hour <= hours; hour++) {
    vi.setSystemTime(BEGIN + hour * HOUR_MS);
    await sink.write([put(`${hour - 1}`, null), put(`${hour}`, "x")]);
    await sink.mark(cursorOf(hour));
  }
  return sink;
}

describe("a mark", () => {
  const fileAt = (index: number) => inFolder(backupNames(folder).at(index));

  test.each([
    ["the folder is deleted", () => fs.rmSync(folder, { recursive: true })],
    ["the full backup is deleted", () => fs.rmSync(fileAt(1))],
    ["the full backup is truncated", () => fs.truncateSync(fileAt(1), 10)],
    ["an hour is gzipped", () => fs.renameSync(fileAt(2), `${fileAt(2)}.gz`)],
    ["the current file is deleted", () => fs.rmSync(fileAt(-1))],
    ["the current file is truncated", () => fs.truncateSync(fileAt(-1), 10)],
    ["another process appends", () => fs.appendFileSync(fileAt(-1), '{"key":"3","deleted":true}\n')],
    ["a later file is added", () => fs.writeFileSync(inFolder("2026-12-24T00-00-00.000Z-whole.ndjson"), "")],
  ])("fails when %s, also while idle, and reopening repairs the backup", async (_what, damage) => {
    const sink = await sinkOfHours(3);
    await sink.followerName("first");
    damage();
    await expect(sink.mark(cursorOf(3))).rejects.toThrow(/deleted|changed|added/);
    await expect(sink.mark(cursorOf(3))).rejects.toThrow("not open");
    if ((await sink.open()) === undefined) {
      await sink.begin();
      await sink.write([put("3", "x")]);
    }
    await sink.write([put("new", "x")]);
    await sink.mark(cursorOf(4));
    expect(await keysAt(Infinity)).toEqual(["3", "new"]);
    await sink.close();
    const next = newSink();
    expect(await next.open()).toBe(cursorOf(4));
    expect(await next.followerName("second")).toBe("first");
  });

  test("checks a long chain in turn, but notices a deleted file at once", async () => {
    const sink = await sinkOfHours(70);
    const file = fileAt(68);
    const bytes = fs.readFileSync(file);
    fs.rmSync(file);
    await expect(sink.mark(cursorOf(70))).rejects.toThrow("deleted");
    fs.writeFileSync(file, bytes);
    expect(await sink.open()).toBe(cursorOf(70));
    fs.truncateSync(file, 10);
    await sink.mark(cursorOf(70));
    await expect(sink.mark(cursorOf(70))).rejects.toThrow("changed");
    expect(await sink.open()).toBeUndefined();
  });

  test("is written once a minute while idle, and has the time at which the cluster had its state", async () => {
    const sink = await sinkOfHours(0);
    for (const seconds of [1, 59, 61, 62]) {
      vi.setSystemTime(BEGIN + seconds * 1_000);
      await sink.mark(cursorOf(0));
    }
    expect((await restored(folder, BEGIN + 60_000)).at).toBe(BEGIN);
    expect((await restored(folder, Infinity)).at).toBe(BEGIN + 61_000);
    await sink.write([put("late", "x")]);
    await sink.mark(cursorOf(0), 250.5);
    expect((await restored(folder, Infinity)).at).toBe(BEGIN + 61_749);
  });

  test("is written at once after the clock was set back, which is reported once", async () => {
    const sink = await sinkOfHours(1);
    vi.setSystemTime(BEGIN - 24 * HOUR_MS);
    for (const step of [2, 3]) {
      await sink.write([put(`${step - 1}`, null), put(`${step}`, "x")]);
      await sink.mark(cursorOf(step));
      expect(await keysAt(Infinity)).toEqual([`${step}`]);
    }
    expect(reports).toEqual([expect.stringContaining("the clock was set back")]);
  });

  test("is found wherever it lies at the edge of a block, next to characters of several bytes", async () => {
    const sink = await sinkOfHours(0);
    const name = backupNames(folder)[0];
    for (const [step, beforeEdge] of [0, 1, 6, 7, 60, 95, 200, -1, -500, -520].entries()) {
      const start = fs.statSync(inFolder(name)).size + '{"key":"0","value":""}\n'.length;
      const bytes = (Math.floor(start / BLOCK_BYTES) + 2) * BLOCK_BYTES - beforeEdge - start;
      const value = "x".repeat(bytes % 3) + "鍵".repeat(bytes / 3);
      await sink.write([put("0", value)]);
      await sink.mark(cursorOf(step + 1));
      expect((await restored(folder, Infinity)).state?.get("0")?.value === value).toBe(true);
    }
  });
});

test.each([0, 2])(
  "after %d hours, a restore without the last file is refused, and names the mark before it",
  async (hours) => {
    await (await sinkOfHours(hours)).close();
    const last = backupNames(folder).findLast((name) => name.includes("changes"));
    const mark = BEGIN + hours * HOUR_MS;
    for (const lose of [fs.truncateSync, fs.rmSync]) {
      lose(inFolder(last));
      const { refusal } = await restored(folder, Infinity);
      expect(refusal).toContain(`${last} is deleted or truncated`);
      expect(refusal).toContain(`--at ${new Date(mark).toISOString()}`);
      expect(await keysAt(mark)).toEqual([`${hours}`]);
    }
  },
);

describe("retention", () => {
  /** Starts a merge of everything before hour 28. */
  async function merging() {
    const sink = newSink(2 * HOUR_MS);
    await sink.open();
    await sink.mark(cursorOf(31));
    return sink;
  }

  test("merges while a restore reads the old files, and marks keep succeeding", async () => {
    await (await sinkOfHours(30)).close();
    const reader = new FolderReader(folder, { keepsOpen: true });
    onTestFinished(() => reader.close());
    const state = await stateAt(reader, BEGIN + 5 * HOUR_MS, BEGIN);
    const sink = await merging();
    while (backupNames(folder).length > 4) await sink.mark(cursorOf(31));
    const keys = [];
    for await (const { key } of state.entries()) keys.push(key);
    expect(keys).toEqual(["5"]);
    expect(await keysAt(BEGIN + 28 * HOUR_MS)).toEqual(["28"]);
    await sink.mark(cursorOf(32));
    expect(reports).toEqual([]);
  });

  test("deletes nothing if the old files are damaged", async () => {
    await (await sinkOfHours(30)).close();
    fs.truncateSync(inFolder(backupNames(folder)[9]), 120);
    const names = backupNames(folder);
    const sink = newSink(2 * HOUR_MS);
    expect(await sink.open()).toBeUndefined();
    await sink.begin();
    await sink.mark(cursorOf(0));
    await soon(() => expect(reports.at(-1)).toMatch(/cannot merge old files.*are missing/));
    expect(backupNames(folder)).toEqual(expect.arrayContaining(names));
  });

  test("stops when the sink is closed, and leaves a folder that restores", async () => {
    await (await sinkOfHours(30)).close();
    await (await merging()).close();
    await soon(() => expect(fs.readdirSync(folder)).toEqual([".gitignore", ...backupNames(folder)]));
    expect(await keysAt(Infinity)).toEqual(["30"]);
    expect(reports).toEqual([]);
  });
});

test("a file that changes after it was verified yields no wrong entry", async () => {
  await sinkOfHours(0);
  const state = await stateAt(folder, Infinity, BEGIN);
  const full = inFolder(backupNames(folder)[1]);
  fs.writeFileSync(full, fs.readFileSync(full, "utf8").replace('"x"', '"y"'));
  await expect(state.entries().next()).rejects.toThrow("changed while it was read");
});

describe("the lock", () => {
  const foreignLease = (renewals: number) => JSON.stringify({ token: "t", host: "db-2", pid: 7, renewals });

  /** As on a mount without Unix sockets, no socket can be created in the folder. */
  function preventSockets() {
    fs.mkdirSync(inFolder(LOCK_FILE), { recursive: true });
  }

  test("keeps out a second follower on this machine", async () => {
    await sinkOfHours(0);
    await expect(newSink().open()).rejects.toMatchObject({ code: "BAD_REQUEST", retryable: false });
  });

  test("keeps out a second follower without sockets, as between two machines", async () => {
    preventSockets();
    const first = await sinkOfHours(0);
    await expect(newSink().open()).rejects.toThrow(`(pid ${process.pid} on ${os.hostname()})`);
    await first.close();
    expect(await newSink().open()).toBe(cursorOf(0));
  });

  test("is taken over from a dead follower of another machine", async () => {
    await (await sinkOfHours(0)).close();
    fs.writeFileSync(inFolder(LEASE_FILE), foreignLease(1));
    expect(await newSink().open()).toBe(cursorOf(0));
  });

  test("stops a follower that has lost it", async () => {
    const sink = await sinkOfHours(0);
    fs.writeFileSync(inFolder("next"), foreignLease(1));
    fs.renameSync(inFolder("next"), inFolder(LEASE_FILE));
    await expect(sink.mark(cursorOf(1))).rejects.toThrow("taken over");
    await sink.close();
    expect(fs.readFileSync(inFolder(LEASE_FILE), "utf8")).toBe(foreignLease(1));
    expect((await restored(folder, Infinity)).cursor).toBe(cursorOf(0));
  });

  test("is not waited for once the sink is closed", async () => {
    fs.mkdirSync(folder);
    fs.writeFileSync(inFolder(LEASE_FILE), foreignLease(1));
    const sink = newSink();
    const opening = sink.open().catch((error: Error) => error.name);
    await soon(() => expect(fs.existsSync(inFolder(LOCK_FILE))).toBe(true));
    await sink.close();
    expect(await opening).toBe("AbortError");
  });

  test("that cannot be created ends the follower", async () => {
    fs.writeFileSync(folder, "a file");
    await expect(newSink().open()).rejects.toMatchObject({
      code: "BAD_REQUEST",
      message: expect.stringMatching(/^cannot lock/),
    });
  });

  test("works where the path is too long for a socket", async () => {
    const deep = path.join(folder, "long-directory-name/".repeat(8));
    await newSink(Infinity, deep).open();
    await expect(newSink(Infinity, deep).open()).rejects.toThrow("another process writes");
  });
});

test("a follower removes the unfinished files of another one, and none of the user's", async () => {
  const users = ["all.ndjson.4242.part", "film-20261222.part", "whole.part"];
  const stems = ["whole", "changes", "follower.name", "follower.lease", "applications.json"];
  fs.mkdirSync(folder);
  for (const name of [...users, ...stems.map((stem) => `${stem}-5f0c2a91.part`)]) fs.writeFileSync(inFolder(name), "x");
  await newSink().open();
  expect(
    fs
      .readdirSync(folder)
      .filter((name) => name.endsWith(".part"))
      .toSorted(),
  ).toEqual(users);
});
