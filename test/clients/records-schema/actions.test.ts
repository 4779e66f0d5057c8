// `records --schema` with the real zod, valibot and ArkType. module.test.ts has the loading.
import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { SHEETS } from "../../coordinator/records/spreadsheets.ts";
import { ANN, BOB, ndjson, stored, users, useUsers } from "../../coordinator/records/store.ts";
import type { Printed } from "../../coordinator/shell/run-shell.ts";
import { ANY } from "../../shared/client/collections/users.ts";
import { LONG } from "../../support/long.ts";
import { compiled, DIALECTS, inForm, type Library } from "../collections-oracle/libraries.ts";
import { HAS_PACKAGES } from "../packages.ts";
import { EXPORTS, RECORDS } from "./exports.ts";
import { runWith, zod } from "./schemas.ts";

useUsers();

const zodUser = (email: string, day: string): string => `it.object({ id: it.string(), email: ${email},
  active: it.coerce.boolean(), createdAt: it.coerce.date(), seenAt: it.nullable(it.coerce.date()),
  born: it.optional(${day}), score: it.coerce.number(), bio: it.optional(it.string()),
  tags: it.array(it.string()), home: it.optional(it.object({ city: it.string() })) })`;
const USER: Readonly<Record<Library, string>> = {
  zod: zodUser("it.email().toLowerCase()", "it.iso.date()"),
  "zod/v3": zodUser("it.string().email().toLowerCase()", "it.string().date()"),
  "zod/mini": zodUser("it.string().check(it.toLowerCase())", "it.iso.date()"),
  valibot: `it.object({ id: it.string(), email: it.pipe(it.string(), it.toLowerCase()), active: it.boolean(),
    createdAt: it.pipe(it.string(), it.toDate()), seenAt: it.nullable(it.pipe(it.string(), it.toDate())),
    born: it.optional(it.pipe(it.string(), it.isoDate())), score: it.number(), bio: it.exactOptional(it.string()),
    tags: it.array(it.string()), home: it.optional(it.object({ city: it.string() })) })`,
  arktype: `it.type({ id: "string", email: "string.lower", active: "boolean", createdAt: "string.date.parse",
    seenAt: "string.date.parse | null", "born?": /^[0-9-]{10}$/, score: "number", "bio?": "string",
    tags: "string[]", "home?": { city: "string" } })`,
};

describe.skipIf(!HAS_PACKAGES)("import", () => {
  test.for(DIALECTS)("each export fills an empty collection: $library, $form", async (dialect) => {
    for (const [name, input] of Object.entries(EXPORTS)) {
      const command = name === "EXCEL" ? "import - --encoding windows-1252" : "import - --yes";
      const { errors } = await runWith(inForm(dialect, USER[dialect.library]), command, input);
      expect(await stored(), `${name}: ${errors}`).toEqual(RECORDS);
      await Promise.all(RECORDS.map(({ id }) => users.delete(id)));
    }
  });

  test.for([
    ["z.boolean().nullable().default(true)", "id,it\n1,", "empty cells get the schema's default: it"],
    ["z.string().nullish()", "id,it\n1,", "read as absent, not as null: it"],
    ["z.date()", "id,it\n1,2030-12-31", "as z.coerce.date() does"],
    ["z.string()", "SQLite format 3\0\0", "export a table"],
  ])("under %s, %j says: %s", async ([field, input, text]) => {
    expect((await runWith(zod(`it: ${field}`), "import -", input)).errors).toContain(text);
  });

  test("a spreadsheet's file loads exactly, or is refused, although the schema would coerce anything", async () => {
    const schema = zod(`name: z.string(), phone: z.coerce.string(), age: z.coerce.number(),
      active: z.coerce.boolean(), createdAt: z.coerce.date(), born: z.iso.date(), tags: z.array(z.string())`);
    const property = fc.asyncProperty(SHEETS, async ({ records, bytes, options, refusal, isAmbiguous }) => {
      const { status, errors } = await runWith(schema, `import - ${options}`, bytes);
      const found = await stored();
      await Promise.all(records.map(({ id }) => users.delete(id)));
      const expected = refusal ?? (isAmbiguous && status !== 0 ? /row \d+: age ".*" may be/ : undefined);
      if (expected) expect(errors).toMatch(expected);
      expect([status, found]).toEqual(expected ? [2, []] : [0, records]);
    });
    await fc.assert(property, { numRuns: LONG ? 1_000 : 80 });
  });

  test.for<[field: string, cell: string, expected: unknown, library?: Library]>([
    ["z.coerce.boolean()", "maybe", /is not true or false/],
    ["z.coerce.boolean().nullable()", "", null],
    ["z.coerce.boolean().nullable()", "", null, "zod/v3"],
    ["z.coerce.string()", "", "", "zod/v3"],
    ["z.coerce.number()", "", /is empty/],
    ["z.coerce.date()", "01/02/2030", /the day or the month/],
    ["z.number().catch(0)", "12%", /not a plain number/],
    ["z.number().default(3)", "", 3],
    ["z.number().min(36).max(42)", "36,6", 36.6],
    ["z.string().nullish()", "", undefined],
    ["z.string().nullish()", '""', ""],
    ["z.string().length(10)", "31.12.2030", "31.12.2030"],
    ["z.string()", `ObjectId(${"5f".repeat(12)})`, "5f".repeat(12)],
    ['z.enum(["7", "8"])', "7", "7"],
    ['z.enum(["a", "b"])', "c", /row 2: a "c": Invalid option/],
    ["z.string()", "x\nid;a", /row 3: repeats the header/],
    ["z.literal([7, 8])", "7", 7],
    ['z.number().or(z.literal("auto"))', "auto", "auto"],
    ["z.number().or(z.string())", "5", /may be number or text/],
    ["z.iso.datetime()", "2030-01-02T03:04:05Z", "2030-01-02T03:04:05Z"],
    ["z.iso.datetime()", "2030-01-02 03:04:05", "2030-01-02T03:04:05.000Z"],
    ["z.array(z.number().nullable())", "{0,2,NULL}", [0, 2, null]],
    ["z.json()", "{}", {}],
    ['z.preprocess((a) => Number(String(a).replace("$", "")), z.number())', "$5", 5],
    ["z.string().transform((a) => Number(a.slice(1)))", "$5", /has to accept its own output/],
    ['z.string().transform((a) => a + "!")', "a", /would change at each read/],
  ])("%s reads the cell %j as %s", async ([field, cell, expected, library]) => {
    const { errors } = await runWith(zod(`a: ${field}`, library), "import -", `id;a\n1;${cell}`);
    if (expected instanceof RegExp) expect(errors).toMatch(expected);
    expect(await stored()).toEqual(expected instanceof RegExp ? [] : [{ id: "1", a: expected }]);
  });

  test("an empty cell is absent in the variant of a union that lacks its field", async () => {
    const variants = `it.object({ id: it.string(), kind: it.literal("box"), size: it.number() }),
      it.object({ id: it.string(), kind: it.literal("bag") })`;
    const schema = compiled("zod", `return it.discriminatedUnion("kind", [${variants}])`);
    const { errors } = await runWith(schema, "import -", "id,kind,size\n1,box,3\n2,bag,");
    expect(await stored(), errors).toEqual([
      { id: "1", kind: "box", size: 3 },
      { id: "2", kind: "bag" },
    ]);
  });

  test("it names each refused row, and stores none", async () => {
    const wrong = Array.from({ length: 30 }, (_, at) => ({ id: `x${at}`, email: "x", age: 1 }));
    const rows = [ANN, { ...BOB, email: "ANN@example.org" }, { ...BOB, age: null }, ...wrong];
    const schema = zod("email: z.email().toLowerCase(), age: z.coerce.number()");
    const { status, errors } = await runWith(schema, "import -", ndjson(rows));
    expect(errors).toMatch(
      /line 3: age null.*line 4: email "x".* lines 5-33.*Refused 32 rows.*line 2: has the same email as line 1: "ann@/s,
    );
    expect([status, await stored()]).toEqual([2, []]);
  });

  test("it names a column that the schema drops, or keeps without a type", async () => {
    expect((await runWith(zod(""), "import - --yes", "id,fax\n1,#N/A")).errors).toContain("fax is not stored");
    const loose = compiled("arktype", 'return it.type({ id: "string" })');
    expect((await runWith(loose, "import - --yes", "id,fax\n2,5")).errors).toContain("fax is stored, but");
    expect(await stored()).toEqual([{ id: "1" }, { id: "2", fax: "5" }]);
  });

  test("a second run skips its own rows although defaults differ, but not a changed one", async () => {
    const random = "z.number().default(Math.random)";
    const schema = zod(`seed: ${random}, home: z.object({ city: z.string(), seed: ${random} })`);
    const rows = (...cities: string[]): string => ndjson(cities.map((city, id) => ({ id, home: { city } })));
    await runWith(schema, "import -", rows("Rome", "Oslo"));
    const { output } = await runWith(schema, "import - --json", rows("Rome", "Bern"));
    expect(JSON.parse(output)).toMatchObject({ unchanged: 1, duplicates: [{ place: "line 2" }] });
  });

  test("a schema that hides its fields takes the types of CSV from the stored records", async () => {
    const csv = `id,email,age\n2,${BOB.email},30`;
    expect((await runWith(ANY, "import -", csv)).errors).toContain("no record that shows them");
    await runWith(ANY, "import -", ndjson([ANN]));
    await runWith(ANY, "import -", csv);
    expect(await stored()).toEqual([ANN, BOB]);
  });
});

describe.skipIf(!HAS_PACKAGES)("the other actions", () => {
  const user = (line: string): Promise<Printed> =>
    runWith(zod("email: z.email().toLowerCase(), age: z.number().nullable(), at: z.coerce.date().optional()"), line);

  test("update stores the schema's output without a question, or says what it refuses", async () => {
    await users.insert(ANN);
    expect((await user(`update 1 '{"email":"NEW@example.org","age":null}'`)).status).toBe(0);
    for (const [patch, cause] of [
      ['{"email":"x"}', /email: Invalid/],
      ['{"emial":"x"}', /no field "emial"/],
      ['{"at":"01/02/2030"}', /the day or the month/],
    ] as const) {
      const { status, errors } = await user(`update 1 '${patch}'`);
      expect([status, errors]).toEqual([2, expect.stringMatching(cause)]);
    }
    expect(await stored()).toEqual([{ id: "1", email: "new@example.org", age: null }]);
  });

  test("check says why a record is invalid, reads leave it out, and update mends it", async () => {
    await users.insertMany([ANN, { ...BOB, email: "bob" }]);
    const { status, output, errors } = await user("check");
    expect([status, output]).toEqual([1, expect.stringMatching(/invalid: the record "2": email: Invalid/)]);
    expect(errors).toContain("check --schema db.ts");
    for (const line of ["list", "list age age=30"])
      expect(await user(line)).toEqual({
        status: 1,
        output: ndjson([ANN]),
        errors: expect.stringContaining("check --schema db.ts") as string,
      });
    expect(await user("get 2")).toMatchObject({
      status: 1,
      errors: expect.stringContaining("email: Invalid") as string,
    });
    await user(`update 2 '{"email":"${BOB.email}"}'`);
    expect(await user("check")).toMatchObject({ status: 0, errors: "" });
  });

  test("a query takes what a write takes", async () => {
    await users.insertMany([ANN, { ...BOB, age: null }]);
    for (const [age, count] of [
      ["30", 1],
      ["null", 1],
      ["31", 0],
    ])
      expect((await user(`count age age=${age}`)).output).toBe(`${count}\n`);
    expect((await user("count age age=old")).errors).toContain("is not a plain number");
    expect(
      (await runWith(zod("email: z.string().trim(), age: z.number()"), `find email 'email= ${ANN.email}'`)).output,
    ).toBe(ndjson([ANN]));
  });
});
