import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createDataDirectory } from "../../../shared/process/data-directory.ts";

function project(): string {
  const folder = mkdtempSync(path.join(os.tmpdir(), "holdfast-project-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

test("a new data directory gets a .gitignore, and its parents do not", () => {
  const parent = path.join(project(), "var");
  createDataDirectory(path.join(parent, "data"));
  expect(readFileSync(path.join(parent, "data", ".gitignore"), "utf8")).toMatch(/^\*$/m);
  expect(readdirSync(parent)).toEqual(["data"]);
});

test("a directory that exists stays as it is", () => {
  const folder = project();
  writeFileSync(path.join(folder, "seed.json"), "[]");
  createDataDirectory(folder);
  expect(readdirSync(folder)).toEqual(["seed.json"]);
});
