// Rewords the refusal of a duplicate for its two readers: Better Auth, and the operator.
import { KvError } from "../../errors.ts";
import { recordsCommand } from "../../client/collections/model/records-command.ts";
import type { Model } from "./schema.ts";

/**
 * Returns any other error as it is.
 * @param prefix Of the client.
 */
export function explainDuplicate(model: Model, prefix: string, error: unknown): unknown {
  if (!(error instanceof KvError) || error.code !== "CONDITION_FAILED") return error;
  const { index } = error.details;
  if (typeof index !== "string") return error;
  const isDeclared = index === "id" || model.indexes.some(({ name }) => name === index);
  const explained = isDeclared
    ? error
    : new KvError(error.code, leftoverText(`auth.${model.name}`, index, prefix), error.details);
  // Better Auth knows a duplicate only by the words of SQL, in an error without a code.
  explained.cause = new Error("unique constraint");
  return explained;
}

function leftoverText(collection: string, index: string, prefix: string): string {
  const command = recordsCommand({ name: collection, prefix }, "drop-index", index);
  const problem = `another record of "${collection}" has the same ${index}, which is unique in another deploy`;
  return `${problem}; nothing was changed. If that deploy has ended, run \`holdfast ${command}\``;
}
