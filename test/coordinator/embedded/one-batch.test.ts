// A small commit of `open` is one batch of the real log (T15). failures.slow.test.ts cuts the power
// at random moments.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { compact } from "../../../coordinator/cli/data-directories.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { JOURNAL_PREFIX } from "../../../shared/model/journal.ts";
import { SimulatedFiles } from "../../support/engine/files.ts";
import { LONG } from "../../support/long.ts";
import { soon } from "../../support/polling.ts";
import { SEED } from "../../support/seed.ts";
import { batchesIn, data, opened, openedOnSimulated, textOf, useDataDirectories } from "./folders.ts";

useDataDirectories();

const keysOf = (name: string): string[] => [1, 2, 3, 4].map((number) => `<${name} ${number}>`);

function commit(kv: KvClient, name: string, valueBytes = 500) {
  return keysOf(name)
    .reduce((all, key) => all.put(key, "x".repeat(valueBytes)), kv.atomic())
    .commit();
}

async function keysLeft(kv: KvClient, name: string): Promise<number> {
  return (await Promise.all(keysOf(name).map((key) => kv.get(key)))).filter(Boolean).length;
}

function batchesWith(text: string) {
  const node = path.join(data, "up", "A");
  const logs = fs
    .readdirSync(node)
    .filter((name) => name.startsWith("log-"))
    .map((name) => path.join(node, name));
  return logs.flatMap((log) => batchesIn(log, fs.readFileSync(log))).filter(({ bytes }) => bytes.includes(text));
}

test("only a large commit has journals", async () => {
  const kv = await opened();
  await commit(kv, "alone");
  await Promise.all([commit(kv, "contended"), commit(kv, "contended"), kv.stream("chat").add("hello")]);
  expect(["<alone", "<contended", JOURNAL_PREFIX].map((text) => batchesWith(text).length)).toEqual([1, 2, 0]);
  await commit(kv, "large", 20_000);
  expect(batchesWith(JOURNAL_PREFIX).length).toBeGreaterThan(0);
});

test("a power cut that tears its batch leaves all keys of a commit, or none", async () => {
  let files = new SimulatedFiles(SEED);
  let kv = await openedOnSimulated(files);
  for (let life = 0; life < (LONG ? 6 : 2); life++) {
    await commit(kv, `confirmed ${life}`);
    files.before = (operation, name) => {
      if (operation === "write" && name.includes("log-")) files = files.cut();
      return undefined;
    };
    await expect(commit(kv, `torn ${life}`)).rejects.toThrow("the power was cut");
    await kv.close();
    kv = await openedOnSimulated(files);
    expect([await keysLeft(kv, `confirmed ${life}`), (await keysLeft(kv, `torn ${life}`)) % 4]).toEqual([4, 0]);
  }
});

test("a salvage drops all keys of a commit that is damaged in one, and names them", async () => {
  const names = ["before", "damaged", "after"];
  const kv = await opened();
  for (const name of names) await commit(kv, name);
  await kv.close();
  const { name: log } = batchesWith("<damaged")[0]!;
  const bytes = fs.readFileSync(log);
  bytes[bytes.indexOf("<damaged 3>") + 200]! ^= 1;
  fs.writeFileSync(log, bytes);
  for await (const { salvage } of compact(data, true, () => {})) expect(salvage?.log?.keys).toEqual(keysOf("damaged"));
  const salvaged = await opened();
  expect(await Promise.all(names.map((name) => keysLeft(salvaged, name)))).toEqual([4, 0, 4]);
});

test("a commit waits while the log has no space, and a full disk then takes only deletes", async () => {
  const files = new SimulatedFiles(1);
  const kv = await openedOnSimulated(files);
  await kv.put("first", "1");
  let refusals = 0;
  files.before = (operation, name) => {
    if (operation !== "write" || !name.includes("log-")) return undefined;
    refusals++;
    return Object.assign(new Error("full"), { code: "ENOSPC" });
  };
  const waiting = commit(kv, "waiting");
  await soon(() => expect(refusals).toBeGreaterThan(1));
  expect(await textOf(kv, "first")).toBe("1");
  files.free = 100 * 1024 * 1024;
  files.before = undefined;
  await waiting;
  expect(await keysLeft(kv, "waiting")).toBe(4);

  await soon(() => expect(kv.put("probe", "1")).rejects.toMatchObject({ code: "DISK_FULL" }));
  await expect(kv.atomic().delete("first").put("second", "1").commit()).rejects.toMatchObject({
    code: "DISK_FULL",
    outcome: "failed",
  });
  await soon(() =>
    keysOf("waiting")
      .reduce((all, key) => all.delete(key), kv.atomic())
      .commit(),
  );
  expect([await textOf(kv, "first"), await keysLeft(kv, "waiting")]).toEqual(["1", 0]);
});
