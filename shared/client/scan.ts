// `kv.scan`: the pages of a scan as one async iterator. It reads a page when the loop asks for
// more. And `kv.deletePrefix`, which deletes each page before it reads the next.
import { badRequest } from "../errors.ts";
import { SCAN_LIMIT_DEFAULT, SCAN_LIMIT_MAX } from "../limits.ts";
import { deletePages, partlyDeleted } from "../protocol/delete-pages.ts";
import { closable } from "./closable.ts";
import type { Entry } from "./entry.ts";
import {
  checkOptions,
  checkScan,
  type CommitOptions,
  type DeleteOptions,
  type ScanOptions,
  type ScanPageOptions,
} from "./options.ts";
import { onAbort } from "./abort.ts";
import type { ScanPage } from "./results.ts";

interface PageReader {
  scanPage(options: ScanPageOptions): Promise<ScanPage>;
}

interface PageDeleter extends PageReader {
  deleteMany(keys: readonly string[], options: DeleteOptions): Promise<PromiseSettledResult<unknown>[]>;
}

/** @param clientPrefix Of `client`. */
export function scanAll(
  client: PageReader,
  options: ScanPageOptions & ScanOptions,
  clientPrefix: string,
): AsyncGenerator<string | Entry, void, undefined> {
  /** Cancels the page that is being read. */
  let reading: AbortController | undefined;
  let isClosed = false;

  /** Returns undefined if the scan was closed meanwhile. */
  async function readPage({ signal, ...asked }: ScanPageOptions): Promise<ScanPage | undefined> {
    reading = new AbortController();
    if (signal?.aborted) reading.abort();
    const unsubscribe = onAbort(signal, () => reading?.abort());
    try {
      return await client.scanPage({ ...asked, signal: reading.signal });
    } catch (error) {
      if (isClosed) return undefined;
      throw error;
    } finally {
      reading = undefined;
      unsubscribe();
    }
  }

  async function* items(): AsyncGenerator<string | Entry, void, undefined> {
    checkScan("scan", options, clientPrefix);
    const { limit = Infinity, pageKeys = SCAN_LIMIT_DEFAULT, ...asked } = options;
    let { cursor }: ScanPageOptions = options;
    let left = limit;
    while (left > 0) {
      if (isClosed) return;
      const page = await readPage({ ...asked, pageKeys: Math.min(pageKeys, left), cursor });
      if (!page) return;
      // Not `yield*`: an array's iterator has no `throw`, so `throw(error)` could lose its error.
      for (const item of page.entries ?? page.keys) yield item;
      if (page.cursor === undefined) return;
      left -= page.keys.length;
      cursor = page.cursor;
    }
  }

  return closable(items(), () => {
    isClosed = true;
    reading?.abort();
  });
}

export async function deletePrefix(client: PageDeleter, prefix: string, options: CommitOptions): Promise<number> {
  if (typeof prefix !== "string" || prefix === "")
    throw badRequest('deletePrefix needs text that is not empty, as in deletePrefix("cache:"); nothing was sent');
  checkOptions("deletePrefix", options);
  const { timeoutMs, signal } = options;
  async function* pages(): AsyncGenerator<ScanPage> {
    let cursor: string | undefined;
    do {
      const page = await client.scanPage({ prefix, cursor, pageKeys: SCAN_LIMIT_MAX, timeoutMs, signal });
      yield page;
      ({ cursor } = page);
    } while (cursor !== undefined);
  }
  let deleted = 0;
  try {
    const deleteKeys = (keys: readonly string[]): Promise<PromiseSettledResult<unknown>[]> =>
      client.deleteMany(keys, { found: false, timeoutMs, signal });
    return await deletePages(pages(), deleteKeys, (total) => (deleted = total));
  } catch (error) {
    throw partlyDeleted("deletePrefix", error, deleted);
  }
}
