// `records export` and `records import`.
import path from "node:path";
import fc from "fast-check";
import { expect, test } from "vitest";
import type { KvClient } from "../../../shared/client/client.ts";
import type { Fields } from "../../../shared/json.ts";
import { LONG } from "../../support/long.ts";
import { EXAMPLE, SHEETS } from "./spreadsheets.ts";
import { ANN, BOB, byId, folder, kv, ndjson, run, shell, stored, users, useUsers } from "./store.ts";

useUsers();

const IMPORT = "records users import -";

test("a spreadsheet's file loads exactly, or is refused with its row before the first write", async () => {
  await users.insert(EXAMPLE);
  const property = fc.asyncProperty(SHEETS, async ({ records, bytes, refusal, isAmbiguous }) => {
    const { status, errors } = await run(IMPORT, bytes);
    const found = await stored();
    await Promise.all(records.map(({ id }) => users.delete(id)));
    const expected = refusal ?? (isAmbiguous && status !== 0 ? /row \d+: age ".*" may be/ : undefined);
    expect(errors).toMatch(expected ?? /^$/);
    expect([status, found]).toEqual(expected ? [2, [EXAMPLE]] : [0, [...records, EXAMPLE]]);
  });
  await fc.assert(property, { numRuns: LONG ? 1_000 : 80 });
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
  ['row 2: "x" is in column 3', "email,age,\nb,1,x"],
  ["row 3: a quote is never closed", 'email,age\n"b\nb",1\n"c,2\n'],
  ["line 2: has the same id as line 1", ndjson([BOB, BOB])],
  ["line 2: the id must be text", ndjson([BOB, { id: 3 }])],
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

test("it warns of rows without ids, and of those unlike the stored records", async () => {
  await users.insert({ ...ANN, zip: "01234" });
  const { status, errors } = await run(IMPORT, JSON.stringify({ age: "5", zip: "1234", mail: "b" }, null, 2));
  expect(status).toBe(0);
  expect(errors).toMatch(/1 row without an id.*email is missing.*age has the type text.*leading zeros.*mail is not/s);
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
