// The command records: its actions, and the words and options of each. They run in ../records/,
// because they need the client library.
import {
  type Arguments,
  type CommandSpec,
  RECORD_ACTIONS,
  type RecordAction,
  type RecordsRequest,
} from "../command.ts";
import { nearest } from "../complete.ts";
import { UsageError } from "../failure.ts";
import { checkEncoding, ENCODING } from "../import/encoding.ts";
import { safeKey, truncate } from "../text.ts";
import { YES } from "./delete-prefix.ts";

interface ActionSpec {
  readonly usage: string;
  readonly help: string;
  readonly words: readonly [min: number, max: number];
  /** Besides --prefix and --tenant. */
  readonly options?: readonly string[];
  readonly writes?: true;
  /** Then it refuses --tenant. */
  readonly coversAllTenants?: true;
}

const WRITES = { options: [YES.name], writes: true } as const;
const WRITES_FIELDS = { options: [YES.name, "schema"], writes: true } as const;

const ACTIONS: Readonly<Record<RecordAction, ActionSpec>> = {
  get: { usage: "<id>", help: "one record", words: [1, 1], options: ["schema"] },
  find: {
    usage: "<index> <field=value…>",
    help: "one record, by a unique index",
    words: [1, Infinity],
    options: ["schema"],
  },
  list: {
    usage: "[index] [field=value…]",
    help: "a page; without an index, in no order",
    words: [0, Infinity],
    options: ["limit", "after", "reverse", "schema"],
  },
  count: { usage: "[index] [field=value…]", help: "the number of records", words: [0, Infinity], options: ["schema"] },
  tenants: { usage: "", help: "those that have records", words: [0, 0], coversAllTenants: true },
  update: { usage: "<id> '<json>'", help: "replace these fields", words: [2, 2], ...WRITES_FIELDS },
  delete: { usage: "<id>", help: "also a damaged record", words: [1, 1], ...WRITES },
  restore: {
    usage: "<id> --from <folder>",
    help: "one record, from a backup",
    words: [1, 1],
    options: ["from", "at", YES.name],
    writes: true,
  },
  check: { usage: "", help: "compare the records with the indexes", words: [0, 0], options: ["schema"] },
  repair: { usage: "", help: "mend the indexes", words: [0, 0], ...WRITES },
  "drop-index": {
    usage: "<index>",
    help: "one that no code declares any more",
    words: [1, 1],
    coversAllTenants: true,
    ...WRITES,
  },
  export: { usage: "<file>", help: ".ndjson, .json or .csv; - is standard output", words: [1, 1], options: ["force"] },
  import: {
    usage: "<file>",
    help: "check the whole file, and insert it",
    words: [1, 1],
    options: [...WRITES_FIELDS.options, ENCODING.name],
    writes: true,
  },
};

export const RECORDS: CommandSpec = {
  name: "records",
  group: "data",
  forApps: true,
  args: [
    { name: "name", kind: "collection", optional: true },
    { name: "action", kind: "action", optional: true, rest: true },
  ],
  options: [
    { name: "tenant", value: "name", help: "the records of this tenant" },
    { name: "prefix", value: "prefix", help: "the prefix of a client or an application, such as shop/" },
    { name: "schema", value: "module", help: "use your schema, as in collections.ts#User" },
    { name: "limit", value: "n", help: "list this many records; default: 20" },
    { name: "after", value: "cursor", help: "list the next page" },
    { name: "reverse", help: "list in descending order" },
    { name: "force", help: "let export replace its file" },
    ENCODING,
    { name: "from", value: "folder", help: "the backup from which to restore" },
    { name: "at", value: "time", help: "as for restore; default: the last mark with the record" },
    { ...YES, help: "do not ask, as before a change of type or a replacement" },
  ],
  help: "read and change the records of a collection",
  details: [
    "Without a name, it lists the collections. The actions keep all indexes right:",
    ...RECORD_ACTIONS.map((action) => `  ${usageOf(action).padEnd(30)}${ACTIONS[action].help}`),
  ],
  examples: [
    "records users find email email=ann@example.org",
    "records issues list board status=todo --reverse",
    `records users update 17 '{"bio":"x"}'`,
    "records users import users.csv --schema collections.ts",
  ],
  writes: true,
  onlyReads: (args) => !ACTIONS[actionIn(args) ?? "list"].writes,
  run: async (context, args) => {
    const request = requestOf(args);
    await checkEncoding(args.options);
    return await context.records(context, request);
  },
};

function usageOf(action: RecordAction): string {
  return `${action} ${ACTIONS[action].usage}`.trim();
}

function actionIn({ words: { action = "list" } }: Arguments): RecordAction | undefined {
  return RECORD_ACTIONS.find((known) => known === action.toLowerCase());
}

/** @throws UsageError */
function requestOf(args: Arguments): RecordsRequest {
  const { name } = args.words;
  const action = actionIn(args);
  if (action === undefined) throw unknownAction(args);
  const {
    words: [min, max],
    options = [],
    coversAllTenants,
  } = ACTIONS[action];
  const { rest: words = [] } = args;
  if (words.length < min || words.length > max)
    throw new UsageError(words.length < min ? "a word is missing" : "too many words", {
      hint: `usage: records <name> ${usageOf(action)}`,
    });
  const allowed = name === undefined ? ["prefix"] : ["prefix", ...(coversAllTenants ? [] : ["tenant"]), ...options];
  const other = Object.keys(args.options).find((option) => !allowed.includes(option));
  if (other !== undefined)
    throw new UsageError(`--${other} does not work ${name === undefined ? "without a collection" : `with ${action}`}`);
  if (action === "restore" && !args.options["from"])
    throw new UsageError("the backup's folder is missing", { hint: `usage: records <name> ${usageOf(action)}` });
  return { name, action, words, args };
}

function unknownAction({ words: { name, action = "" } }: Arguments): UsageError {
  const shown = safeKey(truncate(action, 40));
  const isSwapped = RECORD_ACTIONS.some((known) => known === name);
  const meant = isSwapped ? `records ${shown} ${name}` : nearest(action, RECORD_ACTIONS);
  const hint = meant === undefined ? `use ${RECORD_ACTIONS.join(", ")}` : `did you mean ${meant}?`;
  return new UsageError(`records has no action ${shown}`, { hint });
}
