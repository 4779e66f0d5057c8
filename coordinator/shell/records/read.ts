// The actions get, find, list and count. A terminal gets a table or indented JSON, and a pipe one
// record a line.
import { KvError } from "../../../shared/errors.ts";
import { LIST_LIMIT_MAX } from "../../../shared/limits.ts";
import { quotedKey, shellWord } from "../../../shared/text.ts";
import type { PlainRecord, Selection } from "../../records/stored-collection.ts";
import type { Reply, ShellContext } from "../command.ts";
import { UsageError } from "../failure.ts";
import { numberOption } from "../parse.ts";
import { escaped, jsonText } from "../text.ts";
import { type Action, commandFor, type Target } from "./action.ts";
import { recordTable } from "./table.ts";
import { mentionTenants } from "./tenants.ts";

export async function get({ context, target, collection, words: [id = ""] }: Action): Promise<Reply> {
  const record = await collection.records.get(id, collection.limits);
  if (!record) throw noRecord(target, quotedKey(id));
  return recordReply(context, record);
}

export async function find(action: Action): Promise<Reply> {
  const { context, target, collection, words } = action;
  const selection = selectionOf(action);
  const { name, unique } = collection.index(selection.index ?? "");
  if (!unique)
    throw new UsageError(`the index ${name} is not unique`, { hint: `use ${commandFor(target, "list", ...words)}` });
  const [record] = (await collection.page(selection)).items;
  if (!record) throw noRecord(target, `with that ${name}`);
  return recordReply(context, record);
}

export async function list(action: Action): Promise<Reply> {
  const { context, collection, args } = action;
  const { items, next } = await collection.page({
    ...selectionOf(action),
    limit: numberOption(args, "limit", { min: 1, max: LIST_LIMIT_MAX }),
    after: args.options["after"],
    reverse: "reverse" in args.options,
  });
  const json = { status: "ok", items, next };
  if (items.length === 0 && !("after" in args.options)) await mentionTenants(action);
  if (items.length === 0) return { lines: [], notes: ["No records."], json };
  const notes = next === undefined ? [] : [`For the next page, add \`--after ${escaped(shellWord(next))}\``];
  return { lines: context.isTerminal ? recordTable(items, context) : items.map(jsonText), notes, json };
}

export async function count(action: Action): Promise<Reply> {
  const counted = await action.collection.count(selectionOf(action));
  if (counted === 0) await mentionTenants(action);
  return { lines: [String(counted)], json: { status: "ok", count: counted } };
}

export function noRecord({ name, tenant }: Target, which: string): KvError {
  const where = tenant === undefined ? "" : ` in the tenant ${quotedKey(tenant)}`;
  return new KvError("NOT_FOUND", `${name} has no record ${which}${where}`);
}

export function recordReply({ isTerminal }: ShellContext, record: PlainRecord): Reply {
  const text = JSON.stringify(record, undefined, isTerminal ? 2 : 0);
  return { lines: text.split("\n").map(escaped), json: { status: "ok", record } };
}

/** @throws UsageError, KvError BAD_REQUEST or NOT_READY */
function selectionOf({ collection, words: [index, ...pairs] }: Action): Selection {
  if (index === undefined) return {};
  const wanted = collection.index(index).by.map(({ field }) => `${field}=<value>`);
  const hint = `the index ${index} takes ${wanted.join(" ") || "no values"}`;
  const values = new Map<string, string>();
  for (const pair of pairs) {
    const [, field, value = ""] = /^([^=]+)=(.*)$/s.exec(pair) ?? [];
    if (field === undefined) throw new UsageError(`${quotedKey(pair)} names no field`, { hint });
    if (values.has(field)) throw new UsageError(`${quotedKey(field)} has two values`, { hint });
    values.set(field, value);
  }
  return { index, values: Object.fromEntries(values) };
}
