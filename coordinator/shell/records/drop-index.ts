// The action drop-index. The store cannot tell whether running code still declares the index. Such
// code gets NOT_READY, and never a wrong answer, as after a `prune`.
import { KvError } from "../../../shared/errors.ts";
import type { Reply } from "../command.ts";
import { agree } from "../commands/delete-prefix.ts";
import { countOf } from "../text.ts";
import { type Action, commandFor, incompleteDefinition } from "./action.ts";

export async function dropIndex({ context, target, collection, words: [name = ""], args }: Action): Promise<Reply> {
  const index = collection.indexToDrop(name);
  const refused = index.unique ? "write" : "query it";
  context.warn(`Code that still declares this index cannot ${refused} until its next prepare().`);
  await agree(context, args, `drop the index ${name}`);

  const repair = `${commandFor(target, "repair")} deletes its remaining entries.`;
  context.reached({ writes: true, report: { text: `Run it again. If the index is gone, ${repair}` } });
  const onDropped = (): void =>
    context.reached({ writes: true, isBegun: true, report: { text: `The index is dropped, and ${repair}` } });
  let pages = 0;
  try {
    await collection.dropIndex(index, onDropped, () =>
      context.progress(`drop-index: ${countOf(++pages, "page")} of keys`),
    );
  } catch (error) {
    if (!(error instanceof KvError) || error.code !== "NOT_READY") throw error;
    context.reached({ writes: false });
    throw incompleteDefinition(target);
  }
  return { lines: [`Dropped the index ${name}.`], json: { status: "ok", index: name } };
}
