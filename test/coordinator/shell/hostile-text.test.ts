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
  ["app", "add", HOSTILE],
  ["app", HOSTILE],
  ["token", "revoke", "shop", HOSTILE],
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

test.for(["status", "clients", "slowlog", "apps"])("%s escapes the names that clients have chosen", async (command) => {
  const cluster = new FakeCluster();
  cluster.addNode("A", "127.0.0.1:5001");
  const caller = { app: "shop", token: "1", name: HOSTILE };
  const traffic = { address: "127.0.0.1:50001", requests: 1, receivedBytes: 1, sentBytes: 1, unreadBytes: 0 };
  const answers: Readonly<Record<string, object>> = {
    status: { ...cluster.status(), followers: [{ name: HOSTILE, behindMs: 0 }] },
    clients: { clients: [{ ...traffic, ...caller }] },
    slowlog: { operations: [{ op: "get", key: "k", result: "ok", agoMs: 1, totalMs: 100, ...caller }] },
    apps: { apps: [{ app: "shop", prefix: HOSTILE, hidden: false, clients: 0, tokens: [] }] },
  };
  cluster.override = ({ op }) => Promise.resolve(answers[op] ?? { apps: [] });
  const { output } = await runWords([command], { cluster });
  expect(output).toContain(String.raw`"a\u001b`);
  expect(output).not.toMatch(/[^\P{Cc}\n]|\p{Bidi_Control}/u);
});
