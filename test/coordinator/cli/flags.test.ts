// Options that several commands have.
import { expect, test } from "vitest";
import { parseInvocation } from "../../../coordinator/cli/flags.ts";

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
