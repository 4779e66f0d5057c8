// `records import` at each of its limits, and one past it.
import { expect, test } from "vitest";
import {
  COLLECTION_PROBLEMS_MAX,
  RECORDS_IMPORT_CHARS_MAX,
  RECORDS_IMPORT_MAX,
  IMPORT_TITLE_ROWS_MAX,
} from "../../../shared/limits.ts";
import { longTest } from "../../support/long.ts";
import { run, users, useUsers } from "./store.ts";

useUsers();

const IMPORT = "records users import -";

test("a file can have the most characters, in one line, and no more", async () => {
  const file = Buffer.alloc(RECORDS_IMPORT_CHARS_MAX + 1, " ");
  file.write('[{"id":"1"}]');
  expect((await run(IMPORT, file)).errors).toContain(
    `more than ${RECORDS_IMPORT_CHARS_MAX} characters (nothing was stored)`,
  );
  expect((await run(IMPORT, file.subarray(0, -1))).output).toContain("Imported 1 record");
});

test.for([
  ["CSV", "id\n", "1\n"],
  ["NDJSON", "", '{"id":"1"}\n'],
] as const)("%s is checked up to the most records and refusals", async ([, header, row]) => {
  await users.insert({ id: "example" });
  const file = header + row.repeat(RECORDS_IMPORT_MAX);
  expect((await run(IMPORT, file)).errors).toContain(`Refused at least ${COLLECTION_PROBLEMS_MAX} rows`);
  expect((await run(IMPORT, file + row)).errors).toContain(`more than ${RECORDS_IMPORT_MAX} records`);
});

test("the header is found below the most title rows", async () => {
  await users.insert({ id: "example" });
  expect((await run(`${IMPORT} --yes`, `${"title\n".repeat(IMPORT_TITLE_ROWS_MAX)}id\n1`)).output).toContain(
    "Imported 1 record",
  );
});

longTest("the most records are stored", { timeout: 1_800_000 }, async () => {
  const file = JSON.stringify(Array.from({ length: RECORDS_IMPORT_MAX }, (_, id) => ({ id })));
  expect((await run(`${IMPORT} --yes`, file)).status).toBe(0);
  expect(await users.count()).toBe(RECORDS_IMPORT_MAX);
});
