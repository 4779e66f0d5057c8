// Follows the import of records in import-export.md with a real SQLite database, in a time zone that is not UTC.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { HAS_PACKAGES, PACKAGES } from "../clients/packages.ts";
import { examplesOf, ROOT, Terminal } from "./terminal.ts";

const PAGE = "docs/import-export.md";
const EXAMPLES = examplesOf(`${PAGE}#import-records`);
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

const [SCHEMAS = "", START = "", SCRIPT = ""] = EXAMPLES.filter(({ language }) => language === "ts").map(({ text }) =>
  text.replace("./schemas.ts", "./schemas.mjs"),
); // Node.js 20 runs no TypeScript

/** Writes the page's files, and runs the application's start with these lines. */
function runApplication(terminal: Terminal, lines: string): Promise<string> {
  const files = { "schemas.ts": SCHEMAS, "schemas.mjs": SCHEMAS, "app.mjs": START + lines };
  for (const [name, text] of Object.entries(files)) fs.writeFileSync(path.join(terminal.folder, name), text);
  return terminal.run(process.execPath, ["app.mjs"]);
}

async function openProject(): Promise<Terminal> {
  const terminal = await Terminal.open();
  for (const folder of [path.join(PACKAGES, "zod"), path.join(ROOT, "node_modules/csv-parse")])
    fs.symlinkSync(folder, path.join(terminal.folder, "node_modules", path.basename(folder)));
  return terminal;
}

test.skipIf(!HAS_PACKAGES || !HAS_SQLITE).for(["csv", "json"])("SQLite moves as %s", async (format) => {
  await using terminal = await openProject();
  await runApplication(terminal, "await kv.close();");
  await terminal.run("sqlite3", ["app.db", TABLE]);
  const asCsv = EXAMPLES.find(({ language }) => language === "sh")?.text ?? "";
  const [dump = ""] = /sqlite3 -json[^`]+/.exec(fs.readFileSync(path.join(ROOT, PAGE), "utf8")) ?? [];
  const script = format === "csv" ? asCsv : asCsv.replace(/^[^>]+/, dump).replaceAll(".csv", ".json");
  expect(await terminal.shell(`export TZ=America/Denver\n${script}`)).toBe(
    `Imported 3 records from users.${format}.\nChecked 3 records, and found 0 problems.\n`,
  );
  expect(JSON.parse(await runApplication(terminal, APPLICATION))).toEqual([RECORDS, []]);
});

test.skipIf(!HAS_PACKAGES)("the script loads any other file", async () => {
  await using terminal = await openProject();
  fs.writeFileSync(
    path.join(terminal.folder, "membres.txt"),
    "numero|courriel|actif\né|Ann@example.org|OUI\n",
    "latin1",
  );
  const [found] = JSON.parse(await runApplication(terminal, SCRIPT + APPLICATION)) as unknown[][];
  expect(found?.[0]).toMatchObject({ id: "é", email: "ann@example.org", active: true });
});
