// Follows import-records.md with a real SQLite database, in a time zone that is not UTC.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { HAS_PACKAGES, PACKAGES } from "../clients/packages.ts";
import { examplesOf, programOf, ROOT, Terminal } from "./terminal.ts";

const PAGE = "docs/import-records.md";
const HAS_SQLITE = spawnSync("sqlite3", ["--version"]).error === undefined;

const TABLE = `
create table users (id integer primary key, email text, active boolean, bio text, created_at datetime, seen_at integer);
insert into users values
  (1, 'Ann@Example.org', true, 'Zoé, "Z"' || char(10) || '語', datetime('2030-01-02T03:04:05'), unixepoch('2030-12-31')),
  (2, 'bob@example.org', false, null, date('2030-02-01'), null),
  (3, 'cy@example.org', false, '', date('2030-02-01'), null);`;
const REST = { active: false, createdAt: "2030-02-01T00:00:00.000Z", seenAt: null };
const RECORDS = [
  {
    id: "1",
    email: "ann@example.org",
    active: true,
    bio: 'Zoé, "Z"\n語',
    createdAt: "2030-01-02T03:04:05.000Z",
    seenAt: "2030-12-31T00:00:00.000Z",
  },
  { id: "2", email: "bob@example.org", ...REST },
  { id: "3", email: "cy@example.org", bio: "", ...REST },
];
const APPLICATION = `
const found = ["ann", "bob", "cy"].map((name) => users.find("email", { email: name + "@example.org" }));
console.log(JSON.stringify([await Promise.all(found), await users.check()]));
await kv.close();`;

test.skipIf(!HAS_PACKAGES || !HAS_SQLITE).for(["csv", "json"])("SQLite moves as %s", async (format) => {
  await using terminal = await Terminal.open();
  const inFolder = (name: string): string => path.join(terminal.folder, name);
  fs.symlinkSync(path.join(PACKAGES, "zod"), inFolder("node_modules/zod"));
  fs.writeFileSync(inFolder("collections.ts"), programOf(PAGE).text);
  fs.writeFileSync(inFolder("app.mjs"), programOf(PAGE).text + APPLICATION);
  await terminal.run("sqlite3", ["app.db", TABLE]);
  const asCsv = examplesOf(PAGE).find(({ language }) => language === "sh")?.text ?? "";
  const [dump = ""] = /sqlite3 -json[^`]+/.exec(fs.readFileSync(path.join(ROOT, PAGE), "utf8")) ?? [];
  const script = format === "csv" ? asCsv : asCsv.replace(/^[^>]+/, dump).replaceAll(".csv", ".json");
  expect(await terminal.shell(`export TZ=America/Denver\n${script}`)).toBe(
    `Imported 3 records from users.${format}.\nChecked 3 records, and found 0 problems.\n`,
  );
  expect(JSON.parse(await terminal.run(process.execPath, ["app.mjs"]))).toEqual([RECORDS, []]);
});
