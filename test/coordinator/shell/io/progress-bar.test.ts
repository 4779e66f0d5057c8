import { PassThrough } from "node:stream";
import { stripVTControlCharacters } from "node:util";
import { expect, test } from "vitest";
import { progressBar } from "../../../../coordinator/shell/io/progress-bar.ts";

test("a long note stays on one row, so that the next one replaces it", () => {
  const terminal = Object.assign(new PassThrough(), { columns: 40 });
  progressBar(terminal).note(`Waiting: ${"db1.example:7401, ".repeat(5)}`);
  const shown = stripVTControlCharacters(String(terminal.read())).trim();
  expect(shown).toMatch(/^Waiting: db1/);
  expect(shown.length).toBeLessThan(40);
});
