// The files that `export` writes.
import { chmodSync, mkdtempSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { Readable } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { shellFiles } from "../../../../coordinator/shell/io/files.ts";

function newFile(): string {
  const folder = mkdtempSync(path.join(os.tmpdir(), "holdfast-export-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return path.join(folder, "all.ndjson");
}

function exportTo(file: string, replace = false): Promise<void> {
  return shellFiles(undefined).write(file, Readable.from(["secret\n"]), { replace });
}

test("only the owner can read an exported file, unless it replaces one that others can read", async () => {
  const file = newFile();
  await exportTo(file);
  expect(statSync(file).mode & 0o777).toBe(0o600);
  chmodSync(file, 0o666); // more than a umask allows
  await exportTo(file, true);
  expect(statSync(file).mode & 0o777).toBe(0o666);
});

test("an export is not disturbed by that of another container, which has the same pid", async () => {
  const file = newFile();
  const other = `${file}.${process.pid}.part`;
  writeFileSync(other, "half");
  await exportTo(file);
  expect([file, other].map((name) => readFileSync(name, "utf8"))).toEqual(["secret\n", "half"]);
});

test("an export goes through symbolic links, also before their file exists", async () => {
  const file = newFile();
  const link = newFile();
  symlinkSync(path.basename(file), `${file}.link`);
  symlinkSync(`${file}.link`, link);
  await exportTo(link);
  expect(readFileSync(file, "utf8")).toBe("secret\n");
  writeFileSync(file, "old");
  await exportTo(link, true);
  expect(readFileSync(file, "utf8")).toBe("secret\n");
});
