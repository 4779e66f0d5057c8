// Options that several commands have.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { parseInvocation } from "../../../coordinator/cli/flags.ts";

// The checkout may have a local cluster of its own.
beforeEach(() => {
  const [before, folder] = [process.cwd(), fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-flags-"))];
  process.chdir(folder);
  vi.stubEnv("HOLDFAST_CONNECT", "");
  return () => {
    vi.unstubAllEnvs();
    process.chdir(before);
    fs.rmSync(folder, { recursive: true, force: true });
  };
});

test.each([
  ["scan orders:ann~ --from 2026-12 --reverse --to 2027"],
  ["scan verbs~ --to follow"],
  ["count orders:ann~ --from 2026-05 --to 2026-06"],
  ["count orders:ann~ --to 2027"],
  ["SCAN --to scan -- --verbs~"],
])("--to is a text in %s", (line) => {
  const words = line.split(" ");
  expect(parseInvocation(["--cluster-file", "follow", ...words])).toMatchObject({
    words,
    flags: { clusterFile: "follow", to: undefined },
  });
});

test.each([
  ["follow --to 7402", "follow"],
  ["--to=7402 follow", "follow"],
  ["--cluster-file scan switchover --to 7402", "switchover"],
  ["status --to 7402", "status"],
])("--to is an address in %s", (line, command) => {
  expect(parseInvocation(line.split(" "))).toMatchObject({ words: [command], flags: { to: ["127.0.0.1:7402"] } });
});

test.each([
  ["del apple --port 7402", ["127.0.0.1:7402"], []],
  ["--host db1 del apple", ["db1:7401"], []],
  ["del apple --host 0.0.0.0", undefined, ["host"]],
  ["del apple --host 0.0.0.0 --port 7402", ["127.0.0.1:7402"], ["host"]],
  ["shell --host ::1 --port 7402", ["[::1]:7402"], []],
  ["follow backups --join db1:5001 --join db2:5001", ["db1:5001", "db2:5001"], []],
  ["redis --port 6380 --join db1:5001", ["db1:5001"], []],
  ["redis --port 6380 --no-http", undefined, []],
  ["del apple --port 7402 --connect 7403", ["127.0.0.1:7403"], ["port"]],
  ["del apple --port 7402 --cluster-file cluster.json", undefined, ["port"]],
  ["serve --port 7402 --redis --nodes 3", undefined, ["nodes", "redis"]],
  ["down --insecure --json --with-parent", undefined, []],
  ["scan verbs~ --to follow", undefined, []],
  ["status --to 7402", undefined, ["to"]],
])("%s connects to %j, and does not use %j", (line, connect, unused) => {
  const found = parseInvocation(line.split(" "));
  const warnings = unused.map((name) => `--${name} is not an option of this command`);
  expect([found.flags.connect, found.warnings]).toEqual([connect, warnings]);
});

describe.each([
  ["the cluster at db2:7402 (HOLDFAST_CONNECT)", false],
  ["the cluster in data/up/cluster.json", true],
])("with %s", (configured, hasFile) => {
  beforeEach(() => {
    vi.stubEnv("HOLDFAST_CONNECT", "db2:7402");
    fs.mkdirSync("data/up", { recursive: true });
    if (hasFile) fs.writeFileSync("data/up/cluster.json", "{}");
  });

  test.each(["put apple 1", "shell", "follow backups", "switchover --to 7403"])(
    "%s ignores a bare --host, and names both clusters",
    (line) => {
      const { flags, warnings } = parseInvocation([...line.split(" "), "--host", "db1"]);
      expect(flags.connect).toBeUndefined();
      expect(warnings).toEqual([
        `--host db1 is ignored in favor of ${configured}; to override that, use --connect db1:7401`,
      ]);
    },
  );

  test.each([
    ["put apple 1 --host db1 --port 7401", ["db1:7401"]],
    ["put apple 1 --host db1:7404", ["db1:7404"]],
    ["put apple 1 --port 7403", ["127.0.0.1:7403"]],
    ["put apple 1 --join db1:5001", ["db1:5001"]],
    ["redis --host 127.0.0.2", undefined],
  ])("%s connects to %j without a warning", (line, connect) => {
    const { flags, warnings } = parseInvocation(line.split(" "));
    expect([flags.connect, warnings]).toEqual([connect, []]);
  });
});

test.each(["import backup.ndjson", "restore backups --at now"])(
  "%s --to does not write to the default cluster",
  (line) => {
    onTestFinished(() => void vi.restoreAllMocks());
    const printed = vi.spyOn(process.stderr, "write").mockReturnValue(true);
    vi.spyOn(process, "exit").mockImplementation((status) => {
      throw new Error(`status ${status}`);
    });
    expect(() => parseInvocation([...line.split(" "), "--to", "7402"])).toThrow("status 2");
    expect(printed.mock.calls.join()).toContain("does not take --to; to name a cluster, use --connect");
  },
);
