// A store has one copy. If its files are damaged, it opens with all keys or not at all.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { checkOnlyCopy } from "../../../coordinator/cli/up/embedded-store.ts";
import type { KvError } from "../../../shared/client/client.ts";
import { openDiskEngine } from "../../../storage-node/engine/disk-engine.ts";
import { LONG } from "../../support/long.ts";
import { data, folder, listing, opened, textOf, useDataDirectories } from "./folders.ts";

useDataDirectories();

const VALUE = "v".repeat(5_000);
const LOST = /has lost records: its end is missing .*position\. To keep what is intact/;
const events = { durable: (): void => {}, failed: (): void => {} };

const inStore = (name: string, directory = data): string => path.join(directory, "up", name);
const logsOf = (directory: string): string[] =>
  fs
    .readdirSync(inStore("A", directory))
    .filter((name) => name.startsWith("log-"))
    .map((name) => inStore(`A/${name}`, directory));

async function putAndClose(key: string): Promise<void> {
  await using kv = await opened();
  await kv.put(key, VALUE);
}

/** Records no position. */
async function checkpoint(): Promise<void> {
  const engine = await openDiskEngine({ directory: inStore("A"), events });
  await engine.checkpoint();
  await engine.close();
}

function copyOf(directory: string): string {
  const copy = fs.mkdtempSync(path.join(folder, "copy-"));
  fs.cpSync(directory, copy, { recursive: true, filter: (file) => !file.endsWith(".sock") });
  return copy;
}

test("with any one file removed or emptied, it has all keys or advises salvage", async () => {
  await putAndClose("table");
  await checkpoint();
  const logged = LONG ? ["first", "second", "last"] : ["last"];
  for (const key of logged) await putAndClose(key);
  const names = fs.readdirSync(inStore(""), { recursive: true, encoding: "utf8" });
  const refused = new Set<string>();
  for (const name of names.filter((one) => fs.statSync(inStore(one)).isFile())) {
    for (const bytes of [undefined, 0, ...(LONG && !name.endsWith(".mdb") ? [10, VALUE.length] : [])]) {
      if (bytes && bytes >= fs.statSync(inStore(name)).size) continue;
      const copy = copyOf(data);
      if (bytes === undefined) fs.rmSync(inStore(name, copy));
      else fs.truncateSync(inStore(name, copy), bytes);
      const result = await opened(copy).catch((error: KvError) => error);
      if (result instanceof Error) {
        refused.add(name.replace(/\d+$/, ""));
        expect(result.code, result.message).toBe("STORE_FAILED");
        expect(result.message).toMatch(/\. To keep what is intact: npx holdfast compact \S+ --salvage$/);
        expect(result.message).not.toMatch(/replica|node |--join|backup.*backup/);
        expect(result.message).toMatch(/format\.json|table|log/.exec(name)?.[0] ?? name);
      } else {
        for (const key of ["table", ...logged]) expect(await textOf(result, key), name).toBe(VALUE);
        await result.close();
      }
      fs.rmSync(copy, { recursive: true });
    }
  }
  expect([...refused].sort()).toEqual(["A/format.json", "A/log-", "A/table/data.mdb"]);
});

test("open and up refuse a log without its end, and leave it, until the user accepts the loss", async () => {
  for (const key of ["kept", "lost"]) await putAndClose(key);
  await checkOnlyCopy(inStore(""));
  fs.truncateSync(logsOf(data).findLast((file) => fs.readFileSync(file).includes(VALUE)) ?? "", VALUE.length);
  const logs = (): string[] => listing(inStore("")).filter((line) => /log-|position/.test(line));
  const before = logs();
  const refusal = { code: "STORE_FAILED", message: expect.stringMatching(LOST) };
  await expect(opened()).rejects.toMatchObject(refusal);
  await expect(checkOnlyCopy(inStore(""))).rejects.toMatchObject(refusal);
  expect(logs()).toEqual(before);
  fs.rmSync(inStore("position"));
  const kv = await opened();
  expect([await textOf(kv, "kept"), await textOf(kv, "lost")]).toEqual([VALUE, undefined]);
});

test("a store that was not closed opens, but not without its log, even after a checkpoint", async () => {
  const kv = await opened();
  const atOpening = fs.readFileSync(inStore("position"));
  await kv.put("a", VALUE);
  await kv.close();
  fs.writeFileSync(inStore("position"), atOpening);
  for (const change of [async () => {}, checkpoint]) {
    await change();
    const [whole, damaged] = [copyOf(data), copyOf(data)];
    expect(await textOf(await opened(whole), "a")).toBe(VALUE);
    for (const file of logsOf(damaged)) fs.rmSync(file);
    await expect(opened(damaged)).rejects.toThrow(LOST);
  }
});

test("a missing node is refused, and one that was rebuilt may have a shorter log", async () => {
  await putAndClose("a");
  fs.rmSync(inStore("A"), { recursive: true });
  const missing = { code: "STORE_FAILED", message: expect.stringContaining("its data is missing") };
  await expect(opened()).rejects.toMatchObject(missing);
  await (await openDiskEngine({ directory: inStore("A"), events })).close();
  await putAndClose("b");
});

test("stores whose equal files a deduplicator has linked stay apart", async () => {
  const stores = ["ann", "bob"].map((name) => path.join(folder, name));
  for (const store of stores) {
    await using kv = await opened(store);
    await kv.put("owner", store);
  }
  const [first = "", second = ""] = stores.map((store) => inStore("A/table/lock.mdb", store));
  fs.rmSync(second);
  fs.linkSync(first, second);
  const clients = await Promise.all(stores.map((store) => opened(store)));
  expect(fs.statSync(first).ino).not.toBe(fs.statSync(second).ino);
  expect(await Promise.all(clients.map((kv) => textOf(kv, "owner")))).toEqual(stores);
});
