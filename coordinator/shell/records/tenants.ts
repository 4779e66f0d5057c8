// The action tenants, and the hint for an answer that may be empty only for want of `--tenant`.
import { KvError } from "../../../shared/errors.ts";
import { quotedKey } from "../../../shared/text.ts";
import type { Reply } from "../command.ts";
import { countOf, escaped } from "../text.ts";
import { type Action, commandFor } from "./action.ts";

const LISTED_TENANTS_MAX = 1_000_000;
/** A miss in a large collection must stay quick. */
const HINT_SEARCH = { keysMax: 1_000, tenantsMax: 1 };

export async function listTenants({ context, collection }: Action): Promise<Reply> {
  let pages = 0;
  const { tenants, partial } = await collection.tenants({
    keysMax: Infinity,
    tenantsMax: LISTED_TENANTS_MAX,
    onProgress: () => context.progress(`tenants: ${countOf(++pages, "page")} of keys`),
  });
  if (partial)
    throw new KvError("TOO_LARGE", `there are over ${LISTED_TENANTS_MAX} tenants; iterate the application's tenants()`);
  return {
    lines: tenants.map(escaped),
    notes: tenants.length === 0 ? ["No tenants."] : [],
    json: { status: "ok", tenants },
  };
}

/** It prints to standard error, and changes no exit status, so that scripts are not affected. */
export async function mentionTenants({ context, target, collection }: Action): Promise<void> {
  const { tenant, ...whole } = target;
  try {
    if (tenant !== undefined && (await collection.hasRecords())) return;
    const [example] = (await collection.tenants(HINT_SEARCH)).tenants;
    if (example === undefined) return;
    const cause =
      tenant === undefined
        ? `The records of tenants, such as ${quotedKey(example)}, need --tenant.`
        : `The tenant ${quotedKey(tenant)} has no records.`;
    context.warn(`${escaped(cause)}\n${commandFor(whole, "tenants")} lists the tenants.`);
  } catch (error) {
    if (!(error instanceof KvError)) throw error;
  }
}
