// A window of a scan in an embedded store, whose leader calls the only node slot by slot (Q5).
//
// This fast path is synchronous, and reports no errors. It stops before a slot or key that needs a
// wait or an error message, and an ordinary listing (list-window.ts) continues from there.
import { SEARCHED_SLOTS_MAX, SLOTS } from "../../../shared/limits.ts";
import { isJournal } from "../../../shared/model/journal.ts";
import { endOfPrefix, nextKey } from "../../../shared/model/record.ts";
import type { OwnEntry, OwnNode, OwnRange } from "../alone.ts";
import type { Position } from "../replicas/listing.ts";
import { isExpired } from "../sequencer/apply-update.ts";
import { isIn, type Lister, type WindowRequest } from "./list-window.ts";

/** Few, because the node reads their values, which may be large. */
const KEYS_AT_ONCE = 32;
/** A window blocks the application, so it ends after so many deleted keys, or bytes of values. */
const PASSED_KEYS_MAX = 1_024;
const VISITED_BYTES_MAX = 4 * 1024 * 1024;

interface OwnWindow {
  readonly upTo: Position;
  /** It has ended only because the event loop needs an iteration. */
  readonly isPaused?: true;
}

/** @param take Gets each key in order. Returns false if that does not fit into the page. */
export function ownWindow(
  leader: Lister,
  node: OwnNode,
  { from, prefix, range, limit }: Pick<WindowRequest, "from" | "prefix" | "range" | "limit">,
  take: (entry: OwnEntry) => boolean,
): OwnWindow {
  const whole = range ?? { from: prefix, to: endOfPrefix(prefix), reverse: false };
  const isListed = (key: string): boolean => (range ? isIn(range, key) : key.startsWith(prefix));
  if (from.key !== undefined && !isListed(from.key)) return { upTo: from };
  const end = range ? from.slot + 1 : SLOTS;
  const time = leader.epoch.time();
  let [upTo, missing, searches, passed, bytes] = [from, limit, 0, 0, 0];
  while (upTo.slot < end && missing > 0) {
    const { slot, key } = upTo;
    if (searches >= SEARCHED_SLOTS_MAX || passed >= PASSED_KEYS_MAX || bytes >= VISITED_BYTES_MAX)
      return { upTo, isPaused: true };
    if (!hasAllCommits(leader, slot, isListed)) break;
    const isRuledOut = !range && !node.mayHoldPrefix(slot, prefix);
    if (!isRuledOut) searches++;
    if (isRuledOut || (!range && !node.mayHold(slot, whole))) {
      upTo = { slot: slot + 1 };
      continue;
    }
    const page = node.scan(slot, partAfter(whole, key), Math.min(missing, KEYS_AT_ONCE));
    if (!page) break;
    for (const entry of page.entries) {
      bytes += entry.valueBytes;
      if (isJournal(entry.key)) continue;
      if (isExpired(entry, time) || !take(entry)) return { upTo }; // E3
      missing--;
      upTo = { slot, key: entry.key };
    }
    passed += page.passed;
    upTo = page.next === undefined ? { slot: slot + 1 } : { slot, key: page.next };
  }
  return { upTo };
}

/** Whether the node has every committed write of these keys. One may be only in a journal (T7). */
export function hasAllCommits({ epoch, journals }: Lister, slot: number, isRead: (key: string) => boolean): boolean {
  return epoch.slot(slot).isRecovered && journals.writing(slot, isRead).length === 0;
}

function partAfter(range: OwnRange, key: string | undefined): OwnRange {
  if (key === undefined) return range;
  return range.reverse ? { ...range, to: key } : { ...range, from: nextKey(key) };
}
