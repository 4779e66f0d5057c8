// Words the constants of the source for the reference. Most of them are private to their module, so
// they are read from its text. The unit is in the constant's name.
import { readSources } from "../sources.ts";

type Units = readonly (readonly [size: number, name: string])[];

const SIZES: Units = [
  [1024 * 1024, " MiB"],
  [1024, " KiB"],
  [1, " bytes"],
];
const DURATIONS: Units = [
  [3_600_000, " h"],
  [1_000, " s"],
  [1, " ms"],
];
const COUNTS: Units = [[1, ""]];

const SOURCES = readSources();

/**
 * Such as `64 MiB`, `30 s` or `1,000`.
 * @param file The end of its path.
 */
export function figure(name: string, file = "shared/limits.ts"): string {
  const [source, other] = SOURCES.filter(({ path }) => path.replaceAll("\\", "/").endsWith(file));
  if (!source || other) throw new Error(`exactly one source file must end with ${file}`);
  const value = productOf(name, source.text);
  const units = name.includes("BYTES") ? SIZES : /_MS(?:_|$)/.test(name) ? DURATIONS : COUNTS;
  const unit = units.find(([size]) => value % size === 0);
  if (!unit) throw new Error(`${file} must define ${name} as a product of whole numbers`);
  return `${(value / unit[0]).toLocaleString("en-US")}${unit[1]}`;
}

function productOf(name: string, text: string): number {
  const definition = new RegExp(String.raw`\bconst ${name}(?:: number)? = (.+);`).exec(text)?.[1];
  const factors = definition?.split(" * ").map((factor) => Number(factor.replaceAll("_", ""))) ?? [NaN];
  return factors.reduce((product, factor) => product * factor);
}
