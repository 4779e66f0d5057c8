// Log files: rotation, reading the last lines, and the form that people read.
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { LOG_BACKLOG_BYTES_MAX } from "../../../shared/limits.ts";
import { lastLines, openLog, readableLine, ROTATED_FILES_MAX, RotatedFile } from "../../../shared/process/log.ts";
import { Backlog, type Write } from "../../../shared/process/logging/backlog.ts";
import { until } from "../../support/polling.ts";
import { LogPipe } from "../../support/processes/log-pipe.ts";

let folder = "";
let file = "";

beforeEach(() => {
  folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-log-"));
  file = path.join(folder, "logs", "node.log");
});
afterEach(() => fs.rmSync(folder, { recursive: true, force: true }));

const line = (number: number): string => `line ${String(number).padStart(4, "0")}\n`;
const LINE_BYTES = line(0).length;

describe("a rotated log file", () => {
  test("keeps the newest lines, and has a maximum size and number of files", () => {
    const bytesMax = 10 * LINE_BYTES;
    const rotated = new RotatedFile(file, { bytesMax });
    for (let number = 0; number < 1_000; number++) rotated.write(line(number));
    const names = fs.readdirSync(path.dirname(file));
    expect(names).toHaveLength(ROTATED_FILES_MAX);
    for (const name of names) expect(fs.statSync(path.join(folder, "logs", name)).size).toBeLessThanOrEqual(bytesMax);
    expect(lastLines(file, 25)).toEqual(Array.from({ length: 25 }, (_, index) => line(975 + index).trim()));
    expect(lastLines(file, 10_000)).toHaveLength(10 * ROTATED_FILES_MAX);
  });

  test("loses no line if a process restarts, or if two processes write to it", () => {
    const bytesMax = 10 * LINE_BYTES;
    new RotatedFile(file, { bytesMax }).write(line(0));
    const pair = [new RotatedFile(file, { bytesMax }), new RotatedFile(file, { bytesMax })] as const;
    for (let number = 1; number < 30; number++) pair[number % 2 === 0 ? 0 : 1].write(line(number));
    expect(lastLines(file, 1_000)?.toSorted()).toEqual(Array.from({ length: 30 }, (_, index) => line(index).trim()));
  });

  test.each([
    ["each write one line, as in a crash loop", 200],
    ["share it, as a leader and its standby", 2],
  ])("keeps its maximum size with processes that %s", (_how, processes) => {
    const bytesMax = 10 * LINE_BYTES;
    const writers = Array.from({ length: processes }, () => new RotatedFile(file, { bytesMax }));
    for (let number = 0; number < 200; number++) writers[number % processes]?.write(line(number));
    const sizes = fs.readdirSync(path.dirname(file)).map((name) => fs.statSync(path.join(folder, "logs", name)).size);
    expect(sizes).toEqual(Array(ROTATED_FILES_MAX).fill(bytesMax));
    expect(lastLines(file, 50)).toEqual(Array.from({ length: 50 }, (_, index) => line(150 + index).trim()));
  });

  test("causes no error if it cannot be written, and is tried again with the next line", () => {
    fs.writeFileSync(path.join(folder, "logs"), "in the way");
    const rotated = new RotatedFile(file);
    rotated.write(line(0));
    fs.rmSync(path.join(folder, "logs"));
    rotated.write(line(1));
    expect(lastLines(file, 10)).toEqual(["line 0001"]);
  });

  test("reports once that it cannot be written, not for every line", () => {
    fs.writeFileSync(path.join(folder, "logs"), "in the way");
    const said: string[] = [];
    const rotated = new RotatedFile(file, { failed: ({ message }) => said.push(message) });
    rotated.write(line(0));
    rotated.write(line(1));
    expect(said).toEqual([expect.stringContaining(path.join(folder, "logs"))]);
  });

  test("is not rotated if it is a pipe or a device, such as /dev/null", () => {
    const pipe = path.join(folder, "pipe");
    execFileSync("mkfifo", [pipe]);
    const reader = fs.openSync(pipe, fs.constants.O_RDONLY | fs.constants.O_NONBLOCK);
    onTestFinished(() => fs.closeSync(reader));
    const rotated = new RotatedFile(pipe, { bytesMax: LINE_BYTES });
    for (const number of [0, 1, 2]) rotated.write(line(number));
    expect(fs.readdirSync(folder)).toEqual(["pipe"]);
    expect(fs.readSync(reader, Buffer.alloc(100))).toBe(3 * LINE_BYTES);
  });

  test("is not rotated if its name stands for a descriptor, such as /dev/stdout", () => {
    const output = path.join(folder, "output");
    const descriptor = fs.openSync(output, "a");
    onTestFinished(() => fs.closeSync(descriptor));
    const rotated = new RotatedFile(`/dev/fd/${descriptor}`, { bytesMax: LINE_BYTES });
    for (const number of [0, 1, 2]) rotated.write(line(number));
    expect(fs.readFileSync(output, "utf8")).toBe(line(0) + line(1) + line(2));
  });

  test("has no last lines if it does not exist", () => {
    expect(lastLines(file, 10)).toBeUndefined();
  });
});

describe("a log line", () => {
  test("is JSON in the file, and can be converted for people", () => {
    openLog({ name: "runtime", file }).info({ epoch: 3, missing: ["A"] }, "role");
    const [text = ""] = lastLines(file, 1) ?? [];
    expect(JSON.parse(text)).toMatchObject({ level: "info", name: "runtime", epoch: 3, msg: "role" });
    expect(readableLine(text)).toMatch(/^\d\d:\d\d:\d\d\.\d{3} info {2}role epoch=3 missing=\["A"\]$/);
  });

  test("shows the stack of an error", () => {
    openLog({ name: "runtime", file }).error(new Error("out of cheese"), "stopped");
    expect(readableLine(lastLines(file, 1)?.[0] ?? "")).toMatch(/ error stopped\nError: out of cheese\n {4}at /);
  });

  test("is shown as it is if it is not JSON", () => {
    expect(readableLine("Segmentation fault\n")).toBe("Segmentation fault");
  });
});

test("a crash is in the log file with its reason, in case standard error is discarded", () => {
  openLog({ name: "runtime", file });
  const crashed = process.listeners("uncaughtExceptionMonitor").at(-1);
  crashed?.(new Error("a rule was broken"), "uncaughtException");
  const [crash] = lastLines(file, 1) ?? [];
  expect(JSON.parse(crash ?? "")).toMatchObject({ level: "fatal", err: { message: "a rule was broken" } });
});

test("a log that is not read keeps its first lines, and then says how many it has dropped", async () => {
  const fifo = path.join(folder, "pipe");
  using pipe = new LogPipe(fifo);
  pipe.stall();
  const log = openLog({ name: "runtime", file: fifo });
  for (let number = 0; number < 300; number++) log.info({ number }, "x".repeat(10_000));
  pipe.resume();
  await until("the end of the backlog", () => pipe.text.includes("dropped"));
  const lines = pipe.text.trimEnd().split("\n");
  const last: unknown = JSON.parse(lines.pop() ?? "");
  expect(lines.map((text) => (JSON.parse(text) as { number: number }).number)).toEqual([...lines.keys()]);
  expect(last).toMatchObject({ level: "warn", dropped: 300 - lines.length });
  expect(lines).toHaveLength(Math.floor(LOG_BACKLOG_BYTES_MAX / `${lines.at(-1)}\n`.length));
});

test("a named pipe gets the lines that were logged before its reader started", async () => {
  const fifo = path.join(folder, "pipe");
  execFileSync("mkfifo", [fifo]);
  openLog({ name: "runtime", file: fifo }).info("early");
  const reader = await fs.promises.open(fifo);
  onTestFinished(() => reader.close());
  expect((await reader.read()).buffer.toString()).toContain("early");
});

describe("the backlog of a log", () => {
  let written = "";
  let failure: string | undefined;
  /** Takes three bytes at a time, which also splits characters. */
  const backlog = (): Backlog => {
    const decoder = new TextDecoder();
    written = "";
    const write: Write = (bytes) => {
      if (failure !== undefined) throw Object.assign(new Error(failure), { code: failure });
      const taken = bytes.subarray(0, bytes.length > 100 ? undefined : 3);
      written += decoder.decode(taken, { stream: true });
      return taken.length;
    };
    const made: Backlog = new Backlog(write, (lines) => made.write(`${lines} dropped\n`));
    return made;
  };

  test("continues when a disk that was full for long has space again", () => {
    const log = backlog();
    failure = "ENOSPC";
    const half = `${"é".repeat(LOG_BACKLOG_BYTES_MAX / 4)}\n`;
    for (const text of ["🍎 first\n", half, half, "short, but after a gap\n"]) log.write(text);
    failure = undefined;
    log.write("later\n");
    expect(written.replace(half, "half\n")).toBe("🍎 first\nhalf\n2 dropped\nlater\n");
  });

  test("counts only the bytes that it still holds", () => {
    const log = backlog();
    log.write(`${"x".repeat(LOG_BACKLOG_BYTES_MAX)}\n`);
    written = "";
    failure = "EAGAIN";
    for (const text of ["one\n", "two\n"]) log.write(text);
    failure = undefined;
    log.write("three\n");
    expect(written).toBe("one\ntwo\nthree\n");
  });

  test("is written when the process exits, also if the reader is not ready at once", () => {
    const before = process.listeners("exit");
    let attempts = 0;
    written = "";
    const write: Write = (bytes) => {
      // One attempt for the line itself, and one at the exit.
      if (++attempts <= 2) return 0;
      written += Buffer.from(bytes).toString();
      return bytes.length;
    };
    new Backlog(write, () => {}).write("last words\n");
    for (const listener of process.listeners("exit")) if (!before.includes(listener)) listener(0);
    expect(written).toBe("last words\n");
    expect(process.listeners("exit")).toEqual(before);
  });
});
