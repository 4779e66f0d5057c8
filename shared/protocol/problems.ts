// What is wrong with a cluster, and what an operator can do about it, as data. coordinator/diagnosis/
// finds these problems, and words them.

import type { Unreachable } from "../model/unreachable.ts";

/** A member, or the vote of a coordinator. */
export interface Seat {
  /** `coordinator:<uuid>` for a vote. Empty if only the address is known. */
  readonly id: string;
  readonly address: string;
  /** Of the disk that the cluster expects. */
  readonly incarnation?: string;
  readonly found: Presence;
}

/** What answers at a seat's address. */
export type Presence =
  | { readonly is: "own" }
  | { readonly is: "silent"; readonly why: Unreachable }
  /** A node without data, or a coordinator without this vote. */
  | { readonly is: "blank" }
  /** An old copy of its disk (N11). */
  | { readonly is: "old" }
  /** An earlier disk with its id (M10). */
  | { readonly is: "replaced" }
  /** A node of another cluster. */
  | { readonly is: "foreign" }
  /** Another process of this cluster, such as `node C`. */
  | { readonly is: "misrouted"; readonly to: string }
  /** It cannot open its directory (N13). */
  | { readonly is: "unopened" }
  /** It has yet to copy its files (M13). */
  | { readonly is: "uncopied" }
  /** It runs a release that is too old. */
  | { readonly is: "incompatible"; readonly detail: string };

/** `critical`: requests fail. `degraded`: copies are missing. */
export const SEVERITIES = ["critical", "degraded", "warning"] as const;
export type Severity = (typeof SEVERITIES)[number];

/** Other parts of the coordinator find and word these. */
export type NoteKind =
  | "election"
  | "etcd"
  | "standby"
  | "clocks"
  | "zones"
  | "balance"
  | "purge"
  | "certificate"
  | "secrets";

export type Finding =
  /** None of the `answering` nodes has the cluster state. Only voters keep it through a restart. */
  | { readonly kind: "no state"; readonly answering: number }
  | { readonly kind: "no majority"; readonly answering: number; readonly voters: number }
  | { readonly kind: "no coordinator" }
  | { readonly kind: "keys unavailable"; readonly slots: number }
  /** The subject's `found` says why. */
  | { readonly kind: "node missing" }
  /** A node of another cluster runs on a directory beside those of this one. */
  | { readonly kind: "other cluster"; readonly directory: string }
  | { readonly kind: "disk full" }
  | { readonly kind: "too few nodes"; readonly nodes: number; readonly copies: number }
  | { readonly kind: "under-replicated"; readonly slots: number }
  | { readonly kind: "damage" | "copy refused" | NoteKind; readonly detail: string };

export type Problem = Finding & {
  readonly subject: readonly Seat[];
  readonly severity: Severity;
  /**
   * Alternatives: take the first one whose condition holds, and then ask again. Empty if the steps
   * of an earlier problem cover this one.
   */
  readonly steps: readonly Step[];
};

/** What only the operator knows. A seat's disk is its newest data, or the file of its vote. */
export interface Condition {
  readonly kind: "any disk exists" | "all disks gone" | "other disk exists";
  readonly seats: readonly Seat[];
}

export type Loss =
  /** Those that only the missing voters have accepted. */
  | { readonly what: "topology changes" }
  /** Those that only the lost disks had. */
  | { readonly what: "newer writes" }
  | { readonly what: "everything" }
  | { readonly what: "all keys" | "latest writes"; readonly slots: number }
  /** The slots go back to the stale copy of `node` (M6), which is from the time `since`. */
  | { readonly what: "writes since"; readonly slots: number; readonly node: string; readonly since?: number };

/** A node that does not run yet, or a blank one at `address`. */
export interface NewNode {
  readonly id: string;
  readonly address?: string;
  readonly weight?: number;
  readonly zone?: string;
}

/** What the command for a new node has to know. */
export interface Growth {
  /** The address of a member to join at. */
  readonly via: string;
  /** The addresses that are in use. */
  readonly taken: readonly string[];
  /** How many members there are afterwards. */
  readonly members: number;
}

export type Action =
  | { readonly action: "wait" }
  /** Correct what keeps this process from being reached, outside of Holdfast. */
  | { readonly action: "correct"; readonly seat: Seat }
  | { readonly action: "free space"; readonly acceptsDeletes: boolean }
  /** Start those whose disks exist, on those disks. */
  | { readonly action: "start"; readonly seats: readonly Seat[] }
  /** Start the nodes that were not asked, and give a coordinator the addresses of all. */
  | { readonly action: "name nodes" }
  /** `address` is where the last leader listened, if that is free. */
  | {
      readonly action: "start coordinator";
      readonly via: string;
      readonly address?: string;
      /** The last leader may still hold that address. */
      readonly mayHang?: true;
      readonly usesEtcd: boolean;
    }
  /** Let the coordinator leave this cluster for that of the node at `via`. */
  | { readonly action: "switch cluster"; readonly via: string; readonly file: string }
  /** Replace a member by an empty node with its id. */
  | ({ readonly action: "join"; readonly seat: Seat; readonly node: NewNode } & Growth)
  | ({ readonly action: "add"; readonly nodes: readonly NewNode[] } & Growth)
  /** Resume the moves of a cancelled operation. */
  | { readonly action: "rebalance"; readonly copies: number }
  | { readonly action: "accept old data"; readonly seats: readonly Seat[] }
  /** `coordinator` is the address of one that has a newer cluster state than the nodes. */
  | { readonly action: "recover"; readonly via: string; readonly coordinator?: string }
  /** `removenode --force` for all of them at once. */
  | { readonly action: "give up"; readonly seats: readonly Seat[] }
  | { readonly action: "start over" };

export type Step = Action & {
  readonly onlyIf?: Condition;
  readonly loses?: readonly Loss[];
};

/** A reason why no process may stop now. */
export interface Obstacle {
  readonly fact: string;
  readonly advice?: string;
}

export function obstacleText({ fact, advice }: Obstacle): string {
  return advice === undefined ? fact : `${fact}: ${advice}`;
}
