// Keys, values, names of files and answers can have characters that move the cursor of a terminal,
// change its title, or turn the writing direction.
import { expect, test } from "vitest";
import { FakeCluster } from "./fake-cluster.ts";
import { runWords } from "./run-shell.ts";

/**
 * Clears a terminal in the old way and the short one, and writes from right to left in three ways.
 */
const HOSTILE = "a\u001b[2J\u009b2J\u202eb\u200fc\u061cd";

const COMMANDS = [
  ["put", HOSTILE, HOSTILE],
  ["put", HOSTILE, "1", "--ttl", HOSTILE],
  ["put", "k", "v", `--${HOSTILE}`],
  ["put", "k", "--file", HOSTILE],
  ["get", HOSTILE],
  ["get", `${HOSTILE} absent`],
  ["get", HOSTILE, HOSTILE],
  ["del", `${HOSTILE} absent`],
  ["del", "--prefix", HOSTILE],
  ["del", "--prefix", `${HOSTILE} absent`],
  ["incr", HOSTILE],
  ["incr", "n", HOSTILE],
  ["append", HOSTILE, HOSTILE],
  ["expire", HOSTILE, "30s"],
  ["ttl", HOSTILE],
  ["scan", "--values"],
  ["scan", HOSTILE],
  ["where", HOSTILE],
  ["switch", HOSTILE],
  ["addnode", HOSTILE, "5001"],
  ["addnode", "B", HOSTILE],
  ["removenode", HOSTILE],
  ["setreplica", HOSTILE],
  ["export", `missing/${HOSTILE}`],
  ["import", HOSTILE],
  ["help", HOSTILE],
  ["logs", HOSTILE],
  [HOSTILE],
] as const;

test.for(["text", "--json"])("no command prints such characters as they are: %s", async (form) => {
  const cluster = new FakeCluster();
  cluster.values.set(HOSTILE, HOSTILE);
  for (const words of COMMANDS) {
    const { output, errors } = await runWords([...words, ...(form === "--json" ? [form] : [])], { cluster });
    expect(output + errors, words.join(" ")).not.toMatch(/[^\P{Cc}\n]|\p{Bidi_Control}/u);
    if (form === "--json") for (const line of output.trim().split("\n")) JSON.parse(line);
  }
});
