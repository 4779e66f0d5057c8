// Follows the pages of a count to their end, for the client library, the shell and REST. The first
// count of a large partition outlasts the timeout of one operation, so the leader answers page by
// page, as for a scan.

import type { ScanAnswer } from "./client-messages.ts";

/** @param ask Gets the cursor of the previous page, or undefined for the first one. */
export async function countPages(
  ask: (cursor: string | undefined) => Promise<ScanAnswer>,
): Promise<{ readonly count: number }> {
  let cursor: string | undefined;
  let count = 0;
  do {
    const page = await ask(cursor);
    count += page.count ?? 0;
    cursor = page.cursor;
  } while (cursor !== undefined);
  return { count };
}
