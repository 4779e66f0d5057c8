// Reads dates as databases and spreadsheets write them. `new Date` would read 01/02/2030 as January
// and in local time, so it only ever gets ISO 8601 with a zone.
//
// The order of day and month, and the unit of a Unix time, must be proved by the column.
import { typeOf } from "../json-types.ts";
import type { Reading } from "./rows.ts";

export type DateHabit = "day/month/year" | "month/day/year" | "seconds since 1970" | "milliseconds since 1970";

export interface DateColumn {
  /** What its values prove, each with the first that does. */
  readonly habits: ReadonlyMap<DateHabit, string>;
  readonly assume: (assumption: string) => void;
}

type Parts = Readonly<Record<string, string | undefined>>;
type Problem = { readonly problem: string };

const MONTHS = "january february march april may june july august september october november december".split(" ");
const WEEKDAY = "(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? )?";
const CLOCK = String.raw`(?<hour>\d\d?):(?<minute>\d\d)(?::(?<second>\d\d(?:\.\d+)?))?(?:\s?(?<half>[AP])M)?`;
const ZONE = String.raw`(?<zone>Z|UTC|GMT|(?<zoneHours>[-+]\d\d):?(?<zoneMinutes>\d\d)?)`;
const FORMS = [
  String.raw`(?<year>\d{4})[-/.](?<month>\d\d?)[-/.](?<day>\d\d?)`,
  String.raw`(?<left>\d\d?)[-/.](?<right>\d\d?)[-/.](?<year>\d{4}|\d\d)`,
  String.raw`${WEEKDAY}(?<day>\d\d?)\.?[- ](?<monthName>[a-z]{3,9})\.?[- ](?<year>\d{4}|\d\d)`,
  String.raw`${WEEKDAY}(?<monthName>[a-z]{3,9})\.? (?<day>\d\d?),? (?<year>\d{4})`,
].map((day) => new RegExp(`^${day}(?:(?:T|,? +)${CLOCK}(?: ?${ZONE})?)?$`, "i"));
const ZONED = new RegExp(String.raw`^\d{4}-\d\d-\d\d$|${CLOCK} ?${ZONE}`, "i");

const UNIX_TIME = /^-?\d{1,13}(?:\.\d+)?$/;
/** Both reach from 1973 to 2286. A shorter number may count days, as in Excel. */
const SECONDS = /^-?[1-9]\d{8,9}(?:\.\d+)?$/;
const MILLISECONDS = /^-?[1-9]\d{11,12}(?:\.\d+)?$/;

const NO_DATE: Problem = { problem: "is not a date such as 2030-12-31 or 2030-12-31T14:05Z" };
const ADVICE = "write dates as 2030-12-31";

export function dateHabitsOf(values: readonly unknown[]): Map<DateHabit, string> {
  const habits = new Map<DateHabit, string>();
  for (const value of values) {
    if (typeof value !== "string" && typeof value !== "number") continue;
    const text = String(value).trim();
    const habit = habitProvedBy(text);
    if (habit && !habits.has(habit)) habits.set(habit, text);
  }
  return habits;
}

function habitProvedBy(text: string): DateHabit | undefined {
  if (SECONDS.test(text)) return "seconds since 1970";
  if (MILLISECONDS.test(text)) return "milliseconds since 1970";
  const { left, right } = partsOf(text) ?? {};
  if (Number(left) > 12 && Number(right) <= 12) return "day/month/year";
  return Number(right) > 12 && Number(left) <= 12 ? "month/day/year" : undefined;
}

/** A day without a time begins in UTC, as for `new Date`. */
export function readDate(text: string, column: DateColumn): Reading {
  if (UNIX_TIME.test(text)) return readUnixTime(Number(text), column);
  const parts = partsOf(text);
  if (!parts) return NO_DATE;
  const day = dayOf(parts, column);
  if (typeof day !== "string") return day;
  const { hour, minute = "00", second = "00", zone, zoneHours = "+00", zoneMinutes = "00" } = parts;
  const date = new Date(`${day}T${twoDigits(hourOf(parts))}:${minute}:${second}${zoneHours}:${zoneMinutes}`);
  if (Number.isNaN(date.getTime())) return NO_DATE;
  if (hour !== undefined && zone === undefined) column.assume("times without a zone are read as UTC");
  return { value: date.toISOString() };
}

/** For a field that holds text such as 2030-12-31. */
export function readDay(text: string, column: DateColumn): Reading {
  const reading = readDate(text, column);
  if ("problem" in reading && reading !== NO_DATE) return reading;
  const [day, time] = "value" in reading ? String(reading.value).split("T") : [];
  return time === "00:00:00.000Z" ? { value: day } : { problem: "is not a day such as 2030-12-31" };
}

/** A day such as 2030-12-31 has one too: it begins in UTC. */
export function hasZone(text: string): boolean {
  return ZONED.test(text);
}

function partsOf(text: string): Parts | undefined {
  return FORMS.find((form) => form.test(text))?.exec(text)?.groups;
}

function dayOf(parts: Parts, column: DateColumn): string | Problem {
  const { year = "", monthName, left, right } = parts;
  if (year.length === 2) return { problem: `has a year without its century: ${ADVICE}` };
  let { day = left, month = right } = parts;
  if (monthName) month = String(MONTHS.findIndex((name) => name.startsWith(monthName.toLowerCase())) + 1);
  if (left !== undefined && Number(left) !== Number(right)) {
    const order = provedOf("day/month/year", "month/day/year", column);
    if (order === undefined) return { problem: `may begin with the day or the month: ${ADVICE}` };
    if (typeof order !== "string") return order;
    if (order === "month/day/year") [day, month] = [right, left];
  }
  const text = `${year}-${twoDigits(Number(month))}-${twoDigits(Number(day))}`;
  // `Date` would take 30 February for a day in March.
  return typeOf(`${text}T00:00:00.000Z`) === "date" ? text : NO_DATE;
}

function hourOf({ hour = "0", half }: Parts): number {
  if (half === undefined) return Number(hour);
  return Number(hour) > 12 ? NaN : (Number(hour) % 12) + (half.toUpperCase() === "P" ? 12 : 0);
}

function readUnixTime(time: number, column: DateColumn): Reading {
  const unit = provedOf("seconds since 1970", "milliseconds since 1970", column);
  if (typeof unit !== "string") return unit ?? NO_DATE;
  const value = new Date(Math.round(unit === "seconds since 1970" ? time * 1000 : time)).toJSON();
  return typeOf(value) === "date" ? { value } : NO_DATE;
}

function provedOf(one: DateHabit, other: DateHabit, { habits, assume }: DateColumn): DateHabit | Problem | undefined {
  if (habits.has(one) && habits.has(other))
    return {
      problem: `is in a column with both ${habits.get(one)} and ${habits.get(other)}, which look like ${one} and ${other}: ${ADVICE}`,
    };
  const proved = [one, other].find((habit) => habits.has(habit));
  if (proved) assume(`dates are read as ${proved}`);
  return proved;
}

function twoDigits(value: number): string {
  return String(value).padStart(2, "0");
}
