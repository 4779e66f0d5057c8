// The commands of the shell, all in one process. runtime.ts has those that need their own.
import { readFileSync, writeFileSync } from "node:fs";
import { ask, eventually, namesOf, NON_ASCII, shapeOf } from "../answers.ts";
import type { Cluster } from "./cluster.ts";
import { askRun, linesOf, run, start, useShellCommand } from "./processes.ts";

/** An unknown command. Its error marks the end of the output before it. */
const END = "end-of-output";

const DATA = `
put apple 123 | put "${NON_ASCII}" "${NON_ASCII}" all | put empty "" | put "" 1 | put apple | put apple 1 never
put ttl 1 --ttl 10d | put a 1 --ttl 0 | put a 1 --ttl soon | put a 1 --unknown | put apple 1 --if-absent
put apple 1 --if-version 1.99999 | put apple 1 --if-version x | put bytes AP+A --base64 | put a ! --base64
put file --file value.txt | put file --file missing.txt | PUT upper 1 | put "unclosed
get apple | get apple all | get "${NON_ASCII}" | get bytes | get file | get empty | get ttl | get missing | get
incr n | increment n 5 | incr n -2 | incr n 1.5 | incr n NaN | incr n 9 --max 5 | incr m --min 0 --ttl 10d | incr empty
decr n | decrement n 2 | decr n 9 --min 0 | append apple 4 | append new ""
ttl ttl | ttl apple | ttl missing | expire apple 10d | expire missing 10d | expire apple -1 | persist apple | persist missing
put p~a 1 | put p~b 2 | put p~c 3 | scan p~ | scan p~ --values --limit 2 --reverse | scan p~ --from b --to c
scan p~ --limit 0 | scan nothing | count p~ | count p~ --from b --to c | count apple
stream add chat hello --ttl 10d | stream add chat 42 --text | stream add chat '{"a": 1}' | stream add a~b 1 | stream
stream read chat --after 1 --no-wait | stream read chat --last 1 --no-wait | stream read chat --after x --no-wait
export p.ndjson p~ | export p.ndjson p~ | export p.ndjson p~ --force
del p~a | delete p~a | remove p~b p~c all | del apple --if-version 1.99999
import p.ndjson --dry-run | import p.ndjson | import p.ndjson --if-absent | import missing.ndjson | import value.txt
import p.ndjson --skip-unsupported | import p.ndjson --from-password-file token
import p.ndjson --from-tls-ca token --from-tls-cert token --from-tls-key token
import json.tsv --dry-run | import json.tsv --dry-run --escapes | import path.tsv --dry-run | import psql.tsv --dry-run
del --prefix p~ --yes | del --prefix "" | retype --list | retype --list --prefix a | retype apple missing
app add shop | app add shop | app add billing --prefix billing: | app add "${NON_ASCII}"
token add shop | token add shop reports --read-only | token add missing | token revoke shop 1 | token revoke shop 1
app remove billing --delete-keys --yes | app remove missing
consistency | consistency all | consistency never | consistency quorum
addnode A | addnode B 127.0.0.1:port --weight 2 | removenode Z --force | setreplica 0 | setreplica many | plan nothing
stepdown | recover | recover --unsafe | cancel 999 | ops --pace 20 | switch Z | logs A --lines 1 | status Z | clear | nonsense
status --wait 1`;

/** The stored definition of a collection, which the shell cannot prepare. */
const DEFINITION = JSON.stringify({
  format: 1,
  minVersion: 0,
  maxVersion: 0,
  lastNumber: 2,
  indexes: [
    { name: "email", unique: true, by: [{ field: "email" }], sort: [], number: 1, ready: true },
    { name: "age", unique: false, by: [{ field: "age" }], sort: [], number: 2, ready: true },
  ],
});

const RECORDS = `
import definition.ndjson | records | records --prefix none/ | records missing | records people nonsense
records people import value.txt | records people import people.ndjson | records people import people.csv
records people get 1 | records people get 1 --tenant acme | records people find email email=b | records people count
records people list age age=7 --limit 1 --reverse | records people list age age=7 --after x | records people count age age=7
records people update 1 '{"email":"b"}' | records people update 1 '{"age":"x"}' | records people update 1 '{"age":"x"}' --yes
records people export people.ndjson | records people export people.ndjson --force | records people delete 1
del people::record:2 | records people check | records people repair
records people tenants | records people restore 1 --from missing --at now | records people drop-index age`;

const SCHEMA_MODULE = 'export const Person = { "~standard": { version: 1, validate: (value) => ({ value }) } };';

/** These print measurements. */
const VIEWS = `
apps | tokens | tokens shop | show | stats | status | status A | nodes | ring | where apple | usage | usage a --limit 1
hotkeys --limit 1 | clients | setreplica 1 | plan setreplica 1 | repair A | ops | switch A | switch | help | ? put`;
const THROWING_MODULE = `import { appendFileSync } from "node:fs";
  appendFileSync("runs.txt", "x");
  throw new Error("SECRET is not set");`;

/** Scripts read these without --json. */
const TEXTS = `
get apple | get "${NON_ASCII}" | get bytes | scan app | scan app --values | incr n | count p~
stream read chat --last 3 --no-wait`;

function commandsOf(table: string): string[] {
  return table.trim().split(/ \| |\n/);
}

/** `check` and `repair` examine keys concurrently, and report them as they finish. */
function withSortedProblems(document: unknown): unknown {
  const { problems, mended } = document as { problems?: { key: string }[]; mended?: { key: string }[] };
  for (const list of [problems, mended]) list?.sort((one, other) => one.key.localeCompare(other.key));
  return document;
}

export async function useShell({ access }: Cluster): Promise<void> {
  writeFileSync("value.txt", NON_ASCII);
  writeFileSync("json.tsv", "key\tvalue\na\t{\\n}\n");
  writeFileSync("path.tsv", "key\tvalue\na\tC:\\new\n");
  writeFileSync("psql.tsv", "key\tvalue\texpires_at\na\t1\t2100-01-01 00:00:00+00\n(1 row)\n");
  const copies = Array.from({ length: 32 }, (_, copy) => `people:definition~${String(copy).padStart(2, "0")}`);
  writeFileSync("definition.ndjson", copies.map((key) => JSON.stringify({ key, value: DEFINITION })).join("\n"));
  writeFileSync("people.ndjson", '{"id":"1","email":"a","age":7}');
  writeFileSync("people.csv", "id,email,age\n2,b,7\n3,a,7\n");
  const shell = start("runtime", `shell ${access}`);
  async function outputOf(line: string): Promise<string> {
    useShellCommand(line.split(/\s/));
    const from = shell.output().length;
    shell.child.stdin.write(`${line}\n${END} --json\n`);
    const upToEnd = new RegExp(`^([^]*?)^.*${END}.*\n`, "m");
    return (await eventually(() => upToEnd.exec(shell.output().slice(from))))[1] ?? "";
  }
  await eventually(async () => !(await outputOf("scan --json")).includes('"code"'));
  const documentsOf = async (line: string): Promise<unknown[]> => linesOf(await outputOf(`${line} --json`));
  for (const line of commandsOf(DATA)) await ask(`shell ${line}`, () => documentsOf(line));
  for (const line of commandsOf(TEXTS)) await ask(`shell ${line} as text`, () => outputOf(line));
  for (const line of commandsOf(VIEWS)) await ask(`shell ${line}`, async () => shapeOf(await documentsOf(line)));
  for (const line of ["metrics", "slowlog"])
    await ask(`shell ${line}`, async () =>
      (await documentsOf(line)).map((found) => namesOf(Object.keys(found as object))),
    );
  await ask("the file of export", () => linesOf(readFileSync("p.ndjson", "utf8")));
  for (const check of ["check fresh absent", "check apple absent"])
    await ask(`shell atomic with ${check}`, async () =>
      linesOf(await outputOf(`atomic --json\n${check}\nput fresh 1\nincr n\ndel empty\ncommit`)),
    );
  for (const line of commandsOf(RECORDS))
    await ask(`shell ${line}`, async () => (await documentsOf(line)).map(withSortedProblems));
  writeFileSync("schema.mjs", SCHEMA_MODULE);
  await askRun("runtime", `records people import people.ndjson --schema schema.mjs#Person --json ${access}`);
  await ask("the runs of a schema module that throws", async () => {
    writeFileSync("throws.mjs", THROWING_MODULE);
    const { status } = await run("runtime", `records people count --schema throws.mjs ${access}`);
    return { status, runs: readFileSync("runs.txt", "utf8").length };
  });
  await ask("shell del --prefix people: --yes", async () => {
    for (const id of [1, 2]) await outputOf(`records people delete ${id}`); // if that import has worked
    return await documentsOf("del --prefix people: --yes");
  });
  await ask("shell exit", () => {
    useShellCommand(["exit"]);
    shell.child.stdin.write("exit\n");
    return shell.ended;
  });
}
