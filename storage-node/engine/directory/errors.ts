// Why a data directory is refused.

import { shellWord } from "../../../shared/text.ts";
import type { ControlState } from "../engine.ts";

/** This program cannot open the directory. The message says why and what to do. */
export class DataDirectoryError extends Error {}

export class NewerFormatError extends DataDirectoryError {}

/** The directory may lack writes or votes that its node has confirmed. */
export class DamagedDirectoryError extends DataDirectoryError {
  /** What is damaged, without advice. */
  readonly damage: string;
  /** Undefined if the node is known to have no replicas, or if even its incarnation is lost. */
  readonly replica: ControlState["identity"] | undefined;

  constructor(damage: string, remedy: string, replica?: ControlState["identity"]) {
    super(`${damage}. ${remedy}`);
    this.damage = damage;
    this.replica = replica;
  }
}

export const RESTORE_ADVICE = "Restore a backup into a new directory";

export function salvageAdvice(directory: string): string {
  return `To keep what is intact: npx holdfast compact ${shellWord(directory)} --salvage`;
}
