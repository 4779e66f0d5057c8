// Collects the answers of a build, in a form that is the same in every run.
//
// A feature is a name such as `KvClient.put` or `GET /keys ?limit`. `offer` takes those that are
// read from the build. `use` is called by the code that makes a request, never by a list of claims.
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

export type Json = null | boolean | number | string | Json[] | { [name: string]: Json };

export interface Report {
  readonly offered: readonly string[];
  /** Of the library's objects, such as `Lock.name`. A field that becomes a getter is nothing new. */
  readonly fields?: readonly string[];
  readonly answers: Readonly<Record<string, { readonly value: Json; readonly uses: readonly string[] }>>;
}

export const PATIENCE_MS = 60_000;
const POLL_MS_MAX = 50;
const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
/** The only TTL of the program. What remains of it is recorded as `<ttl in ms>` or `<ttl in s>`. */
export const TTL_MS = 10 * DAY_MS;
export const TTL_S = TTL_MS / 1_000;
export const FAR_FUTURE = new Date("2100-01-01T00:00:00Z");
/** Separates the name of a call from that of its odd value. */
export const ODD_MARK = " = ";
export const NON_ASCII = "é 日本 😀";

const offered = new Set<string>();
const answers: Record<string, Report["answers"][string]> = {};
export const fieldsSeen = new Set<string>();
const used = new Set<string>();
let readStore: ((key: string) => Promise<unknown>) | undefined;

/** While `asks` runs, an answer with the outcome `failed` also has what `read` finds changed. */
export async function readingAfterFailures(read: typeof readStore, asks: () => Promise<void>): Promise<void> {
  readStore = read;
  await asks().finally(() => (readStore = undefined));
}

function hasFailed(answer: unknown): answer is object {
  const { rejects, throws } = Object(answer) as Record<string, { readonly outcome?: string } | undefined>;
  return (rejects ?? throws)?.outcome === "failed";
}

export function offer(...features: string[]): void {
  for (const feature of features) offered.add(feature);
}

export function isOffered(feature: string): boolean {
  return offered.has(feature);
}

export function use(...features: string[]): void {
  for (const feature of features) used.add(feature);
}

export function report(): Report {
  return { offered: [...offered], fields: [...fieldsSeen], answers };
}

/**
 * Records what a call returns or throws. A name that is taken gets a number.
 * @param call Gets the name, which is a key that no other call uses.
 */
export async function ask(wanted: string, call: (key: string) => unknown): Promise<void> {
  let name = wanted;
  for (let count = 2; name in answers; count++) name = `${wanted} (${count})`;
  const before = await readStore?.(name);
  let answer: (value: unknown) => void = () => {};
  const answered = new Promise((resolve) => (answer = resolve));
  const timer = setTimeout(answer, 2 * PATIENCE_MS, "<never ends>");
  const crash = (error: unknown): void => answer({ endsTheProcess: error });
  process.on("uncaughtException", crash);
  void outcomeOf(() => call(name)).then(answer);
  const value = await answered;
  process.off("uncaughtException", crash);
  clearTimeout(timer);
  if (readStore && hasFailed(value)) {
    const after = await readStore(name);
    Object.assign(value, { afterFailure: isDeepStrictEqual(before, after) ? null : { before, after } });
  }
  answers[name] = { value: normalized(value), uses: [...used].sort() };
  used.clear();
}

/** Callers handle an exception and a rejection in different places, so the two are told apart. */
export async function outcomeOf(call: () => unknown): Promise<unknown> {
  try {
    return await Promise.resolve(call()).catch((error: unknown) => ({ rejects: error }));
  } catch (error) {
    return { throws: error };
  }
}

/** What programs pass by mistake, or get from a form. `never` fits every parameter. */
const ODD = Object.entries({
  undefined: undefined,
  null: null,
  NaN: NaN,
  Infinity: Infinity,
  zero: 0,
  negative: -1,
  fraction: TTL_MS - 0.5,
  "number as text": String(TTL_MS),
  "empty text": "",
  "non-ASCII text": NON_ASCII,
  true: true,
  "invalid Date": new Date(""),
  "empty array": [],
  "unknown option": { unknown: 1 },
}) as [string, never][];

/** Asks once for each odd value. In 0.5.0, a signal that is none can end the process later. */
export async function askOdd(name: string, call: (odd: never, key: string) => unknown): Promise<void> {
  const values = name.endsWith("with signal") ? ODD.slice(0, 2) : ODD;
  for (const [label, odd] of values) await ask(`${name}${ODD_MARK}${label}`, (key) => call(odd, key));
}

/** Asks with odd values for the options as a whole, and for each of the named ones. */
export async function askOddOptions(
  name: string,
  options: string,
  call: (options: never, key: string) => unknown,
): Promise<void> {
  await askOdd(`${name} with options`, call);
  for (const option of options.split(" "))
    await askOdd(`${name} with ${option}`, (odd, key) => call({ [option]: odd } as never, key));
}

/** Repeats a check until its result is truthy. An exception counts as not yet. */
export async function eventually<Result>(check: () => Result | Promise<Result>): Promise<NonNullable<Result>> {
  const deadline = performance.now() + PATIENCE_MS;
  for (let pauseMs = 1; ; pauseMs = Math.min(2 * pauseMs, POLL_MS_MAX)) {
    const result = await (async () => await check())().catch(() => undefined);
    if (result) return result;
    if (performance.now() > deadline) throw new Error(`this never held: ${String(check)}`);
    await sleep(pauseMs);
  }
}

export async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const found: Item[] = [];
  for await (const item of items) found.push(item);
  return found;
}

/** Names as the fields of an object, so that a later build may add some. */
export function namesOf(names: Iterable<string>): Record<string, true> {
  return Object.fromEntries([...names].sort().map((name) => [name, true]));
}

/** Whether these are empty, or have a value yet, depends on the speed of the machine. */
const BY_SPEED = /^(?:slow.*|entries|clients|reads|writes|hot.*|.*[hH]ints?|warnings|problems|.*AgoMs|.*Ms)$/;

/** For a document of measurements: its fields and their types. A list is its first item. */
export function shapeOf(value: unknown): Json {
  if (Array.isArray(value)) return value.slice(0, 1).map(shapeOf);
  if (value === null) return null;
  if (typeof value !== "object") return typeof value;
  const fields = Object.entries(value).filter(([name]) => !/\d{4}|^[\da-f-]{16,}$/.test(name));
  return Object.fromEntries(
    fields.map(([name, field]) => [name, BY_SPEED.test(name) && Array.isArray(field) ? "array" : shapeOf(field)]),
  );
}

/** Fields with wording for people, or with a value of one run. Only their type is recorded. */
const OF_ONE_RUN =
  /^(?:message|detail|title|advice|reason|cursor|server\.port|requestId|fencingToken|estimate|cluster|incarnation|epoch|operation|bytes\w+|(?!ttl)\w+Ms|ms|seconds)$/;

function normalized(value: unknown, field = ""): Json {
  if (value === undefined) return "<undefined>";
  if (value === null || typeof value === "boolean") return value;
  if (OF_ONE_RUN.test(field) && typeof value !== "object") return `<${typeof value}>`;
  if (typeof value === "number") return normalizedNumber(value);
  if (typeof value === "string") return normalizedText(value, field);
  if (typeof value === "bigint") return `<bigint ${value}>`;
  if (typeof value !== "object") return `<${typeof value}>`;
  if (value instanceof Date) return `<Date ${normalizedNumber(value.getTime())}>`;
  if (value instanceof Uint8Array) return `<bytes ${Buffer.from(value).toString("hex")}>`;
  if (Array.isArray(value)) return value.map((item) => normalized(item));
  const isPlain = [null, Object.prototype].includes(Object.getPrototypeOf(value) as object | null);
  const fields = Object.entries(isPlain ? value : { ...value, class: value.constructor.name });
  return Object.fromEntries(fields.map(([name, inner]) => [name, normalized(inner, name)]));
}

function normalizedNumber(value: number): number | string {
  if (!Number.isFinite(value)) return `<${value}>`;
  const isNear = (ms: number, wanted: number): boolean => Math.abs(ms - wanted) < HOUR_MS;
  if (isNear(value, TTL_MS)) return "<ttl in ms>";
  if (isNear(value * 1_000, TTL_MS)) return "<ttl in s>";
  if (isNear(value, FAR_FUTURE.getTime() - Date.now())) return "<ms until 2100>";
  const days = Math.round((value - Date.now()) / DAY_MS);
  return Math.abs(days) < 400 ? `<in ${days} days>` : value;
}

function normalizedText(text: string, field: string): string {
  if (/^\d{4}-\d\d-\d\dT[\d:.]+Z$/.test(text)) return `<ISO ${normalizedNumber(Date.parse(text))}>`;
  return (/version|etag/i.test(field) ? text.replace(/\d+\.\d+/, "<version>") : text)
    .replaceAll(process.cwd(), "<directory>")
    .replace(/127(?:\.\d+){3}:\d+/g, "<address>")
    .replace(/holdfast-app-[\w.-]+/g, "<token>")
    .replace(/[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}/g, "<uuid>");
}
