import { execFileSync } from "node:child_process";
import fs from "node:fs";
import { createRequire } from "node:module";
import os from "node:os";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { fstatSync, lstatSync, readFileSync, rmSync, statSync } from "../../../shared/process/stat-calls.ts";

const CALLS: Record<string, (pipe: string, descriptor: number) => unknown> = {
  statSync: (pipe) => statSync(pipe),
  lstatSync: (pipe) => lstatSync(pipe),
  fstatSync: (_, descriptor) => fstatSync(descriptor),
  readFileSync: (_, descriptor) => readFileSync(descriptor),
  rmSync: (pipe) => rmSync(pipe),
};

test.each(Object.entries(CALLS))("a linked module resolves to its target after %s of a pipe", (_, call) => {
  const folder = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-stat-")));
  onTestFinished(() => fs.rmSync(folder, { recursive: true }));
  const [target, link, pipe] = [
    path.join(folder, "target.js"),
    path.join(folder, "link.js"),
    path.join(folder, "pipe"),
  ];
  fs.writeFileSync(target, "");
  fs.symlinkSync(target, link);
  execFileSync("mkfifo", [pipe]);
  const descriptor = fs.openSync(pipe, fs.constants.O_RDONLY | fs.constants.O_NONBLOCK);
  onTestFinished(() => fs.closeSync(descriptor));
  const { resolve } = createRequire(import.meta.url);
  resolve(target); // the loader only goes wrong in a folder that it has seen

  call(pipe, descriptor);
  expect(resolve(link)).toBe(target);
});
