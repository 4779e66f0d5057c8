// Reads keys as paths, for `usage`. A folder ends after a `:`, a `/`, or the `~` that begins the
// sort key. So `shop/orders:ann~1` is in `shop/`, in `shop/orders:` and in `shop/orders:ann~`.
//
// A folder is a prefix, so its keys are next to each other within a slot.

import { partitionKeyOf } from "./hash.ts";

const COLON = 0x3a;
const SLASH = 0x2f;
const TILDE = 0x7e;

/** The key's folder at the next level below a prefix that it has. Undefined if it is in none. */
export function folderOf(key: string, prefix: string): string | undefined {
  for (let at = prefix.length; at < key.length; at++) {
    const unit = key.charCodeAt(at);
    const isEnd = unit === COLON || unit === SLASH || (unit === TILDE && partitionKeyOf(key)?.length === at);
    if (isEnd) return key.slice(0, at + 1);
  }
  return undefined;
}

/** The prefix, from `top` on, whose next level has this folder. Undefined if it is no folder. */
export function parentOf(folder: string, top: string): string | undefined {
  const next = folderOf(folder, top);
  if (next === undefined) return undefined;
  return next === folder ? top : parentOf(folder, next);
}
