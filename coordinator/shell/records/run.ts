// Runs the command `records`: lists the collections, or opens one and runs an action on it.
import type { KvClient } from "../../../shared/client/client.ts";
import { rootOf, type StoredIndex } from "../../../shared/client/collections/model/format.ts";
import { firstEntries } from "../../../shared/client/collections/store/walk.ts";
import type { CommitOptions } from "../../../shared/client/values/options.ts";
import type { StandardSchema } from "../../../shared/client/values/schema.ts";
import { KvError } from "../../../shared/errors.ts";
import { DEADLINE_MS_MAX } from "../../../shared/limits.ts";
import { quotedKey } from "../../../shared/text.ts";
import { findCollections } from "../../records/definitions.ts";
import { collectionKeyOf, splitName } from "../../records/keys.ts";
import { openCollection } from "../../records/stored-collection.ts";
import type { RecordAction, RecordsRequest, Reply, ShellContext } from "../command.ts";
import { UsageError } from "../failure.ts";
import { countOf, safeText, tableLines } from "../text.ts";
import { type Action, checkCommand, commandFor, incompleteDefinition, type Target } from "./action.ts";
import { audit } from "./audit.ts";
import { deleteRecord, update } from "./change.ts";
import { dropIndex } from "./drop-index.ts";
import { exportRecords } from "./export.ts";
import { importRecords } from "./import.ts";
import { count, find, get, list } from "./read.ts";
import { restoreRecord } from "./restore.ts";
import { refusalReply } from "./schema.ts";
import { cut } from "./table.ts";
import { listTenants, mentionTenants } from "./tenants.ts";

const ACTIONS: Readonly<Record<RecordAction, (action: Action) => Promise<Reply>>> = {
  get,
  find,
  list,
  count,
  tenants: listTenants,
  update,
  delete: deleteRecord,
  restore: restoreRecord,
  check: (action) => audit(action, "check"),
  repair: (action) => audit(action, "repair"),
  "drop-index": dropIndex,
  export: exportRecords,
  import: importRecords,
};

export async function runRecords(
  context: ShellContext,
  { name, action, words, args }: RecordsRequest,
  kv: KvClient,
  limits: CommitOptions,
  schema: StandardSchema | undefined,
): Promise<Reply> {
  context.reached({ writes: false });
  const grant = await context.grant();
  const { prefix = grant && !grant.hidden ? grant.prefix : "", tenant } = args.options;
  if (name === undefined) return await listCollections(context, kv, prefix, limits);
  const target = { name, prefix, tenant };
  checkName(target);
  let invalid = 0;
  const collection = await openCollection(kv, name, { prefix, tenant, schema, onInvalid: () => invalid++, ...limits });
  if (!collection) throw await noDefinition(kv, target, action, limits);
  const call = { context, target, collection, words, args };
  const reply = await ACTIONS[action](call).catch(async (error: unknown) => {
    if (error instanceof KvError && error.code === "NOT_FOUND") await mentionTenants(call);
    const refusal = action === "get" || action === "find" ? refusalReply(call, error) : undefined;
    if (refusal) return refusal;
    throw collection.explained(error);
  });
  if (invalid === 0) return reply;
  context.warn(`Warning: left out ${countOf(invalid, "invalid or damaged record")}. See ${checkCommand(call)}.`);
  return { ...reply, json: { ...reply.json, invalid }, status: 1 };
}

function checkName({ name, prefix = "", tenant }: Target): void {
  if (splitName(name)?.prefix === "") return;
  const meant = splitName(prefix + name.replace(/:$/, ""));
  const hint = meant ? `did you mean ${commandFor({ ...meant, tenant })}?` : "`records` lists them";
  throw new UsageError(`${quotedKey(name)} is not the name of a collection`, { hint });
}

/** A partial restore or import may have brought records without their definition. */
async function noDefinition(
  kv: KvClient,
  target: Target,
  action: RecordAction,
  limits: CommitOptions,
): Promise<KvError> {
  const { name, prefix = "" } = target;
  const [first] = await firstEntries(kv, { prefix: prefix + rootOf(name), ...limits }, 1);
  const found = first && collectionKeyOf(first.key);
  const advice = action === "import" ? "the application's prepare() creates it" : "`records` lists them";
  if (!found || found.prefix + found.name !== prefix + name)
    return new KvError("NOT_FOUND", `there is no collection ${prefix}${name}; ${advice}`);
  return incompleteDefinition(target);
}

async function listCollections(
  context: ShellContext,
  kv: KvClient,
  prefix: string,
  limits: CommitOptions,
): Promise<Reply> {
  const { collections, partial } = await findCollections(
    kv,
    prefix,
    (request) => context.call<"usage">({ ...request, timeoutMs: DEADLINE_MS_MAX }),
    limits,
  );
  const described = collections.map(({ name, indexes }) => ({ name, indexes: indexes.map(describe) }));
  const rows = described.flatMap(({ name, indexes }) =>
    indexes.length === 0 ? [[name, "", ""]] : indexes.map((index) => [name, index.name, fieldsText(index)]),
  );
  const safeRows = rows.map((row) => row.map(safeText));
  const [head = "", ...lines] = tableLines(["collection", "index", "fields"], safeRows, context.style);
  const columns = context.isTerminal ? context.columns : Infinity;
  return {
    lines: rows.length === 0 ? [] : [head, ...lines.map((line) => cut(line, columns))],
    notes: [
      ...(rows.length === 0 ? ["No collections. Those below a prefix need --prefix; `usage` lists the prefixes."] : []),
      ...(partial ? ["This list may be partial. You can also name a collection that it lacks."] : []),
    ],
    json: { status: "ok", collections: described, partial },
  };
}

interface DescribedIndex extends Pick<StoredIndex, "name" | "unique" | "ready"> {
  readonly by: readonly string[];
  readonly sort: readonly string[];
}

function describe({ name, unique, by, sort, ready }: StoredIndex): DescribedIndex {
  return { name, unique, by: by.map(({ field }) => field), sort: sort.map(({ field }) => field), ready };
}

function fieldsText({ unique, by, sort, ready }: DescribedIndex): string {
  return [
    ...(ready ? [] : ["not built yet"]),
    ...(by.length > 0 ? [`${unique ? "unique" : "by"} ${by.join(", ")}`] : []),
    ...(unique ? [] : [`sorted by ${sort.join(", ") || "id"}`]),
  ].join("; ");
}
