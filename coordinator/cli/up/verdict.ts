// Asks a cluster in the background what `status` would, so that `up --detach` does not report
// success for one that cannot serve.

import { KvError } from "../../../shared/errors.ts";
import type { Explanation } from "../../diagnosis/explain.ts";
import { CoordinatorConnection } from "../../shell/io/connection.ts";
import { explainFailure, explainStatus } from "../../shell/io/diagnosis.ts";
import { shellOptions } from "../connect.ts";
import type { Flags } from "../flags.ts";

export interface Verdict {
  readonly problems: readonly Explanation[];
  /** Undefined unless the cluster says that it has no leader, or no majority. */
  readonly outage?: KvError;
}

export async function verdictOf(flags: Flags, address: string): Promise<Verdict> {
  const options = shellOptions(flags, [address]);
  const done = new AbortController();
  const connection = new CoordinatorConnection({ connect: options.connect, onLost: () => {}, closing: done.signal });
  try {
    const problems = await explainStatus(await connection.call<"status">({ op: "status" }), options);
    const hasMajority = !problems.some(({ kind }) => kind === "no majority");
    return hasMajority ? { problems } : { problems, outage: new KvError("NO_QUORUM", "too few voters answer") };
  } catch (error) {
    if (!(error instanceof KvError)) throw error;
    // Any other error says nothing about the cluster: a second `up` may just lack the token.
    if (error.details["problems"] === undefined) return { problems: [] };
    return { problems: await explainFailure(error, options, { surveys: false }), outage: error };
  } finally {
    done.abort();
  }
}
