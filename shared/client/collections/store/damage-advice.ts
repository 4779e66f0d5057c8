// Says what to do about a damaged key of a collection. The server's advice is to put the key, which
// a collection's `put` cannot do: it needs the old record to find that record's entries.
import { KvError } from "../../../errors.ts";
import { quotedKey, shellWord } from "../../../text.ts";
import type { ClientInternals } from "../../requests/client-internals.ts";
import type { Declaration } from "../model/declaration.ts";
import { parseKey, rootOf, tenantOf } from "../model/format.ts";
import { recordsCommand } from "../model/records-command.ts";

/** Other keys keep their part of the transactions that a damaged record has lost. */
export const HALF_TRANSACTION =
  "That can leave half of a transaction. For the consistent state of the backup instead, run";

interface Place {
  readonly declaration: Declaration;
  readonly internals: ClientInternals;
}

/** Returns any other error as it is. The commands are an operator's, with whole prefixes. */
export function withDamageAdvice({ declaration: { name }, internals: { prefix } }: Place, error: unknown): unknown {
  // `clear` has another code once it has deleted records.
  if (!(error instanceof KvError) || (error.details["last"] ?? error.code) !== "DAMAGED") return error;
  const root = rootOf(name);
  const at = parseKey(root, String(error.details["key"]));
  if (!at) return error;
  const tenant = tenantOf(root, at.scope);
  const records = (...words: string[]): string => `\`holdfast ${recordsCommand({ name, prefix, tenant }, ...words)}\``;
  const damaged = `of ${quotedKey(name)} is damaged on disk`;
  if (!("id" in at))
    return new KvError(error.code, `an index entry ${damaged}: run ${records("repair")}`, error.details);
  const restore = `\`holdfast restore <backup folder> --at now --if-absent --prefix ${shellWord(prefix + at.key)}\``;
  const advice = `Restore it with ${restore}, or remove it with ${records("delete", at.id)}. Then run ${records("repair")}`;
  const whole = `${HALF_TRANSACTION} \`holdfast restore <backup folder> --into <directory>\``;
  return new KvError(error.code, `the record ${quotedKey(at.id)} ${damaged}. ${advice}. ${whole}`, error.details);
}
