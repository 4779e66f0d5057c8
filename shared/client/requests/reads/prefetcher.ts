// The internal option for a scan of index entries that also asks for their records (Q6). Like that
// of unordered.ts, it is a symbol, which passes through `scanPage` and its checks.
import type { ScanAnswer } from "../../../protocol/client-messages.ts";

const PREFETCHER = Symbol("prefetcher");

/** All its keys include the client's prefix. */
export interface Prefetcher {
  readonly fields: { readonly follow: string; readonly guard: string };
  /** Called before the page is returned, unless that was read locally. */
  received(page: ScanAnswer): void;
}

export function withPrefetcher<Options extends object>(options: Options, prefetcher: Prefetcher): Options {
  return { ...options, [PREFETCHER]: prefetcher };
}

export function prefetcherOf(options: object): Prefetcher | undefined {
  return (options as { readonly [PREFETCHER]?: Prefetcher })[PREFETCHER];
}
