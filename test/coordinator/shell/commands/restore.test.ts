// The command restore: what it checks before its first write, and what it prints.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { PassThrough } from "node:stream";
import { afterEach, beforeEach, expect, test } from "vitest";
import { FOLLOW_KEY } from "../../../../coordinator/backup/checkpoint.ts";
import { FolderSink } from "../../../../coordinator/backup/folder-sink.ts";
import { runOneShot } from "../../../../coordinator/shell/io/shell.ts";
import { backupNames, put } from "../../backup/backup-folders.ts";
import { FakeCluster } from "../fake-cluster.ts";
import { runWords, TextSink } from "../run-shell.ts";
import { soon } from "../../../support/polling.ts";

const CHECKPOINT = "1.22-b9702db6 follower";

let folder = "";
let cluster: FakeCluster;

beforeEach(() => {
  folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-restore-"));
  cluster = new FakeCluster();
  cluster.addNode("A", "127.0.0.1:5001");
});
afterEach(() => fs.rmSync(folder, { recursive: true, force: true }));

/** A full backup of ten minutes ago. The default origin is the id of the fake cluster. */
async function backUp(entries: Record<string, string>, origin = "7d3c") {
  const copy = new FolderSink(folder, Infinity, () => {});
  await copy.open();
  await copy.begin();
  await copy.write(Object.entries(entries).map(([key, value]) => put(key, value)));
  await copy.mark(`1.1-${origin}`, 600_000);
  await copy.close();
}

function fill(entries: Record<string, string>) {
  for (const [key, value] of Object.entries(entries)) cluster.values.set(key, value);
}

const restore = (...more: string[]) => runWords(["restore", folder, "--at", "now", ...more], { cluster });
const values = () => Object.fromEntries(cluster.values);
const writes = () => cluster.received.filter(({ op }) => op === "put" || op === "delete");

test("a dry run names the keys, says how old the mark is, and writes nothing", async () => {
  await backUp({ same: "1", changed: "1", "gone\u001b": "1" });
  fill({ same: "1", changed: "2", since: "1" });
  expect(await restore("--dry-run")).toEqual({
    status: 0,
    output: `Would restore 2 keys and delete 1. 1 did not change.
  restore changed
  restore "gone\\u001b"
  delete since
`,
    errors: expect.stringMatching(/^This is the state of \S+\nIt is 1\d min \d+ s old\./),
  });
  expect(JSON.parse((await restore("--dry-run", "--json")).output)).toMatchObject({
    gapMs: expect.toSatisfy((ms: number) => ms >= 600_000),
    otherCluster: false,
    keys: { restored: ["changed", "gone\u001b"], deleted: ["since"] },
  });
  expect(writes()).toEqual([]);
});

test("a time in the future gets a warning, and restores the newest mark", async () => {
  await backUp({ apple: "1" });
  const { status, errors } = await runWords(["restore", folder, "--at", "2999-01-01 12:00Z"], { cluster });
  expect(errors).toMatch(
    /^That time is .* in the future\. Using the newest mark.*\nThis is .*\nIt is 1\d min \d+ s old\.\n$/,
  );
  expect([status, values()]).toEqual([0, { apple: "1" }]);
  expect((await restore()).errors).not.toContain("future");
});

test("a dry run names at most 10,000 keys of a kind", async () => {
  await backUp(Object.fromEntries(Array.from({ length: 10_002 }, (_, index) => [`key ${index}`, ""])));
  expect((await restore("--dry-run")).output).toMatch(/ {2}restore key 9999\n {2}… and 2 more to restore\n$/);
});

test("a restore without an effect names the usual cause", async () => {
  await backUp({ "bookings:1": "1" });
  fill({ "bookings:1": "1" });
  expect((await restore()).errors).toContain("To undo an older mistake, use an earlier --at.");
  expect((await restore("--prefix", "booking:")).errors).toContain("No key had the prefix booking:.");
});

test("a time between two marks says how much older the state is, and one before them what to type", async () => {
  await backUp({ apple: "1" });
  const dryRun = (at: string) => runWords(["restore", folder, "--at", at, "--dry-run"], { cluster });
  expect((await dryRun("1m ago")).errors).toMatch(/It is \d+ min \d+ s older than you asked/);
  const [, oldest = ""] = /use --at (\S+)/.exec((await dryRun("1h ago")).errors) ?? [];
  expect(await dryRun(oldest)).toMatchObject({ status: 0, output: expect.stringContaining("restore apple") });
});

test("--if-absent undoes deletes only, also if a key is written meanwhile", async () => {
  await backUp({ changed: "1", gone: "1", raced: "1" });
  fill({ changed: "2", since: "1" });
  cluster.override = ({ op }) => void (op === "put" && fill({ raced: "2" }));
  expect((await restore("--if-absent")).output).toBe("Restored 1 key and deleted 0. 2 did not change.\n");
  expect(values()).toEqual({ changed: "2", since: "1", gone: "1", raced: "2" });
});

test.each([[[]], [["--if-absent"]]])("a promoted cluster does not become a copy again %j", async (more) => {
  await backUp({ apple: "1", [FOLLOW_KEY]: CHECKPOINT });
  expect((await restore(...more)).output).toBe("Restored 1 key and deleted 0. 0 did not change.\n");
  expect(values()).toEqual({ apple: "1" });
});

test.each([
  ["a cluster that is still a copy", CHECKPOINT, "7d3c", { [FOLLOW_KEY]: "1.99-b9702db6 follower" }],
  ["the replacement of a copy", CHECKPOINT, "ffff", {}],
  ["a user who has a key of that name", "mine", "7d3c", {}],
])("the key of the checkpoint is restored for %s", async (_who, value, origin, before) => {
  await backUp({ [FOLLOW_KEY]: value }, origin);
  fill(before);
  await restore();
  expect(values()).toEqual({ [FOLLOW_KEY]: value });
});

test.each([[[]], [["--dry-run"]]])("a value above the limit is refused before any write %j", async (more) => {
  await backUp({ "a:small": "鍵".repeat(341), photo: "鍵".repeat(342) });
  fill({ since: "1" });
  expect(await restore(...more)).toMatchObject({
    status: 2,
    errors: expect.stringMatching(/photo.*1026 bytes.*--max-value/),
  });
  expect(writes()).toEqual([]);
  expect(await restore("--prefix", "a:", ...more)).toMatchObject({ status: 0 });
});

test("a damaged backup is refused before any write", async () => {
  await backUp({ apple: "1" });
  fill({ since: "1" });
  const full = path.join(folder, backupNames(folder)[1] ?? "");
  fs.writeFileSync(full, fs.readFileSync(full, "utf8").replace("apple", "apply"));
  expect(await restore()).toMatchObject({ status: 2, errors: expect.stringContaining("whole.ndjson is damaged") });
  expect(writes()).toEqual([]);
});

test("a file that changes after the check stops the restore before its deletes", async () => {
  await backUp({ apple: "1" });
  fill({ since: "1" });
  cluster.override = ({ op }) => void (op === "status" && fs.truncateSync(path.join(folder, backupNames(folder)[1]!)));
  expect(await restore()).toMatchObject({ status: 3, errors: expect.stringContaining("changed while it was read") });
  expect(values()).toEqual({ since: "1" });
});

test("a script needs --yes for a backup of another cluster, unless that destroys nothing", async () => {
  await backUp({ apple: "1", pear: "1" }, "0a1b2c3d");
  fill({ apple: "1" });
  expect((await restore()).errors).not.toContain("Warning");
  fill({ apple: "2", own: "1" });
  expect((await restore("--dry-run")).errors).toContain("deletes 1 key and overwrites 1");
  expect(await restore()).toMatchObject({ status: 2, errors: expect.stringContaining("add --yes") });
  expect(values()).toEqual({ apple: "2", pear: "1", own: "1" });
  const { status, output, errors } = await restore("--json", "--yes");
  expect([status, JSON.parse(output).otherCluster]).toEqual([0, true]);
  expect(errors).toContain("Warning: this is a backup of another cluster");
  expect(values()).toEqual({ apple: "1", pear: "1" });
});

test.each([
  ["", 1, { own: "1" }],
  ["y", 0, { apple: "1" }],
])("a terminal asks about a backup of another cluster, and the answer is %j", async (answer, status, after) => {
  await backUp({ apple: "1" }, "0a1b2c3d");
  fill({ own: "1" });
  const [input, output] = [new PassThrough(), Object.assign(new TextSink(), { isTTY: true })];
  const connect = () => Promise.resolve(cluster.session());
  const options = { connect, input, output, errorOutput: output, isTerminal: true, color: false };
  const ended = runOneShot(["restore", folder, "--at", "now"], options);
  await soon(() => expect(output.text).toContain("Restore another cluster's backup? [y/N]"));
  expect(writes()).toEqual([]);
  input.write(`${answer}\r`);
  expect([await ended, values()]).toEqual([status, after]);
});

test("import reads files with checksums", async () => {
  await backUp({ apple: "1" });
  for (const name of backupNames(folder).toReversed())
    expect(await runWords(["import", path.join(folder, name)], { cluster })).toMatchObject({ status: 0 });
  expect(values()).toEqual({ apple: "1" });
});

test("a time without quotes gets a hint", async () => {
  const { errors } = await runWords(["restore", folder, "--at", "10m", "ago"], { cluster });
  expect(errors).toContain('use quotes: --at "10m ago"');
});
