// `kv.scan`: the pages of a scan as one async iterator. It reads a page when the loop asks for more.
import { SCAN_LIMIT_DEFAULT } from "../limits.ts";
import { closable } from "./closable.ts";
import type { Entry } from "./entry.ts";
import { checkScan, type ScanOptions, type ScanPageOptions } from "./options.ts";
import { onAbort } from "./requests/abort.ts";
import type { ScanPage } from "./results.ts";

interface PageReader {
  scanPage(options: ScanPageOptions): Promise<ScanPage>;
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
