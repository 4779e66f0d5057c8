// The internal option for a scan of index entries that also asks for their records (Q6). Like that
// of unordered.ts, it is a symbol, which passes through `scanPage` and its checks.
import type { ScanAnswer } from "../../protocol/client-messages.ts";

const FOLLOWER = Symbol("follower");

/** All its keys include the client's prefix. */
export interface Follower {
  readonly fields: { readonly follow: string; readonly guard: string };
  /** Called before the page is returned, unless that was read locally. */
  received(page: ScanAnswer): void;
}

export function following<Options extends object>(options: Options, follower: Follower): Options {
  return { ...options, [FOLLOWER]: follower };
}

export function followerOf(options: object): Follower | undefined {
  return (options as { readonly [FOLLOWER]?: Follower })[FOLLOWER];
}
