// The function of a live query reads shelves at random, and returns what it has asked and seen.
// Each such reading can be repeated on the true contents of its shelf.
import type { KvClient, Transaction } from "../../../../shared/client/client.ts";
import { monotonicMs } from "../../../../shared/process/clock.ts";
import { toArray } from "../../../support/to-array.ts";
import { between, chance, pick, type Random } from "../../world/random.ts";
import { type Contents, EXPIRING, groupOf, GROUPS, isRecord, itemsOf, KEYS, RECORDS, ROWS } from "./shelf.ts";

interface Page {
  readonly reverse: boolean;
  readonly limit: number;
}

export type Question = { readonly shelf: string } & (
  | { readonly kind: "get"; readonly name: string }
  | ({ readonly kind: "scan"; readonly from: string; readonly to: string | undefined } & Page & ScanWay)
  | ({ readonly kind: "list"; readonly group: string } & Page)
  | { readonly kind: "count"; readonly group: string }
);

interface ScanWay {
  readonly values: boolean;
  readonly pageKeys: number;
}

export interface Reading {
  readonly question: Question;
  readonly seen: string;
}

const ROWS_PREFIX = "rows:~";

export function drawQuestion(random: Random, shelves: readonly string[]): Question {
  const [shelf, group] = [pick(random, shelves)!, pick(random, GROUPS)!];
  const page = { reverse: chance(random, 0.5), limit: between(random, 1, 5) };
  const kind = pick(random, ["get", "get", "get", "scan", "list", "count"] as const)!;
  if (kind === "get")
    return { shelf, kind, name: pick(random, [...KEYS, ...EXPIRING, ...EXPIRING, ...ROWS, ...RECORDS])! };
  if (kind !== "scan") return { shelf, kind, group, ...page };
  const [from, to] = [pick(random, ["", "", "2", "3"])!, pick(random, [undefined, undefined, "3", "6"])];
  return { shelf, kind, from, to, ...page, values: chance(random, 0.5), pageKeys: between(random, 1, 6) };
}

/** A scan of many rows, and one of a part of them, in any order. */
export function drawOverlappingScans(random: Random, shelf: string): Question[] {
  const scan = (from: string, to: string | undefined): Question => {
    const way = { reverse: chance(random, 0.5), values: chance(random, 0.3), pageKeys: pick(random, [3, 10, 10])! };
    return { shelf, kind: "scan", from, to, limit: ROWS.length, ...way };
  };
  const from = between(random, 0, 3);
  const scans = [scan("", pick(random, [undefined, "7"])), scan(`${from}`, `${from + between(random, 1, 2)}`)];
  return chance(random, 0.5) ? scans : scans.reverse();
}

/** As a list up to `new Date()`: its end is new in every run, and passes a row now and then. */
export function scanUpToNow(shelf: string, reverse: boolean): Question {
  const to = ((monotonicMs() / 500) % ROWS.length).toFixed(4);
  return { shelf, kind: "scan", from: "", to, reverse, limit: 3, values: true, pageKeys: 3 };
}

export async function ask(kv: KvClient, tx: Transaction, question: Question): Promise<Reading> {
  return { question, seen: await answerOfStore(kv, tx, question) };
}

async function answerOfStore(kv: KvClient, tx: Transaction, question: Question): Promise<string> {
  const { shelf } = question;
  const items = itemsOf(kv).tenant(shelf);
  switch (question.kind) {
    case "get": {
      const { name } = question;
      return `${isRecord(name) ? (await items.get(name, { tx }))?.step : (await tx.get(shelf + name))?.text()}`;
    }
    case "scan": {
      const { from, to, reverse, limit, values, pageKeys } = question;
      const options = { prefix: shelf + ROWS_PREFIX, from, to, reverse, limit, pageKeys };
      if (!values) return (await toArray(tx.scan(options))).map((key) => key.slice(shelf.length)).join();
      const entries = await toArray(tx.scan({ ...options, values }));
      return entries.map((entry) => `${entry.key.slice(shelf.length)}=${entry.text()}`).join();
    }
    case "list": {
      const { group, reverse, limit } = question;
      const page = await items.list("group", { group }, { tx, reverse, limit });
      return page.items.map(({ id, step }) => `${id}=${step}`).join();
    }
    case "count":
      return `${await items.count("group", { group: question.group }, { tx })}`;
  }
}

export function answerOf(contents: Contents, question: Question): string {
  if (question.kind === "get") return `${contents.get(question.name)}`;
  const matches = (name: string): boolean =>
    question.kind === "scan"
      ? name >= ROWS_PREFIX + question.from && name < ROWS_PREFIX + (question.to ?? "~")
      : isRecord(name) && groupOf(contents.get(name)!) === question.group;
  const names = [...contents.keys()].filter(matches).sort();
  if (question.kind === "count") return `${names.length}`;
  const page = (question.reverse ? names.reverse() : names).slice(0, question.limit);
  const hasValues = question.kind === "list" || question.values;
  return page.map((name) => (hasValues ? `${name}=${contents.get(name)}` : name)).join();
}
