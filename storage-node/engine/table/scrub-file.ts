// The file `scrub` beside the table, which has the position and the findings of the scrub.

import { join } from "node:path";
import { crc32 } from "node:zlib";
import { SLOTS } from "../../../shared/limits.ts";
import { renameFileBlocking } from "../../../shared/process/file-system.ts";
import { writeForOwnerBlocking } from "../../../shared/process/ownership.ts";
import { readFileSync, statSync } from "../../../shared/process/stat-calls.ts";
import { systemCode } from "../wal/files.ts";
import { type Damage, DAMAGE_KINDS } from "./damage.ts";
import { SCRUB_FILE, TABLE_FILE } from "./files.ts";

/** Times are in ms since 1970. */
export interface SavedScrub {
  readonly startedAt: number;
  readonly slot: number;
  /** The last table key that was checked in that slot, as base64. */
  readonly after?: string;
  readonly finishedAt?: number;
  readonly unscrubbedSince?: number;
  readonly foundAt?: number | undefined;
  /** Of the table's file. A copy has not been scrubbed. */
  readonly inode?: string;
  readonly isHurried?: boolean;
  readonly isDistrusted?: boolean;
  readonly damage: readonly Damage[];
  /** CRC-32 of `damage`; the next pass corrects the other fields. Earlier releases write none. */
  readonly sum?: number;
}

/** Best effort: the disk may be full. */
export function saveScrub(directory: string, state: Omit<SavedScrub, "inode" | "sum">): void {
  try {
    const saved: SavedScrub = {
      ...state,
      ...(state.finishedAt !== undefined && { inode: inodeOf(directory) }),
      sum: crc32(JSON.stringify(state.damage)),
    };
    const file = join(directory, SCRUB_FILE);
    writeForOwnerBlocking(`${file}.tmp`, `${JSON.stringify(saved)}\n`, { flush: state.damage.length > 0 });
    renameFileBlocking(`${file}.tmp`, file);
  } catch (error) {
    if (systemCode(error) === undefined) throw error;
  }
}

function inodeOf(directory: string): string {
  return String(statSync(join(directory, TABLE_FILE), { bigint: true }).ino);
}

export function loadScrub(directory: string): SavedScrub | "missing" | "damaged" {
  try {
    const { finishedAt, ...saved } = JSON.parse(readFileSync(join(directory, SCRUB_FILE), "utf8")) as SavedScrub;
    const isSlot = (slot: number): boolean => Number.isInteger(slot) && slot >= 0 && slot <= SLOTS;
    const isDamage = ({ kind, slot = 0, text }: Damage): boolean =>
      DAMAGE_KINDS.includes(kind) && isSlot(slot) && typeof text === "string";
    if (!Number.isFinite(saved.startedAt) || !isSlot(saved.slot) || !saved.damage.every(isDamage)) return "damaged";
    if (!["string", "undefined"].includes(typeof saved.after)) return "damaged";
    if (![saved.unscrubbedSince, saved.foundAt].every((time = 0) => Number.isFinite(time))) return "damaged";
    if (saved.sum !== undefined && saved.sum !== crc32(JSON.stringify(saved.damage))) return "damaged";
    return typeof finishedAt === "number" && saved.inode === inodeOf(directory) ? { ...saved, finishedAt } : saved;
  } catch (error) {
    return systemCode(error) === "ENOENT" ? "missing" : "damaged";
  }
}
