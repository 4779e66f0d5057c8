// A short form of the `slots` and `stamps` of a listing, which for a scan name thousands of slots.
//
// `runs` has four numbers for each run of consecutive slots with one stamp: the slots that it skips
// after the previous run, its length, and the two numbers of the stamp. A node that lacks the form
// refuses the request, because `slots` is missing.
import { SLOTS } from "../limits.ts";
import type { Stamp } from "../model/record.ts";
import * as field from "./fields.ts";
import type { DataOpOf } from "./node-messages.ts";

type ListOp = DataOpOf<"list">;

const RUN_FIELDS = 4;
/** Shorter lists stay readable. */
const SLOTS_MIN = 16;

/** Only for sending. Returns the operation itself if its slots are few, or not ascending. */
export function withRuns(op: ListOp): ListOp {
  const { slots, stamps, ...others } = op;
  if (slots.length < SLOTS_MIN) return op;
  const runs: number[] = [];
  for (let index = 0, next = 0; index < slots.length; index++) {
    const slot = slots[index] as number;
    const stamp = stamps[index] as Stamp;
    const last = runs.length - RUN_FIELDS;
    if (slot < next) return op;
    if (slot === next && runs[last + 2] === stamp[0] && runs[last + 3] === stamp[1]) (runs[last + 1] as number)++;
    else runs.push(slot - next, 1, stamp[0], stamp[1]);
    next = slot + 1;
  }
  const sent: Partial<ListOp> = Object.assign(others, { runs });
  return sent as ListOp;
}

/** @throws KvError BAD_REQUEST */
export function parseRuns(runs: unknown): Pick<ListOp, "slots" | "stamps"> {
  if (!Array.isArray(runs)) return field.malformed("runs", "a list");
  const slots: number[] = [];
  const stamps: Stamp[] = [];
  for (let at = 0, next = 0; at < runs.length; at += RUN_FIELDS) {
    const skipped: unknown = runs[at];
    const length: unknown = runs[at + 1];
    if (!field.isInteger(skipped, 0, SLOTS) || !field.isInteger(length, 1, SLOTS - next - skipped))
      return field.malformed("runs", `runs of slots below ${SLOTS}`);
    const stamp = field.pair([runs[at + 2], runs[at + 3]], "runs");
    next += skipped;
    for (const end = next + length; next < end; next++) {
      slots.push(next);
      stamps.push(stamp);
    }
  }
  return { slots, stamps };
}
