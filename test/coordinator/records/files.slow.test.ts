// `records export` and `records import`.
import fs from "node:fs";
import path from "node:path";
import { gzipSync } from "node:zlib";
import fc from "fast-check";
import { expect, test } from "vitest";
import type { KvClient } from "../../../shared/client/client.ts";
import type { Fields } from "../../../shared/json.ts";
import { IMPORT_TITLE_ROWS_MAX } from "../../../shared/limits.ts";
import { ANY } from "../../shared/client/collections/users.ts";
import { CYRILLIC, SAMPLES } from "../../support/encodings.ts";
import { LONG } from "../../support/long.ts";
import { FakeCluster } from "../shell/fake-cluster.ts";
import { CTRL_D, openTerminal } from "../shell/open-terminal.ts";
import { EXAMPLE, SHEETS } from "./spreadsheets.ts";
import { ANN, BOB, byId, folder, kv, ndjson, run, shell, stored, users, useUsers } from "./store.ts";

useUsers();

const IMPORT = "records users import -";
const NO_SCHEMA = "Note: no schema has run. To use yours, add --schema <module>#<export>.";

test("a spreadsheet's file loads exactly, or is refused with its row before the first write", async () => {
  await users.insert(EXAMPLE);
  const property = fc.asyncProperty(SHEETS, async ({ records, bytes, options, refusal, isAmbiguous }) => {
    const { status, errors } = await run(`${IMPORT} ${options}`, bytes);
    const found = await stored();
    await Promise.all(records.map(({ id }) => users.delete(id)));
    const expected = refusal ?? (isAmbiguous && status !== 0 ? /row \d+: age ".*" may be/ : undefined);
    expect(errors).toMatch(expected ?? /^(?:Note: .*\n)*$/);
    expect([status, found]).toEqual(expected ? [2, [EXAMPLE]] : [0, [...records, EXAMPLE]]);
  });
  await fc.assert(property, { numRuns: LONG ? 1_000 : 150 });
});

const TEXT = fc.string({
  unit: fc.constantFrom("a", "=", "-", "'", '"', ",", ";", "\n", "\r", " ", "語", "😀", "\u2028", "007", "1.2E+11"),
});
const ANY_FIELDS = fc.dictionary(
  fc.oneof(TEXT, fc.constantFrom("__proto__", "constructor", "toJSON")),
  fc.jsonValue({ maxDepth: 2, stringUnit: "binary" }),
  { maxKeys: 4 },
);
const TYPED_FIELDS = fc.record(
  {
    "=name": TEXT,
    age: fc.option(fc.double({ noNaN: true, noDefaultInfinity: true })),
    active: fc.boolean(),
    tags: fc.array(TEXT),
    home: fc.record({ city: TEXT }),
  },
  { requiredKeys: ["=name", "age"] },
);

test.for([
  ["ndjson", ANY_FIELDS],
  ["json", ANY_FIELDS],
  ["csv", TYPED_FIELDS],
] as const)("an export as %s loads again unchanged", async ([format, fields]) => {
  const file = path.join(folder, `users.${format}`);
  const property = fc.asyncProperty(
    fc.array(fc.tuple(TEXT, fields as fc.Arbitrary<Fields>), { minLength: 1, maxLength: 5 }),
    async (drawn) => {
      await Promise.all(["users::", "users:copy:"].map((prefix) => kv.deletePrefix(prefix)));
      await users.insertMany(drawn.map(([id, others], at) => ({ id: `${id}${at}`, ...others })));
      expect((await run(`records users export '${file}' --force`)).errors).toMatch(
        /^An export omits other tenants and expiries/,
      );
      expect(await run(`records users import '${file}' --tenant copy`)).toMatchObject({ status: 0 });
      expect(await stored(users.tenant("copy"))).toEqual(await stored());
    },
  );
  await fc.assert(property, { numRuns: LONG ? 150 : 10 });
});

/** Few names and values, so that those of two tenants meet. */
const RIVAL_FIELDS = fc.dictionary(
  fc.constantFrom("createdAt", "created_at", "value"),
  fc.constantFrom(0, 1, 12, 1893542400, "12", "[1]", '{"a":1}', "2030-01-02 03:04", EXAMPLE.createdAt, true, [1], {}),
  { minKeys: 1 },
);

test.for([
  ["no schema", ""],
  ["a schema that hides its fields", "--schema db.ts"],
])("with %s, JSON loads again unchanged in a tenant with other names and types", async ([, option]) => {
  const property = fc.asyncProperty(fc.array(RIVAL_FIELDS, { maxLength: 4 }), RIVAL_FIELDS, async (drawn, other) => {
    await Promise.all(["users::", "users:copy:"].map((prefix) => kv.deletePrefix(prefix)));
    await users.insertMany(drawn.map((fields, at) => ({ id: String(at), ...fields })));
    const own = await users.tenant("copy").insert({ id: "own", ...other });
    const { output } = await run("records users export -");
    await run(`${IMPORT} --tenant copy --yes ${option}`, output, { loadSchema: () => Promise.resolve(ANY) });
    expect(await stored(users.tenant("copy"))).toEqual([...(await stored()), own]);
  });
  await fc.assert(property, { numRuns: LONG ? 500 : 30 });
});

test("each kind of conversion of JSON is one warning", async () => {
  await users.insert(EXAMPLE);
  const row = { ...EXAMPLE, active: 0, phone: 110, createdAt: "2030-01-02 03:04", tags: "[]" };
  const rows = [
    { ...row, id: "1" },
    { ...row, id: "2" },
    { ...EXAMPLE, id: "3", createdAt: 1893542400 },
  ];
  expect((await run(IMPORT, ndjson(rows))).errors.match(/(?<=^Warning: .*)line \d: [^.]*/gm)).toEqual([
    "line 1: phone is converted from number to text",
    "line 1: active is converted from number to boolean",
    "line 1: createdAt is converted from text to date",
    "line 1: tags is converted from text to array",
    "line 3: createdAt is converted from number to date",
  ]);
});

test("an export names the fields that CSV cannot hold", async () => {
  await users.insertMany([
    { ...ANN, bio: "" },
    { ...BOB, bio: null },
  ]);
  expect((await run(`records users export '${path.join(folder, "bio.csv")}'`)).errors).toContain(
    "each value of bio exactly",
  );
});

test("CSV needs a stored record", async () => {
  expect(await run(IMPORT, "id,age\n1,007\n")).toMatchObject({
    status: 2,
    errors: expect.stringContaining("import JSON") as string,
  });
});

test.for([
  ["row 3: has the same email as row 2", "email,age\nb,1\nB,2"],
  ["row 1: this is no header", "b,1\nc,2"],
  ['row 1: the stored records have no field "mail"', "mail,age\nb,1"],
  ['row 1: two columns are named "age"', "age,Age\n1,2"],
  ["row 3: the header has 2 cells, and this row has 1", "email,age\nb,1\nc"],
  ["row 2: the header has 2 cells, and this row has 3", "email,age\nb,1,5"],
  ["row 3: repeats the header", "id,email\n2,b\n\uFEFFid,email\n3,c"],
  ["row 1: may be a record, but the header is below it, in row 2", "2,b,1\nid,email,age\n3,c,1"],
  ["row 1: may be a record, but the header is below it, in row 3", "2,b\n3,c\nid,email"],
  ["row 1: may be a record", "2,,1,,\nid,email,age,,\n3,c,1,,"],
  ["row 1: may be a record", '2, "b, c", 1\nid, email, age\n3, c, 1'],
  ["row 1: may be a record", '2, "b\nc", 1\nid, email, age\n3, c, 1'],
  ['row 2: "x" is in column 3', "email,age,\nb,1,x"],
  ["row 3: a quote is never closed", 'email,age\n"b\nb",1\n"c,2\n'],
  ["line 2: has the same id as line 1", ndjson([BOB, BOB])],
  ["line 2: the id must be text", ndjson([BOB, { id: true }])],
  ["line 2: id 9007199254740992 may have lost digits", ndjson([BOB, { id: 2 ** 53 }])],
  ['line 1: both "users" and "posts" list records', JSON.stringify({ users: [BOB], posts: [{ id: "1" }] })],
  [":3: the text is not valid UTF-8", Buffer.concat([Buffer.from("id,email\n2,é\n"), Buffer.from("3,é\n", "latin1")])],
  [":2: the text is not valid UTF-8", Buffer.from("id,email\n2,M\x81ller\n", "latin1")],
  [":1: there is a NUL character", Buffer.from("id,email\n2,é\n", "utf16le")],
  ["row 1: this is no header, and no JSON", `// a comment\n${ndjson([BOB])}`],
  ["row 1: this is no header, and no JSON: name", `${"title\n".repeat(IMPORT_TITLE_ROWS_MAX + 1)}id,age\n2,1`],
  ["If the header is further down, move it to the top", `${"2,1\n".repeat(IMPORT_TITLE_ROWS_MAX + 1)}id,age\n3,1`],
  ["line 2: not valid JSON", `${ndjson([BOB])}{"id":`],
  ["line 2: the record has 2000", ndjson([BOB, { bio: "é".repeat(1e6) }])],
  ["needs over 50 index entries", ndjson([BOB, { age: Array.from({ length: 51 }, (_, at) => at) }])],
  ["record 2: not a JSON object", JSON.stringify([BOB, null])],
  ["line 1: this is a key with its value", ndjson([{ key: "users::record:2", value: "{}" }])],
  ["a spreadsheet or a ZIP archive", "PK\u0003\u0004"],
] as const)("refused: %s", async ([text, input]) => {
  await users.insert(ANN);
  expect(await run(IMPORT, input)).toMatchObject({ status: 2, errors: expect.stringContaining(text) as string });
  expect(await stored()).toEqual([ANN]);
});

test("a record above the header is refused if padding follows its quoted quotes", async () => {
  await users.insert(EXAMPLE);
  const { status, errors } = await run(IMPORT, '1 , "[""""]" , 1\nid , tags , age\n2 , [] , 1\n');
  expect([status, errors, await stored()]).toEqual([2, expect.stringContaining("row 1: may be a record"), [EXAMPLE]]);
});

test.for([
  ["has a wrong cell", "2,b,02134\nid,email,age\n3,c,1\n"],
  ["leaves most cells empty", "2,b,,,\nid,email,bio,city,note\n3,c,x,y,z\n"],
  ["has one cell, like a record", "2,,,,\nid,email,bio,city,note\n3,,,,\n"],
  ["has the only column", "b\nemail\nc\n"],
  ["has one cell, and the others may be empty", "b,\nemail,city\nc,Oslo\n"],
  ["lacks its last cells", "2,b\nid,email,age\n3,c,1\n"],
  ["has two cells, of which one names a field", "Email,Users\nid,email,age\n3,c,1\n"],
] as const)("a row above the header is only skipped with --yes if it %s", async ([, input]) => {
  const ann = { ...ANN, bio: "", city: "", note: "" };
  await users.insert(ann);
  const errors = expect.stringMatching(/row 1: .*may be a record.*--yes/s) as string;
  expect([await run(IMPORT, input), await stored()]).toMatchObject([{ status: 2, errors }, [ann]]);
  expect([(await run(`${IMPORT} --yes`, input)).status, (await stored()).length]).toEqual([0, 2]);
});

test("a title in the first cell of a full row needs no --yes", async () => {
  await users.insert(ANN);
  expect((await run(IMPORT, "Users,,\nid,email,age\n2,b,1\n")).status).toBe(0);
});

test("backslashes between tabs need --yes if they all may be escapes", async () => {
  await users.insert(ANN);
  const table = "id\temail\tage\n2\tone\\ntwo\t1\n";
  const errors = expect.stringMatching(/row 2: email has backslashes.*MySQL.*--yes/s) as string;
  expect([await run(IMPORT, table), await stored()]).toMatchObject([{ status: 2, errors }, [ANN]]);
  expect((await run(`${IMPORT} --yes`, table)).status).toBe(0);
  expect((await run(IMPORT, "id\temail\tage\n3\tC:\\new\t1\n4\tC:\\Users\t1\n")).status).toBe(0);
  expect((await run(IMPORT, "id,email,age\n5,D:\\new,1\n")).status).toBe(0);
  const emails = [ANN.email, "one\\ntwo", "C:\\new", "C:\\Users", "D:\\new"];
  expect(await stored()).toMatchObject(emails.map((email) => ({ email })));
});

test("a cell keeps the white space that the header does not have", async () => {
  await users.insert(ANN);
  await run(IMPORT, "id , email , age\n2 , \u3000b\xa0 , 1\n");
  expect(await stored()).toEqual([ANN, { id: "2", email: "\u3000b\xa0", age: 1 }]);
});

test.for(SAMPLES)("--encoding $label stores the text", async ({ label, word, encode }) => {
  await users.insert(ANN);
  expect((await run(`${IMPORT} --encoding ${label}`, encode(`id,email,age\n2,${word},1\n`))).status).toBe(0);
  expect(await stored()).toEqual([ANN, { id: "2", email: word, age: 1 }]);
});

test("a code page is never guessed, not even with --yes", async () => {
  const { status, errors } = await run(
    `${IMPORT} --yes`,
    CYRILLIC.encode(ndjson([ANN, { ...BOB, bio: CYRILLIC.word }])),
  );
  expect(errors).toMatch(/input:2: the text is not valid UTF-8 \(nothing was stored\); .*--encoding windows-1251/);
  expect([status, await stored()]).toEqual([2, []]);
});

test("the command that unpacks a file keeps the options", async () => {
  const command = `${IMPORT} --tenant 'a b' --encoding cp1251`;
  expect((await run(command, gzipSync("id\n"))).errors).toContain(`zcat file.gz | ./runtime ${command}`);
});

test("it warns of rows without ids, and of those unlike the stored records", async () => {
  await users.insert({ ...ANN, zip: "01234" });
  const { status, errors } = await run(
    `${IMPORT} --yes`,
    JSON.stringify({ age: "5", zip: "1234", mail: "b" }, null, 2),
  );
  expect(status).toBe(0);
  expect(errors).toMatch(/email is missing.*age has the type text.*leading zeros.*mail is not.*1 row without an id/s);
});

test("a number is not suspected of lost zeros if the stored records have one as short", async () => {
  await users.insertMany([
    { ...ANN, zip: "01234" },
    { ...BOB, zip: "123" },
  ]);
  const row = (zip: string): string => ndjson([{ ...BOB, id: zip, email: zip, zip }]);
  expect((await run(IMPORT, row("456"))).status).toBe(0);
  expect((await run(IMPORT, row("45"))).errors).toContain("zip may have lost its leading zeros");
});

test.for(["import -", `update 1 '{"age":1}'`, "check"])("%s says in one line that no schema has run", async (words) => {
  await users.insert(ANN);
  expect(await run(`records users ${words} --json`, ndjson([BOB]))).toMatchObject({
    status: 0,
    errors: `${NO_SCHEMA}\n`,
  });
});

test("each assumption is printed once", async () => {
  await users.insert({ ...ANN, createdAt: EXAMPLE.createdAt });
  const text = "Users\nid, email, age, Created At\n2, é€, 1, 1.2.2030 9:00\n3, è, 1, 13.2.2030 9:00\n";
  const { errors } = await run(IMPORT, text);
  expect(errors.split("\n")).toEqual([
    "Note: spaces beside separators are dropped, as in the header: row 2.",
    "Note: rows above the header are skipped: row 1.",
    "Note: names are matched to fields: Created At as createdAt.",
    "Note: dates are read as day/month/year: createdAt.",
    "Note: times without a zone are read as UTC: createdAt.",
    NO_SCHEMA,
    "",
  ]);
});

test.for<[Fields, Fields]>([
  [
    { id: 2, active: 0, phone: 110 },
    { id: "2", active: false, phone: "110" },
  ],
  [
    { ID: "2", created_at: "1970-01-01 00:00:00", tags: '["b"]' },
    { id: "2", createdAt: EXAMPLE.createdAt, tags: ["b"] },
  ],
])("JSON takes the names and types of the stored records: %j", async ([given, expected]) => {
  await users.insert(EXAMPLE);
  await run(`${IMPORT} --yes`, JSON.stringify({ total: 1, data: [given] }, null, 2));
  expect(await stored()).toEqual([expected, EXAMPLE]);
});

test.for<Fields>([
  { createdAt: "2030-12-31T14:05:00+01:00", created_at: "x", name: "[1]" },
  { createdAt: "soon", active: 2, age: null, phone: 1.5 },
  { _id: { $oid: "a" }, friends: [{ id: "1", name: "Bo" }] },
])("JSON that the application's schema may accept is stored as it is: %j", async (fields) => {
  await users.insert(EXAMPLE);
  await run(`${IMPORT} --yes`, ndjson([{ id: "2", ...fields }]));
  expect(await stored()).toEqual([{ id: "2", ...fields }, EXAMPLE]);
});

test("a wrapper is named if no stored record shows that it is one", async () => {
  expect((await run(IMPORT, JSON.stringify({ data: [ANN] }))).errors).toContain('one record, with the list "data"');
});

test("a terminal sees a warning and a new tenant before the first write, and is asked", async () => {
  await users.insert(ANN);
  const file = path.join(folder, "excel.csv");
  fs.writeFileSync(file, "id;email\n1;zoé\n");
  const terminal = openTerminal(new FakeCluster(), shell);
  await terminal.shows("> ");
  for (const [answer, shown] of [
    ["n", /Nothing was changed.*> /s],
    ["y", /Imported 1 record.*> /s],
  ] as const) {
    terminal.type(`records users import '${file}' --tenant acme\r`);
    await terminal.shows(/age is missing.*the tenant "acme" has no records in users yet.*\[y\/N\]/s);
    expect(await users.tenant("acme").count()).toBe(0);
    terminal.type(`${answer}\r`);
    await terminal.shows(shown);
  }
  terminal.type(CTRL_D);
  await terminal.status;
  expect((await run(`${IMPORT} --tenant acme`, ndjson([BOB]))).errors).not.toContain("tenant");
});

test("it names each stored duplicate, and a stray entry is none", async () => {
  await users.insertMany([ANN, BOB]);
  await kv.put("users::email.1:=c#", "gone");
  const fresh = { id: "4", email: "c", age: 1 };
  const { status, output } = await run(
    `${IMPORT} --json`,
    ndjson([ANN, { ...BOB, email: "b" }, { ...BOB, id: "3" }, fresh]),
  );
  const duplicates = [
    { place: "line 2", index: "id" },
    { place: "line 3", index: "email" },
  ];
  expect([status, JSON.parse(output)]).toMatchObject([1, { imported: 1, unchanged: 1, duplicates }]);
  expect([await stored(), await users.check()]).toEqual([[ANN, BOB, fresh], []]);
});

/** The shell's client, with an event before each call of `insertMany`. */
function beforeInserts(event: (call: number, client: KvClient) => unknown) {
  return async (address: string): Promise<KvClient> => {
    const client = (await shell.client?.(address)) as KvClient;
    const collection = client.collection.bind(client);
    let calls = 0;
    client.collection = (name, options) => {
      const records = collection(name, options);
      const insertMany = records.insertMany.bind(records);
      records.insertMany = async (...given) => {
        await event(++calls, client);
        return await insertMany(...given);
      };
      return records;
    };
    return client;
  };
}

test("a duplicate that the application stores meanwhile doubles no row without an id", async () => {
  const client = beforeInserts((call) => call === 1 && users.insert({ email: "b" }));
  const { output, errors } = await run(IMPORT, ndjson([{ age: 1 }, { email: "b" }, { age: 2 }]), { client });
  expect(output).toBe("Imported 2 records from standard input.\nSkipped 1 duplicate.\n");
  expect(errors).toContain("line 2: skipped");
  expect(await users.count()).toBe(3);
});

test("an import that fails reports what it has stored, and a second run completes it", async () => {
  const records = Array.from({ length: 1_010 }, (_, at) => ({ id: String(at) }));
  const client = beforeInserts((call, own) => call === 2 && own.close());
  const { status, errors } = await run(IMPORT, ndjson(records), { client });
  expect([status, errors]).toEqual([3, expect.stringMatching(/stored 1000 records before line 1001.*run it again/)]);
  expect((await run(IMPORT, ndjson(records))).output).toMatch(/^Imported 10 records.*\nFound 1000 records already/);
  expect(await stored()).toEqual(byId(records));
});
