// Keeps the command table, the list of unsupported commands and docs/redis.md in step.
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { missingCommand, UNSUPPORTED } from "../../../coordinator/redis/commands/unsupported.ts";
import { createContext } from "../../../coordinator/redis/context.ts";
import { memoryStore } from "./memory-store.ts";
import { HAS_REDIS, startRedis } from "./servers.ts";
import { ask } from "./talk.ts";

const DOCS = readFileSync(new URL("../../../docs/redis.md", import.meta.url), "utf8");
const supported = [...createContext({ kv: memoryStore() }).commands.keys()];
const unsupported = [...UNSUPPORTED.keys()];

/** The names in capitals in the table under a heading. */
function documented(heading: string): string[] {
  const section = DOCS.split(/^#+ /m).find((text) => text.startsWith(`${heading}\n`)) ?? "";
  const cells = section.split("\n").flatMap((line) => (line.startsWith("|") ? (line.split("|")[2] ?? "") : []));
  return cells.flatMap((cell) => cell.match(/\b[A-Z_-]+\b/g) ?? []).map((name) => name.toLowerCase());
}

test("the docs list the supported commands", () => {
  expect(documented("Commands").toSorted()).toEqual(supported.toSorted());
});

test("the docs list the unsupported commands, and each is refused with advice", () => {
  expect(documented("Unsupported commands").toSorted()).toEqual(unsupported.toSorted());
  expect(unsupported.filter((name) => supported.includes(name))).toEqual([]);
  for (const name of unsupported) expect(missingCommand([name])).toMatch(/this server has no .*\. Instead, /);
});

test.skipIf(!HAS_REDIS)("each command of redis-server is in one of the two lists (needs redis-server)", async () => {
  using redis = await startRedis();
  const [list] = await ask(redis.port, "COMMAND LIST");
  const names = (list as string[]).filter((name) => !name.includes("|"));
  expect(names.length).toBeGreaterThan(200);
  expect(names.filter((name) => !supported.includes(name) && !unsupported.includes(name))).toEqual([]);
});
