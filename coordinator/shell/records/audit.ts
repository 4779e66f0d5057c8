// The actions check and repair. They end with status 1 while a problem remains, and name the
// command for it.
import type { CollectionProblem } from "../../../shared/client/collections/model/types.ts";
import { KvError } from "../../../shared/errors.ts";
import { COLLECTION_PROBLEMS_MAX } from "../../../shared/limits.ts";
import { hiddenPrefix } from "../../../shared/model/applications.ts";
import { quotedKey, shellWord } from "../../../shared/text.ts";
import type { Reply } from "../command.ts";
import { countOf, escaped } from "../text.ts";
import { type Action, checkCommand, commandFor, incompleteDefinition } from "./action.ts";
import { noteMissingSchema } from "./schema.ts";
import { HALF_TRANSACTION } from "../../../shared/client/collections/store/damage-advice.ts";

const TERMINAL_PROBLEMS_MAX = 20;

type Mode = "check" | "repair";

export async function audit(action: Action, mode: Mode): Promise<Reply> {
  const { context, collection } = action;
  if (mode === "repair") context.reached({ writes: true, isBegun: true, report: { text: "You can run it again." } });
  const { records, problems } = await walk(action, mode);
  const isCut = problems.length >= COLLECTION_PROBLEMS_MAX;
  const mendable = problems.filter(isMendable);
  // A full list may lack the problems that remain.
  const found = mode === "repair" && isCut ? (await walk(action, "check")).problems : problems;
  const others = found.filter((problem) => !isMendable(problem));
  const remaining = mode === "repair" ? others : [...others, ...mendable];
  const shown = context.isTerminal ? remaining.slice(0, TERMINAL_PROBLEMS_MAX) : remaining;
  const [verb, { length }] = mode === "repair" ? ["mended", mendable] : ["found", problems];
  const rest = mode === "repair" && others.length > 0 ? ` Not mended: ${others.length}.` : "";
  const causes = await Promise.all(shown.map((problem) => collection.whyInvalid(problem)));
  if (mode === "check") noteMissingSchema(action);
  return {
    lines: [
      ...shown.map((problem, at) => escaped(problemText(problem) + (causes[at] ? `: ${causes[at]}` : ""))),
      ...(shown.length < remaining.length ? [`… and ${remaining.length - shown.length} more`] : []),
      `Checked ${countOf(records, "record")}, and ${verb} ${isCut ? "at least " : ""}${countOf(length, "problem")}.${rest}`,
    ],
    notes: [...(await adviceFor(action, others)), ...(remaining.length > 0 ? [nextStep(action, remaining)] : [])],
    json: { status: "ok", records, problems: remaining, ...(mode === "repair" && { mended: mendable }) },
    status: remaining.length > 0 ? 1 : 0,
  };
}

async function walk(
  { context, target, collection }: Action,
  mode: Mode,
): Promise<{ readonly records: number; readonly problems: readonly CollectionProblem[] }> {
  let records = 0;
  // A large group of an index has many pages without a record.
  let pages = 0;
  const onProgress = (progress: { readonly records: number }): void => {
    ({ records } = progress);
    context.progress(`${mode}: ${countOf(records, "record")}, ${countOf(++pages, "page")} of keys`);
  };
  try {
    const problems = await collection.records[mode]({ onProgress, ...collection.limits });
    return { records, problems };
  } catch (error) {
    if (!(error instanceof KvError) || error.code !== "NOT_READY") throw error;
    context.reached({ writes: false });
    throw incompleteDefinition(target);
  }
}

function isMendable({ kind }: CollectionProblem): boolean {
  return kind === "missing" || kind === "stray";
}

function problemText({ kind, key, id = "", tenant, index, damaged }: CollectionProblem): string {
  if (kind === "stray") return `${damaged ? "damaged" : kind}: the index entry ${quotedKey(key)}`;
  const record = `the record ${quotedKey(id)}${tenant === undefined ? "" : ` of the tenant ${quotedKey(tenant)}`}`;
  return `${damaged ? "damaged" : kind}: ${record}${index === undefined ? "" : ` in the index ${index}`}`;
}

async function adviceFor(
  { context, target, collection }: Action,
  problems: readonly CollectionProblem[],
): Promise<string[]> {
  // Only an operator can restore, and sees the prefix that a token hides.
  const wholePrefix = hiddenPrefix(await context.grant()) + (target.prefix ?? "");
  const remove = ({ id = "", tenant }: CollectionProblem): string => commandFor({ ...target, tenant }, "delete", id);
  const restore = ({ key }: CollectionProblem): string =>
    escaped(`\`./runtime restore <folder> --at now --if-absent --prefix ${shellWord(wholePrefix + key)}\``);
  const [damaged, other] = [problems.find((one) => one.damaged), problems.find((one) => !one.damaged)];
  const unbuilt = collection.indexes.filter(({ ready }) => !ready);
  return [
    ...unbuilt.map(({ name }) => `The index ${name} is not built yet: the application's prepare() builds it.`),
    ...(damaged ? [`Restore each damaged record: ${restore(damaged)}.`, `Or delete it: ${remove(damaged)}.`] : []),
    ...(damaged ? [`${HALF_TRANSACTION} \`./runtime restore <folder> --into <directory>\`.`] : []),
    ...(other ? [`Update each duplicate or invalid record, or delete it: ${remove(other)}.`] : []),
  ];
}

function nextStep(action: Action, problems: readonly CollectionProblem[]): string {
  if (action.collection.schema && problems.every(({ kind, damaged }) => kind === "invalid" && !damaged))
    return `Then run ${checkCommand(action)} again.`;
  return `${problems.every(isMendable) ? "To mend them," : "Then"} run ${commandFor(action.target, "repair")}.`;
}
