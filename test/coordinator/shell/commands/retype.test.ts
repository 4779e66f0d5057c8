// What `retype` prints and parses. test/cluster/retype.test.ts converts real collections.
import { expect, test } from "vitest";
import { FakeCluster } from "../fake-cluster.ts";
import { runLines, runWords } from "../run-shell.ts";

const DAMAGED = { base64: btoa(`\u0001list ["${"a".repeat(9_000)}"]`) };

test("the keys of --list can be pasted back into the shell", async () => {
  const keys = ["it's \\ \n", "text\\u001b", 'a "b"\t', "--list", "-h", "$'\\u0041'", "all"];
  const cluster = new FakeCluster();
  for (const key of keys) cluster.values.set(key, DAMAGED);
  cluster.valueBytesMax = 20_000;
  const { output } = await runWords(["retype", "--list"], { cluster });
  const words = [...output.matchAll(/KiB +(.*)/g)].map(([, word]) => word);
  const converted = await runLines([`retype --json ${words.join(" ")}`], { cluster });
  expect(JSON.parse(converted.output).keys).toEqual(keys.map((key) => ({ key, result: "converted" })));
});

test.each([[[]], [["a"]]])("--prefix without --list names the command to type %j", async (keys) => {
  expect(await runWords(["retype", ...keys, "--prefix", "jobs:"])).toMatchObject({
    status: 2,
    errors: "Error: --prefix only works with --list; try: retype --list --prefix jobs:\n",
  });
});
