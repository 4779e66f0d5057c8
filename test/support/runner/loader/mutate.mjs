// A module hook like compile.mjs, which first builds the switches of the planted bugs into a source.
import path from "node:path";
import { ALWAYS } from "../../../simulation/mutants/row.ts";
import { MUTANTS } from "../../../simulation/mutants/table.ts";
import { transform } from "../../../simulation/mutants/transform.ts";
import { loaderWith } from "./compile.mjs";

const ROOT = path.join(import.meta.dirname, "../../../..");

export const load = loaderWith((absolute, text) => {
  const file = path.relative(ROOT, absolute);
  return transform(file, text, rowsOf(file, text)) ?? text;
});

/** Stryker rewrites the code that rows quote. Only those that make a constant settable still fit. */
function rowsOf(file, text) {
  const fits = ([rule, quoted]) => rule === ALWAYS && quoted.startsWith("const ");
  return file in MUTANTS && text.includes("function stryMutAct_") ? MUTANTS[file].filter(fits) : MUTANTS[file];
}
