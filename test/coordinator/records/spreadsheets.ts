// Generates tables, and saves them as spreadsheets do in several locales.
import fc from "fast-check";

const TEXT = fc.string({
  unit: fc.constantFrom("a", "é", "5€", " ", "\xa0", ",", ";", "\t", '"', "\n", "\r\n", "007", "TRUE"),
  maxLength: 5,
});
const DATE = fc.date({ min: new Date(0), max: new Date("2100-01-01"), noInvalidDate: true });

const FIELDS = fc.record({
  name: TEXT,
  phone: fc.constantFrom("007", "491701234567"),
  age: fc.oneof(
    fc.constantFrom(0, 1234, 1.234, 0.125, 123456789012),
    fc.integer().map((cents) => cents / 100),
  ),
  active: fc.boolean(),
  createdAt: DATE.map((date) => `${date.toISOString().slice(0, 19)}.000Z`),
  born: DATE.map((date) => date.toISOString().slice(0, 10)),
  tags: fc.array(TEXT, { maxLength: 2 }),
});

/** The stored record from which the cells take their types. */
export const EXAMPLE = {
  id: "example",
  name: "Ann",
  phone: "x",
  age: 1,
  active: true,
  createdAt: new Date(0).toISOString(),
  born: "2000-01-01",
  tags: ["a"],
};
type Person = typeof EXAMPLE;
const NAMES = Object.keys(EXAMPLE) as (keyof Person)[];

const LOCALES = [
  { tag: "en-US", separator: ",", booleans: ["FALSE", "TRUE"] },
  { tag: "en-GB", separator: ",", booleans: ["f", "t"] },
  { tag: "nl-NL", separator: ";", booleans: ["ONWAAR", "WAAR"] },
  { tag: "de-DE", separator: ";", booleans: ["FALSCH", "WAHR"] },
  { tag: "de-CH", separator: ";", booleans: ["False", "True"] },
  { tag: "fr-FR", separator: ";", booleans: ["FAUX", "VRAI"] },
  { tag: "fr-FR", separator: ",", booleans: ["0", "1"] },
] as const;

const ENCODINGS = {
  "UTF-8": (text: string) => Buffer.from(text),
  "UTF-8 with a mark": (text: string) => Buffer.from(`\uFEFF${text}`),
  "UTF-16LE": (text: string) => Buffer.from(`\uFEFF${text}`, "utf16le"),
  "UTF-16BE": (text: string) => Buffer.from(`\uFEFF${text}`, "utf16le").swap16(),
  "Windows-1252": (text: string) =>
    Buffer.from(text.replaceAll("\u202f", "\xa0").replaceAll("’", "\x92").replaceAll("€", "\x80"), "latin1"),
};

const UTC = { timeZone: "UTC" };
const TIMES = {
  iso: (date: Date) => date.toISOString(),
  sql: (date: Date) => date.toISOString().slice(0, 19).replace("T", " "),
  india: (date: Date) => new Date(date.getTime() + 330 * 60_000).toISOString().replace("Z", "+05:30"),
  mail: (date: Date) => date.toUTCString(),
  local: (date: Date, tag: string) => date.toLocaleString(tag, UTC),
};

/** Whether some date has two meanings, and none shows which. */
function lacksOrder(dates: readonly string[]): boolean {
  const pairs = dates.map((date) => [Number(date.slice(5, 7)), Number(date.slice(8, 10))] as const);
  return pairs.every(([, day]) => day <= 12) && pairs.some(([month, day]) => month !== day);
}

/** What a spreadsheet does to a cell, so that its value cannot be recovered. */
const LOSSES: readonly (readonly [name: keyof Person, cell: (person: Person, tag: string) => string])[] = [
  ["phone", (_, tag) => `${(4.91701).toLocaleString(tag)}E+11`],
  ["age", (_, tag) => `${(1.2).toLocaleString(tag)}E+11`],
  ["id", () => "1E+15"],
  ["name", () => "#NAME?"],
  ["born", () => "31.12.30"],
  ["createdAt", () => "########"],
  ["createdAt", () => "45292"],
];

/** What puts a header among the records, and what the refusal says. */
const MISHAPS = {
  joined: /row \d+: repeats the header/,
  sorted: /row \d+: may be a record, but the header is below it/,
  "sorted, with a wrong cell": /row \d+: .*may be a record/,
  "sorted, with a short row": /row \d+: .*may be a record/,
};

const HABITS = fc.record({
  locale: fc.constantFrom(...LOCALES),
  encoding: fc.constantFrom(...(Object.keys(ENCODINGS) as (keyof typeof ENCODINGS)[])),
  times: fc.constantFrom(...(Object.keys(TIMES) as (keyof typeof TIMES)[])),
  title: fc.constantFrom([], [], ["Our users, by age; all of them"], ["Name", "Users"], ["5€ a café"]),
  lineEnd: fc.constantFrom("\n", "\r\n", "\r"),
  columns: fc.shuffledSubarray([...NAMES, "" as const, "" as const], { minLength: NAMES.length + 2 }),
  /** Before the header, and before each row. */
  emptyRows: fc.nat(2),
  flags: fc.subarray([
    "tabs",
    "sep=",
    "quote all",
    "grouping",
    "capitals",
    "underscores",
    "padding",
    "padding before separators",
    "no last line end",
    "bare empty rows",
    "no empty columns",
  ] as const),
  mishap: fc.oneof(
    { weight: 5, arbitrary: fc.constant(undefined) },
    { weight: 1, arbitrary: fc.constantFrom(...(Object.keys(MISHAPS) as (keyof typeof MISHAPS)[])) },
  ),
  /** In the last row. */
  loss: fc.oneof(
    { weight: 2, arbitrary: fc.constant(undefined) },
    { weight: 1, arbitrary: fc.constantFrom(...LOSSES) },
  ),
});

export interface Sheet {
  readonly records: readonly Person[];
  readonly text: string;
  readonly bytes: Buffer;
  /** What the import needs for these bytes. */
  readonly options: string;
  /** What the errors must say. */
  readonly refusal: RegExp | undefined;
  /** A number such as 1,234 may be refused. */
  readonly isAmbiguous: boolean;
}

export const SHEETS = fc
  .tuple(fc.array(FIELDS, { minLength: 1, maxLength: 4 }), HABITS)
  .map(([drawn, habits]): Sheet => {
    const { locale, encoding, lineEnd, emptyRows, loss, times, title, mishap } = habits;
    const flags = new Set(habits.flags);
    const records = drawn.map((fields, at) => ({ id: `00${at}`, ...fields }));
    const separator = flags.has("tabs") ? "\t" : locale.separator;
    const columns = habits.columns.filter((name) => name !== "" || !flags.has("no empty columns"));
    const cellOf = (person: Person, name: keyof Person): string => {
      const value = person[name];
      if (loss?.[0] === name && person === records.at(-1)) return loss[1](person, locale.tag);
      if (name === "createdAt") return TIMES[times](new Date(person.createdAt), locale.tag);
      if (name === "born" && times === "local") return new Date(person.born).toLocaleDateString(locale.tag, UTC);
      if (typeof value === "number") return value.toLocaleString(locale.tag, { useGrouping: flags.has("grouping") });
      if (typeof value === "boolean") return locale.booleans[value ? 1 : 0];
      return typeof value === "string" ? value : JSON.stringify(value);
    };
    const padding = flags.has("padding") && !flags.has("tabs") ? " " : "";
    const before = flags.has("padding before separators") ? padding : "";
    const touchesPadding = (cell: string): boolean =>
      (padding !== "" && cell.startsWith(" ")) || (before !== "" && cell.endsWith(" "));
    const quoted = (cell: string): string =>
      flags.has("quote all") || /["\r\n]/.test(cell) || cell.includes(separator) || touchesPadding(cell)
        ? `"${cell.replaceAll('"', '""')}"`
        : cell;
    const gap = Array.from({ length: emptyRows }, () => (flags.has("bare empty rows") ? [] : columns.map(() => "")));
    const names = columns.map((name) => (flags.has("underscores") ? name.replace("At", "_at") : name));
    const header = names.map((name) => (flags.has("capitals") ? name.toUpperCase() : name));
    const rowOf = (person: Person): string[] => columns.map((name) => name && cellOf(person, name));
    const first = rowOf({ ...EXAMPLE, id: "first", name: drawn[0]!.name, tags: drawn[0]!.tags });
    const rows = [
      ...(title.length > 0 ? [title] : []),
      ...(mishap === "sorted" ? [first] : []),
      ...(mishap === "sorted, with a wrong cell" ? [first.with(columns.indexOf("age"), "n/a")] : []),
      ...(mishap === "sorted, with a short row" ? [["first", "Ann"]] : []),
      header,
      ...records.map(rowOf),
      ...(mishap === "joined" ? [header] : []),
    ].flatMap((row) => [...gap, row]);
    const lines = [...rows, ...gap].map((row) => row.map(quoted).join(before + separator + padding));
    const text = [
      ...(flags.has("sep=") ? [`sep=${separator}`] : []),
      ...lines,
      ...(flags.has("no last line end") ? [] : [""]),
    ].join(lineEnd);
    // A date in another order than those above it refuses the column, from its first row on.
    const inColumn = `".* is in a column with both .*; also refused in rows? (?:.*\\D)?${rows.length}\\b`;
    const lost = loss && new RegExp(`row ${rows.length}: ${loss[0]} "|: ${loss[0]} ${inColumn}|: .* may be`);
    const isUnordered =
      times === "local" && (["born", "createdAt"] as const).some((name) => lacksOrder(records.map((one) => one[name])));
    const misplaced = mishap && (text.trimStart().startsWith("[") ? /not valid JSON/ : MISHAPS[mishap]);
    const isAmbiguous = records.some((person) => /^-?[1-9]\d{0,2}[.,]\d{3}$/.test(cellOf(person, "age")));
    const doubted = isAmbiguous ? /row \d+: (?:age ".*"|a skipped .*) may be/ : /row \d+: a skipped .*--yes/s;
    return {
      records,
      text,
      bytes: ENCODINGS[encoding](text),
      options: encoding === "Windows-1252" ? `--encoding ${encoding}` : "",
      refusal: misplaced ?? lost ?? (isUnordered ? /row \d+: .* may be/ : title.length > 1 ? doubted : undefined),
      isAmbiguous,
    };
  });
