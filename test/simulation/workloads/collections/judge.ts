// Judges one round of a tenant: concurrent programs, and queries beside and after them.
//
// SQLite tries every order of the programs. One must give the same results, and end with the stored
// records. A program with an unknown outcome runs whole or not at all, and a record that is due may
// expire between any two. A query may have seen any state on the way of such an order. If its range
// is the same in all of them, its answer must be SQLite's. Otherwise the promises of `list` apply.
// The writes that one client has queued for a record keep their order.
import { isDeepStrictEqual } from "node:util";
import type { Answer } from "./library-calls.ts";
import type { Program, Query } from "./programs.ts";
import { DEFAULT_RANK, shown } from "./releases.ts";
import type { Period, Row, SqliteTable } from "./sqlite-table.ts";

export interface Executed {
  readonly program: Program;
  /** Undefined: the outcome is unknown. */
  readonly results: readonly string[] | undefined;
}

export interface Answered {
  readonly query: Query;
  readonly answer: Answer;
  /** Otherwise it began after all programs had ended. */
  readonly isConcurrent: boolean;
}

export interface Round {
  readonly before: readonly Row[];
  readonly executed: readonly Executed[];
  readonly answered: readonly Answered[];
  readonly after: readonly Row[];
  readonly period: Period;
  /** Undefined: their index is incomplete, so a duplicate may be refused or stored. */
  readonly enforcesCodes: boolean | undefined;
}

export interface Verdict {
  /** The ids of the records that may have shared a code at some time. */
  readonly duplicates: readonly string[];
  /** The queries that had only one right answer, with at least one record. */
  readonly exact: readonly Query[];
}

interface State {
  /** For each query that may have seen it. */
  readonly ranges: readonly (readonly Row[] | undefined)[];
  readonly duplicates: readonly string[];
}

/** @throws Error with the violation */
export function judge(table: SqliteTable, round: Round): Verdict {
  const states = possibleStates(table, round);
  const violation = (text: string): Error => new Error(`${text}\n${described(round)}`);
  if (states.length === 0) throw violation("in no order does SQLite give these results and records");
  const duplicates = [...new Set(states.flatMap((state) => state.duplicates))];
  // The first state may have a duplicate that had expired before the build.
  if (round.enforcesCodes === true && states.every((state) => state.duplicates.length > 0))
    throw violation("a ready unique index has duplicates");
  const exact: Query[] = [];
  for (const [number, { query, answer }] of round.answered.entries()) {
    const ranges = states.map((state) => state.ranges[number]).filter((range) => range !== undefined);
    const wrong = wrongIn(query, answer, ranges);
    if (wrong !== undefined) throw violation(`${JSON.stringify(query)} ${wrong}: ${JSON.stringify(answer)}`);
    if (ranges.every((range) => range.length > (query.offset ?? 0) && isDeepStrictEqual(range, ranges[0])))
      exact.push(query);
  }
  return { duplicates, exact };
}

function possibleStates(table: SqliteTable, round: Round): State[] {
  const states: State[] = [];
  const visited = new Map<string, boolean>();
  const leadsToEnd = (left: readonly Executed[]): boolean => {
    const rows = table.rows();
    const key = JSON.stringify([left.map((each) => round.executed.indexOf(each)), rows]);
    const known = visited.get(key);
    if (known !== undefined) return known;
    const isSettled = left.length === 0;
    const ways = [isSettled && areStored(rows, round.after)];
    for (const next of left) {
      if (isQueued(next) && next !== left.find(isQueued)) continue;
      const others = left.filter((other) => other !== next);
      if (!next.results) ways.push(leadsToEnd(others));
      for (const enforced of enforcements(round, next))
        ways.push(table.tentatively(() => agrees(table, round, next, enforced) && leadsToEnd(others)));
    }
    for (const { id, expiry } of rows)
      if (expiry && expiry.earliest <= round.period.latest)
        ways.push(table.tentatively(() => table.delete(id) && leadsToEnd(left)));
    const isPossible = ways.includes(true);
    visited.set(key, isPossible);
    if (isPossible) {
      const ranges = round.answered.map(({ query, isConcurrent }) =>
        isSettled || isConcurrent ? table.range(query) : undefined,
      );
      states.push({ ranges, duplicates: table.duplicates() });
    }
    return isPossible;
  };
  table.tentatively(() => {
    for (const row of round.before) table.add(row);
    leadsToEnd(round.executed);
  });
  return states;
}

function isQueued({ program, results }: Executed): boolean {
  return program.runs === "queued" && results !== undefined;
}

/** The possible answers to whether each call would be refused for a duplicate code. */
function enforcements({ enforcesCodes }: Round, { program: { calls }, results }: Executed): boolean[][] {
  if (enforcesCodes !== undefined) return [calls.map(() => enforcesCodes)];
  if (results) return [results.map((result) => result === "duplicate code")];
  return Array.from({ length: 2 ** calls.length }, (_, bits) => calls.map((_call, at) => (bits >> at) % 2 === 1));
}

function agrees(table: SqliteTable, { period }: Round, executed: Executed, enforced: readonly boolean[]): boolean {
  const { release, calls } = executed.program;
  const wanted = calls.map((call, at) => table.execute(call, { release, period, enforcesCodes: enforced[at]! }));
  table.expire(period);
  return isDeepStrictEqual(executed.results ?? wanted, wanted);
}

function areStored(rows: readonly Row[], stored: readonly Row[]): boolean {
  const matches = ({ record, expiry }: Row, other: Row): boolean => {
    if (shown("new", record) !== shown("new", { rank: DEFAULT_RANK, ...other.record })) return false;
    if (!expiry || !other.expiry) return expiry === other.expiry;
    return expiry.earliest <= other.expiry.earliest && other.expiry.latest <= expiry.latest;
  };
  return rows.length === stored.length && rows.every((row) => stored.some((other) => matches(row, other)));
}

/** @param ranges SQLite's answer in each state that the query may have seen. */
function wrongIn(query: Query, answer: Answer, ranges: readonly (readonly Row[])[]): string | undefined {
  const { offset = 0 } = query;
  const occupied = ranges.map((range) => range.map((row) => placesIn(query, row)));
  const places = new Set(occupied.flat().map(String)).size;
  const isKept = (place: string): boolean => occupied.every((range) => range.flat().includes(place));
  const steady: unknown[] = ranges[0]!.filter((row) => placesIn(query, row).some(isKept)).map(({ id }) => id);
  const count = typeof answer === "number" ? answer : answer.flat().length;
  const [least, most] = [Math.max(0, steady.length - offset), Math.max(0, places - offset)];
  if (count < least || count > most) return `should have ${least} to ${most} records`;
  if (typeof answer === "number") return undefined;

  const matching = new Set(ranges.flat().map(({ record }) => shown(query.release, record)));
  if (answer.flat().some((item) => !matching.has(shown(query.release, item)))) return "has an item that never matched";
  const pages = answer.map((items) => items.map(({ id }) => id));
  const listed = pages.flat().filter((id) => steady.includes(id));
  // The offset may also have counted records that have moved.
  const skipped = steady.length - listed.length;
  const skippedMin = Math.min(steady.length, offset - (places - steady.length));
  if (skipped < skippedMin || skipped > offset || !isDeepStrictEqual(listed, steady.slice(skipped)))
    return `should have ${JSON.stringify(steady)} from the offset on, once and in this order`;
  if (pages.some((ids) => new Set(ids).size < ids.length)) return "has a record twice on one page";
  if (query.kind !== "list") return undefined;

  const last = pages.pop()!;
  if (last.length > query.limit || pages.some((ids) => ids.length !== query.limit)) return "has a wrong page size";
  if (pages.length > 0 && last.length === 0 && count === most) return "has a next without a further record";
  return undefined;
}

/** Its position in each of the query's groups that has it. */
function placesIn({ where, sort }: Query, { record }: Row): string[] {
  let places = [sort.map((field) => record[field])];
  for (const [field, wanted] of Object.entries(where)) {
    const values = [record[field]].flat();
    const groups = [wanted].flat().filter((value) => (values.length > 0 ? values.includes(value) : value === null));
    places = places.flatMap((place) => [...new Set(groups)].map((group) => [...place, group]));
  }
  return places.map((place) => JSON.stringify(place));
}

function described({ before, executed, after, period, enforcesCodes }: Round): string {
  return Object.entries({ round: [{ ...period, enforcesCodes }], before, executed, after })
    .flatMap(([name, items]) => items.map((item) => `  ${name}: ${JSON.stringify(item)}`))
    .join("\n");
}
