import { expect, test } from "vitest";
import { COMMANDS } from "../../../coordinator/shell/commands/catalogue.ts";
import { argumentHint, complete } from "../../../coordinator/shell/complete.ts";

const KEYS = ["user:7:cart", "user:7:name", "user:12:name", "usual", "us ed", "--us"];
const KNOWN: Readonly<Record<string, readonly string[]>> = { node: ["A", "B", "node-3"], operation: ["7"], key: KEYS };

test.each([
  ["sta", ["stats ", "status "]],
  ["GE", ["get "]],
  ["del apple us", ["user:", "usual "]],
  ["get apple ", ["one ", "quorum ", "all "]],
  ["put apple 1 q", ["quorum "]],
  ["put --if-version 3.1 apple 1 q", ["quorum "]],
  ["removenode ", ["A ", "B ", "node-3 "]],
  ["status n", ["node-3 "]],
  ["addnode ", []],
  ["cancel ", ["7 "]],
  ["help met", ["metrics "]],
  ["plan ", ["addnode ", "removenode ", "setreplica "]],
  ["plan removenode n", ["node-3 "]],
  ["removenode A --f", ["--force "]],
  ["nonsense ", []],
  ["get us", ["user:", "usual "]], // the keys that share the part before a colon are one candidate
  ["get user:", ["user:12:name ", "user:7:"]],
])("Tab after %j offers %j", async (line, expected) => {
  expect((await complete(line, COMMANDS, async (kind) => KNOWN[kind] ?? []))[0]).toEqual(expected);
});

test.each([
  ["put", "<key> <value> [one|quorum|all] [options]"],
  ["put apple ", "<value> [one|quorum|all] [options]"],
  ["removenode A", "[--force]"],
  ["removenode A --force", ""],
  ["put apple 5 --", "--ttl <time> --file <path> --if-absent --if-version <version> --base64"],
  ["put apple 5 --i", "--if-absent --if-version <version>"],
  ["plan setreplica ", "<N>"],
  ["nonsense ", ""],
])("after %j, the shell shows %j", (line, expected) => {
  expect(argumentHint(line, COMMANDS)).toBe(expected);
});
