// The types of a collection follow from its schema. One run of the compiler judges programs.ts.
import { expect, test } from "vitest";
import { buildProgram } from "../../support/processes/node-process.ts";
import { compile } from "../compile.ts";
import { HAS_PACKAGES } from "../packages.ts";
import { PROGRAMS } from "./programs.ts";

/** One sentence, which may quote the type of the record. The compiler cuts a long type. */
const SHORT_CHARS_MAX = 450;
const LONG_CHARS_MAX = 1_000;
/** Beside other errors, the compiler finds those of declarations only if it writes them. */
const OPTIONS = { exactOptionalPropertyTypes: true, declaration: true, emitDeclarationOnly: true, noEmit: false };

test.skipIf(!HAS_PACKAGES)("right calls compile, and a wrong index, field or value gets a short message", () => {
  buildProgram();
  const unexpected = new Set(compile(PROGRAMS, OPTIONS).split(/\n(?=\S)/));
  for (const [library, program] of Object.entries(PROGRAMS))
    for (const [index, line] of program.split("\n").entries()) {
      const [, atLength, wanted] = /\/\/ refused( at length)?: (.+)/.exec(line) ?? [];
      if (wanted === undefined) continue;
      const message = [...unexpected].find((one) => one.startsWith(`${library}.mts(${index + 1},`)) ?? "";
      unexpected.delete(message);
      expect.soft(message, `${library}: ${line}`).toContain(wanted);
      expect.soft(message.length, message).toBeLessThanOrEqual(atLength ? LONG_CHARS_MAX : SHORT_CHARS_MAX);
    }
  expect([...unexpected]).toEqual([]);
});
