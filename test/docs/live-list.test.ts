// The recipe for a live list, as plain JavaScript: a compiler would hide syntax that Node.js lacks.
import fs from "node:fs";
import { Readable } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { compileFunction } from "node:vm";
import { expect, test } from "vitest";
import { open } from "../../coordinator/embedded/embedded.ts";
import { key } from "../../shared/client/client.ts";
import { PATIENT } from "../support/patient.ts";

type Recipe = (tenant: string, signal: AbortSignal) => AsyncGenerator<{ readonly items: unknown[] }, undefined>;

function recipeWith(scope: object): Recipe {
  const page = fs.readFileSync(new URL("../../docs/recipes.md", import.meta.url), "utf8");
  const [source = ""] = /^async function\* latestNotes[^]*?^\}/m.exec(page) ?? [];
  const untyped = source.replace(/\(.*\)/, "(tenant, signal)");
  return compileFunction(`return ${untyped}`, Object.keys(scope))(...Object.values(scope)) as Recipe;
}

test("the live list has one page for each burst of changes, and ends with its signal", async () => {
  await using kv = await open(":memory:", PATIENT);
  const validate = (value: unknown): { value: { id: string } } => ({ value: value as { id: string } });
  const schema = { "~standard": { version: 1, vendor: "test", validate } } as const;
  const notes = kv.collection("notes", { schema, indexes: { byId: {} } });
  await notes.prepare();
  const stopping = new AbortController();
  const pages = recipeWith({ kv, notes, key, Readable, sleep: nextTurn })("acme", stopping.signal);
  expect((await pages.next()).value?.items).toEqual([]);

  using copy = await kv.live({ prefix: "notes:acme:" });
  for (const total of [10, 20]) {
    for (let count = 0; count < 10; count++) await notes.tenant("acme").insert({});
    await copy.waitFor(await kv.put("marker", "")); // so the client has received the burst
    expect((await pages.next()).value?.items).toHaveLength(total);
  }
  const last = pages.next();
  await nextTurn();
  stopping.abort();
  expect((await last).done).toBe(true);
});
