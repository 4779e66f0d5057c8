// `entry.json(schema)` with the real zod, valibot and ArkType. Their packages are outside the
// repository, so one program is compiled against their types and then run.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { HAS_PACKAGES, PACKAGES } from "./packages.ts";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));

const PROGRAM = `import { inspect } from "node:util";
import { type } from "arktype";
import * as v from "valibot";
import { z } from "zod";
import { Entry } from "./shared/client/values/entry.ts";
import type { StandardSchema } from "./shared/client/values/schema.ts";
import type { KvError } from "./shared/errors.ts";

const entryOf = (value: unknown) => new Entry({ key: "order:1", version: "1.1", value: JSON.stringify(value) });
const toDate = (text: string) => new Date(text);
const schemas = {
  zod: z.object({ at: z.string().transform(toDate), items: z.array(z.object({ count: z.number() })) }),
  valibot: v.object({ at: v.pipe(v.string(), v.transform(toDate)), items: v.array(v.object({ count: v.number() })) }),
  arktype: type({ at: type("string").pipe(toDate), items: type({ count: "number" }).array() }),
};

const good = entryOf({ at: "2026-05-17", items: [{ count: 2 }] });
const orders = [good.json(schemas.zod), good.json(schemas.valibot), good.json(schemas.arktype)] as const;
type Order = { at: Date; items: { count: number }[] };
type IsOrder<T> = 0 extends 1 & T ? false : [T, Order] extends [Order, T] ? true : false;
true satisfies IsOrder<(typeof orders)[0]> & IsOrder<(typeof orders)[1]> & IsOrder<(typeof orders)[2]>;
// @ts-expect-error the schema's output is no number
() => good.json<number>(schemas.zod);

function failure(entry: Entry, schema: StandardSchema) {
  try {
    return entry.json(schema);
  } catch (error) {
    const { code, message, details } = error as KvError;
    return { code, message, details, logged: inspect(error) };
  }
}
const bad = entryOf({ at: "2026-05-17", items: [{ count: 1 }, { count: "hunter2" }] });
const slow = [z.unknown().refine(async () => true), v.pipeAsync(v.unknown(), v.checkAsync(() => Promise.reject(new Error("late"))))];
console.log(JSON.stringify({
  days: orders.map(({ at }) => at.getUTCDate()),
  invalid: Object.values(schemas).map((schema) => failure(bad, schema)),
  whole: Object.values(schemas).map((schema) => failure(entryOf(null), schema)),
  slow: slow.map((schema) => failure(good, schema)),
}));
`;

test.skipIf(!HAS_PACKAGES)("zod, valibot and ArkType give their output, its type, and the field that is wrong", () => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-schemas-"));
  onTestFinished(() => fs.rmSync(folder, { recursive: true }));
  fs.symlinkSync(PACKAGES, path.join(folder, "node_modules"));
  fs.cpSync(path.join(ROOT, "shared"), path.join(folder, "shared"), { recursive: true });
  fs.writeFileSync(path.join(folder, "package.json"), '{ "type": "module" }');
  fs.writeFileSync(path.join(folder, "program.ts"), PROGRAM);
  const compilerOptions = { rootDir: ".", outDir: "out", declaration: false };
  const config = { extends: path.join(ROOT, "tsconfig.json"), compilerOptions, include: ["program.ts"] };
  fs.writeFileSync(path.join(folder, "tsconfig.json"), JSON.stringify(config));
  const run = (file: string): string => {
    const { status, stdout, stderr } = spawnSync(process.execPath, [file], { cwd: folder, encoding: "utf8" });
    expect(status, stdout + stderr).toBe(0);
    return stdout;
  };
  run(path.join(ROOT, "node_modules/typescript/bin/tsc"));
  const invalid = {
    code: "INVALID_VALUE",
    message: 'the value of "order:1" does not match the schema at items[1].count: see details.issues',
    details: { key: "order:1", issues: [{ path: ["items", 1, "count"], message: expect.stringContaining("number") }] },
    logged: expect.not.stringContaining("hunter2"),
  };
  const whole = { code: "INVALID_VALUE", details: { issues: [{ path: [] }] } };
  const slow = { code: "BAD_REQUEST", message: expect.stringContaining("asynchronous") };
  expect(JSON.parse(run("out/program.js"))).toMatchObject({
    days: [17, 17, 17],
    invalid: [invalid, invalid, invalid],
    whole: [whole, whole, whole],
    slow: [slow, slow],
  });
});
