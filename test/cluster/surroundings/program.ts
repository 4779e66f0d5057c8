// A program of this generator: one or two causes in the surroundings of a cluster. causes.ts says
// what each does.
import { seededRandom } from "../../support/random.ts";

export const NODES = ["n1", "n2", "n3"] as const;
/** The first one leads at the start. */
export const COORDINATORS = ["c1", "c2"] as const;
export const MEMBERS = [...NODES, ...COORDINATORS] as const;

export type Node = (typeof NODES)[number];
export type Member = (typeof MEMBERS)[number];

interface OfMember {
  readonly member: Member;
  /** Whether the member restarts at once. Otherwise its open connections may hide the cause. */
  readonly restarts: boolean;
}

export type Cause =
  | ({ readonly kind: "wrong name"; readonly pointsTo: Member | "another cluster" | "nowhere" } & OfMember)
  | ({ readonly kind: "swapped names"; readonly other: Member } & OfMember)
  | ({ readonly kind: "another CA" | "expired certificate" | "wrong token" } & OfMember)
  | { readonly kind: "unreadable secret"; readonly member: Member; readonly file: "key.pem" | "token" }
  | { readonly kind: "stalling leader"; readonly losesLead: boolean }
  | { readonly kind: "moved node"; readonly member: Node }
  | { readonly kind: "cut path"; readonly member: Member; readonly other: Member }
  | { readonly kind: "dead node"; readonly member: Node; readonly by: "kill" | "power cut" }
  | { readonly kind: "full log pipe"; readonly member: Member };

/**
 * The kinds by what they change. A member has one cause of each row at most. Causes begin and end
 * in this order, so a process can start and log whenever a cause needs it to.
 */
const ROWS: readonly (readonly Cause["kind"][])[] = [
  ["stalling leader"],
  ["moved node"],
  ["wrong name", "swapped names"],
  ["another CA", "expired certificate", "wrong token", "unreadable secret"],
  ["cut path"],
  ["dead node"],
  ["full log pipe"],
];

export const KINDS = ROWS.flat();

export function inOrder(causes: readonly Cause[]): Cause[] {
  return causes.toSorted((a, b) => rowOf(a) - rowOf(b));
}

/** The members whose name, files, path or process a cause changes. */
export function membersOf(cause: Cause): Member[] {
  if (cause.kind === "stalling leader") return [];
  return "other" in cause ? [cause.member, cause.other] : [cause.member];
}

export function drawPair(seed: number): Cause[] {
  const random = seededRandom(seed);
  for (;;) {
    const pair = [drawCause(random), drawCause(random)] as const;
    if (!clash(...pair)) return inOrder(pair);
  }
}

function drawCause(random: () => number): Cause {
  const oneOf = <const Item>(items: readonly Item[]): Item => items[Math.floor(random() * items.length)] as Item;
  // The kinds with the most variants and interactions count twice.
  const kind = oneOf([...KINDS, "stalling leader", "dead node", "wrong name", "cut path"]);
  const member = oneOf(MEMBERS);
  const other = oneOf(MEMBERS.filter((each) => each !== member));
  const restarts = random() < 0.5;
  switch (kind) {
    case "wrong name":
      return { kind, member, restarts, pointsTo: oneOf([other, "another cluster", "nowhere"]) };
    case "swapped names":
      return { kind, member, restarts, other };
    case "another CA":
    case "expired certificate":
    case "wrong token":
      return { kind, member, restarts };
    case "unreadable secret":
      return { kind, member, file: oneOf(["key.pem", "token"]) };
    case "stalling leader":
      return { kind, losesLead: random() < 0.25 };
    case "moved node":
      return { kind, member: oneOf(NODES) };
    case "cut path":
      return { kind, member, other };
    case "dead node":
      return { kind, member: oneOf(NODES), by: oneOf(["kill", "power cut"]) };
    case "full log pipe":
      return { kind, member };
  }
}

/** Whether one would overwrite the other. */
function clash(a: Cause, b: Cause): boolean {
  if (rowOf(a) !== rowOf(b)) return false;
  const shared = membersOf(a).filter((member) => membersOf(b).includes(member));
  return shared.length === membersOf(a).length || (shared.length > 0 && a.kind !== "cut path");
}

function rowOf({ kind }: Cause): number {
  return ROWS.findIndex((row) => row.includes(kind));
}
