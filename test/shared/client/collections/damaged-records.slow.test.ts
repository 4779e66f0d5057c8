// What the calls of a collection say about a record that the disk has damaged, and its delete.
import fs from "node:fs";
import path from "node:path";
import { expect, test, vi } from "vitest";
import { openDiskEngine } from "../../../../storage-node/engine/disk-engine.ts";
import { folder, opened, useDataDirectories } from "../../../coordinator/embedded/folders.ts";
import { toArray } from "../../../support/to-array.ts";
import { declared, fill, idsOf, prepared, UNIQUE } from "./users.ts";

useDataDirectories();

const RANK = ["rank", { rank: 3 }] as const;

/** Flips a bit wherever the table has the text. */
async function damage(store: string, text: string): Promise<void> {
  const directory = path.join(store, "up", "A");
  const engine = await openDiskEngine({ directory, events: { durable: () => {}, failed: () => {} } });
  await engine.checkpoint();
  await engine.close();
  const file = path.join(directory, "table", "data.mdb");
  const bytes = fs.readFileSync(file);
  for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text)) bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);
  fs.writeFileSync(file, bytes);
}

test("each call names the damaged record and the commands, and delete removes it, also with tx", async () => {
  vi.spyOn(process, "emitWarning").mockReturnValue();
  const store = path.join(folder, "store");
  const first = await opened(store);
  const written = await prepared(UNIQUE, first.prefix("app:"));
  const record = { id: "a b", email: "ann", city: "Rotterdam" };
  await Promise.all([written.insert(record), written.tenant("acme").insert(record), fill(written, "z")]);
  await first.close();
  await damage(store, "Rotterdam");

  await using root = await opened(store);
  const kv = root.prefix("app:");
  const users = declared(UNIQUE, kv);
  const acme = users.tenant("acme");
  const calls = [
    () => acme.get("a b"),
    () => acme.getMany(["a b"]),
    () => acme.find("email", { email: "ann" }),
    () => acme.list(...RANK),
    () => toArray(acme.iterate(...RANK)),
    () => toArray(acme.all()),
    () => acme.count(),
    () => acme.put(record),
    () => acme.insert(record),
    () => acme.insert({ email: "ann" }),
    () => acme.insertMany([record]),
    () => acme.upsert("email", { email: "ann" }, { insert: record, update: {} }),
    () => kv.transaction((tx) => acme.update("a b", {}, { tx })),
  ];
  const message = expect.stringContaining(
    'the record "a b" of "users" is damaged on disk. Restore it with ' +
      "`holdfast restore <backup folder> --at now --if-absent --prefix app:users:acme:record:a%20b`, or remove it with " +
      "`holdfast records users delete 'a b' --prefix app: --tenant acme`. Then run " +
      "`holdfast records users repair --prefix app: --tenant acme`",
  );
  for (const call of calls) await expect(call(), String(call)).rejects.toMatchObject({ code: "DAMAGED", message });
  await expect(users.rewrite()).rejects.toThrow("holdfast records users delete");

  await expect(declared({ unique: { city: ["city"] } }, kv).delete("a b")).rejects.toMatchObject({ code: "NOT_READY" });
  expect(await users.delete("a b")).toEqual({ found: true });
  await kv.transaction((tx) => Promise.all([acme.delete("a b", { tx }), acme.insert(record, { tx })]));
  expect([idsOf(await users.list(...RANK)), idsOf(await acme.list(...RANK))]).toEqual([["z"], ["a b"]]);
  expect(await users.repair()).toMatchObject([{ kind: "stray" }, { kind: "stray" }]);
  expect([await users.check(), await users.count(...RANK)]).toEqual([[], 1]);
});
