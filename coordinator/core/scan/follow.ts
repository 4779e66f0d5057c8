// Adds the records that a page of index entries names, so that a list in a guest of a shared store
// takes one round trip (Q6). The leader may leave out any record, and the guest then reads it with
// a get. That happens if a record's id is escaped in its key, as only clients know that encoding.
import { BATCH_LINE_BYTES, KEY_BYTES_MAX } from "../../../shared/limits.ts";
import { slotOf } from "../../../shared/model/hash.ts";
import { isJournal } from "../../../shared/model/journal.ts";
import { format, valueBytes } from "../../../shared/model/record.ts";
import type { ScanAnswer, ScanRequest } from "../../../shared/protocol/client-messages.ts";
import type { ReadResult } from "../../../shared/protocol/node-messages.ts";
import type { Leader } from "../leader.ts";
import { hasAllCommits } from "./own-window.ts";

type Body = Omit<ScanAnswer, "id">;

/** A JSON escape takes at most six bytes, so these take no more than a page of Japanese text. */
const FOLLOWED_CHARS_MAX = BATCH_LINE_BYTES / 2;

export function withFollowed(leader: Leader, { follow, guard }: ScanRequest, body: Body): Body {
  if (follow === undefined || guard === undefined || !body.entries) return body;
  const guarding = read(leader, guard);
  if (typeof guarding?.value !== "string") return body;
  const texts: string[] = [];
  let chars = 0;
  for (const { value: id } of body.entries) {
    const text = typeof id === "string" ? read(leader, follow + id)?.value : undefined;
    if (typeof text !== "string") break; // the others are probably alike, and would be read in vain
    chars += text.length;
    if (chars > FOLLOWED_CHARS_MAX) break;
    texts.push(text);
  }
  const { value: text, version, origin = version } = guarding;
  return Object.assign(body, { followed: { texts, guard: { text, version: format(origin) } } });
}

/** Undefined if it is left to a get, as a value with an expiry is (E3). */
function read(leader: Leader, key: string): ReadResult | undefined {
  if (key === "" || isJournal(key) || valueBytes(key) > KEY_BYTES_MAX) return undefined;
  const { slot, stamp } = leader.epoch.slot(slotOf(key, leader.state.seed));
  if (!hasAllCommits(leader, slot, (written) => written === key)) return undefined;
  const found = leader.epoch.ownLog?.node.read({ op: "read", slot, stamp, key });
  return found?.expiresAt === 0 ? found : undefined;
}
