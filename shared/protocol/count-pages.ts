// Follows the pages of a count to their end, for the client library, the shell and REST. The first
// count of a large partition outlasts the timeout of one operation, so the leader answers page by
// page, as for a scan.

import { KvError } from "../errors.ts";
import type { ScanAnswer } from "./client-messages.ts";

const OLDER_LEADER =
  "the leader runs an older version, which does not count keys: upgrade it, or count what a scan returns";

/**
 * @param ask Gets the cursor of the previous page, or undefined for the first one.
 * @throws KvError UNSUPPORTED_PROTOCOL if an older leader has listed the keys instead
 */
export async function countPages(
  ask: (cursor: string | undefined) => Promise<ScanAnswer>,
): Promise<{ readonly count: number }> {
  let cursor: string | undefined;
  let count = 0;
  do {
    const page = await ask(cursor);
    if (page.count === undefined) throw new KvError("UNSUPPORTED_PROTOCOL", OLDER_LEADER);
    count += page.count;
    cursor = page.cursor;
  } while (cursor !== undefined);
  return { count };
}
