// What is known about a cluster, as the input of diagnose.ts. A leader takes it from its connections
// (../core/requests/facts.ts). Without one, it comes from a survey of the nodes (survey.ts).

import type { ClusterState } from "../../shared/model/cluster-state.ts";
import type { NoteKind, Presence, Seat } from "../../shared/protocol/problems.ts";

export interface Facts {
  /** `unknown`: the gatherer is no coordinator, and has found none. */
  readonly coordinator: "leads" | "waits" | "unknown";
  /** The newest one that was found. */
  readonly state: ClusterState | undefined;
  /** The address of a coordinator, if no node or vote that answers has that state. */
  readonly rememberedBy?: string | undefined;
  /** Whether the last leader's address neither answers nor refuses, like a suspended process. */
  readonly mayLeaderHang?: boolean;
  /** The members, and the votes of coordinators. Without a state: the addresses that were asked. */
  readonly seats: readonly SeatFacts[];
  /** Whether enough voters answer, or none are needed. */
  readonly hasMajority: boolean;
  /** The addresses at which a process answers that is no member. */
  readonly outsiders: readonly { readonly address: string; readonly isBlankNode: boolean }[];
  /** An embedded store wants one copy, whatever its state says. */
  readonly isAlone: boolean;
  readonly notes: readonly Note[];
}

export interface SeatFacts {
  readonly seat: Seat;
  /** False while others reach it, or it has only just lost its connection. */
  readonly isDown: boolean;
  /** What is damaged, and whether it heals. */
  readonly damage?: string | undefined;
  /** Why a second process with its data was refused. */
  readonly refusedCopy?: string | undefined;
  /** What its full disk still accepts. */
  readonly full?: "deletes" | "nothing" | undefined;
  /** The slots of which it keeps a stale copy (M6). */
  readonly staleSlots?: ReadonlySet<number>;
}

export interface Note {
  readonly kind: NoteKind;
  readonly detail: string;
}

/** How a process describes itself, in its answer to `hello` or `inspect`. */
export interface Identity {
  readonly cluster?: unknown;
  readonly node?: unknown;
  /** Only a storage node has one. */
  readonly incarnation?: unknown;
}

/** What it means that this process answers at a member's address. It may still be an old copy. */
export function presenceOf(member: Pick<Seat, "id" | "incarnation">, ours: string, answer: Identity): Presence {
  const { cluster, node, incarnation } = answer;
  if (incarnation === undefined) return { is: "misrouted", to: "a coordinator" };
  if (cluster === null) return { is: "blank" };
  if (cluster !== ours) return { is: "foreign" };
  if (node !== member.id) return { is: "misrouted", to: `node ${String(node)}` };
  return incarnation === member.incarnation ? { is: "own" } : { is: "replaced" };
}

export function isCoordinator({ id }: Pick<Seat, "id">): boolean {
  return id.startsWith("coordinator:");
}
