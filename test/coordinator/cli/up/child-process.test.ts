// How `up` and `demo` learn whether a process that they have started is ready.
import { spawn } from "node:child_process";
import { expect, test } from "vitest";
import { readyOrProblem } from "../../../../coordinator/cli/up/child-process.ts";

const started = (script: string): ReturnType<typeof readyOrProblem> =>
  readyOrProblem(spawn(process.execPath, ["-e", script], { stdio: ["ignore", "pipe", "pipe"] }));

test("a process is ready when it says that it listens, and not when it prints something else", async () => {
  const line = "runtime listening on 127.0.0.1:7401 http=off role=leader";
  expect(await started(`console.log("hello"); console.log("${line}")`)).toEqual({ line, warnings: "" });
});

test("if a process ends before that, its last words on standard error are the reason", async () => {
  const script = `console.log("Still running: B"); console.error("a warning\\nruntime: the disk is full"); process.exitCode = 1`;
  expect(await started(script)).toEqual({ problem: "the disk is full" });
});
