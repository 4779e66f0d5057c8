// Applies table.ts to one file of the program. vitest does that to the TypeScript, and
// `npm run simulate` to the compiled JavaScript (loader.ts). Both do it in memory, while they load
// the file, so dist/ never has a planted bug.
//
// The transform only inserts, and adds no line: while a rule is on, the original code runs, and
// stack traces have the right lines. Only the rows marked ALWAYS replace their text.
import { ALWAYS, type Mutant } from "./row.ts";
import { MUTANTS } from "./table.ts";

const FOLDER = "test/simulation/mutants/";

/** Replaces the characters from `start` to `end`. */
interface Edit {
  readonly start: number;
  readonly end: number;
  readonly text: string;
}

/**
 * @param file The path of the source, from the root of the repository.
 * @returns undefined if the table has no row for this file
 * @throws if a text does not occur exactly once
 */
export function transform(file: string, code: string, mutants = MUTANTS[file]): string | undefined {
  if (!mutants) return undefined;
  const edits = mutants.flatMap((mutant) => editsOf(mutant, locate(file, code, mutant)));
  // From the end, so that the other positions stay valid. At one position, earlier rows come first.
  return edits
    .toSorted((a, b) => a.start - b.start)
    .reduceRight((result, { start, end, text }) => result.slice(0, start) + text + result.slice(end), code);
}

function editsOf([rule, , replacement]: Mutant, [start, end]: readonly [number, number]): Edit[] {
  const bug = replacement.replaceAll(/\s+/g, " ");
  if (rule === ALWAYS) return [{ start, end, text: bug }];
  const insert = (at: number, text: string): Edit => ({ start: at, end: at, text });
  const isOff = `globalThis.holdfastDisabledRules?.has("${rule}")`;
  if (bug.endsWith(";")) return [insert(start, `if (${isOff}) { ${bug} } `)];
  return [insert(start, `(${isOff} ? (${bug}) : (`), insert(end, "))")];
}

/** Where the text begins and ends, without the context around `<<` and `>>`. */
function locate(file: string, code: string, [rule, text]: Mutant): readonly [number, number] {
  const pattern = (text.includes("<<") ? text : `<<${text}>>`)
    .replaceAll(/[$()*+.?[\\\]^{|}]/g, String.raw`\$&`)
    .replaceAll(" ", String.raw`\s+`)
    .replace("<<", "(")
    .replace(">>", ")");
  const found = [...code.matchAll(new RegExp(pattern, "dg"))];
  const range = found[0]?.indices?.[1];
  if (range && found.length === 1) return range;
  const advice =
    found.length === 0
      ? "quote the code as it is now, without types, and check that the replacement still fits"
      : "add context that makes it unique, as in `before <<text>> after`";
  throw new Error(
    `${file} has \`${text}\` ${found.length} times, and the row "${rule}" in ${FOLDER} needs it once. ` +
      `In that row, ${advice}. Then run: npm test -- mutants mutation -t "table|${rule}"`,
  );
}
