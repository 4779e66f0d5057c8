// The election of the process that runs a shared store, as one process sees it. The directory's
// lock decides it (H1). This is a pure state machine: a role and an event in, a role and an effect
// out. shared-access.ts executes the effects, and reports their results as events.
//
//   outside → seeking ⇄ claiming → starting → holder → leaving → outside, seeking or failed
//                ⇅
//              guest ⇄ failed
//
// One effect runs at a time: a new one cancels its predecessor, which then reports nothing more.
// A start and a close cannot be cancelled, so their roles remember whether the store is wanted.

import { assert } from "../../../shared/assert.ts";
import type { KvError } from "../../../shared/errors.ts";
import type { HeldStore, Tether } from "./shared-directory.ts";

/** A holder that is leaving releases the lock soon. A process without `shared` may keep it. */
const RETRY_MS = { first: 4, growth: 1.1, max: 250 };
/** After a full disk, for example. Each start replays the log. */
const RESTART_MS = 1_000;

/** What the rounds since the last holder have in common. */
interface Search {
  /** Why the latest round has led nowhere. */
  readonly obstacle: KvError | undefined;
  readonly retryMs: number;
  /** Clients may be waiting, so a start skips its maintenance. */
  readonly isTakeover: boolean;
}

export type Role =
  /** It has no client, or has nothing left to do. */
  | { readonly is: "outside" }
  /** It connects to the socket. */
  | { readonly is: "seeking"; readonly search: Search }
  /** No process listens there, so it tries the lock. */
  | { readonly is: "claiming"; readonly search: Search; readonly isWanted: boolean }
  /** It has the lock, and opens the store. */
  | { readonly is: "starting"; readonly search: Search; readonly isWanted: boolean }
  | { readonly is: "holder"; readonly store: HeldStore }
  /** It closes the store, and still has the lock. */
  | { readonly is: "leaving"; readonly isWanted: boolean; readonly failure: KvError | undefined }
  | { readonly is: "guest"; readonly tether: Tether; readonly failure: KvError | undefined }
  /** Like `seeking`, but it does not try the lock until the next `open` (H2). */
  | { readonly is: "failed"; readonly failure: KvError };

export type Event =
  /** The application calls `open`. */
  | { readonly type: "open" }
  /** A client needs a connection. */
  | { readonly type: "need" }
  /** The last client has closed, or the event loop has run empty. */
  | { readonly type: "leave" }
  | { readonly type: "greeted"; readonly tether: Tether }
  /** The greeting is overdue, and may still come. */
  | { readonly type: "silence"; readonly error: KvError }
  | { readonly type: "noListener" }
  | { readonly type: "locked" }
  | { readonly type: "started"; readonly store: HeldStore }
  /** A connection or a start has ended with an error. */
  | { readonly type: "refused"; readonly error: KvError }
  /** The store has failed, or was deleted. */
  | { readonly type: "lost"; readonly error: KvError }
  | { readonly type: "holderLeft" }
  | { readonly type: "closed" };

export type Effect =
  | { readonly type: "connect"; readonly afterMs: number }
  | { readonly type: "follow"; readonly tether: Tether }
  | { readonly type: "start"; readonly isTakeover: boolean }
  | { readonly type: "hold"; readonly store: HeldStore }
  | { readonly type: "close"; readonly store: HeldStore }
  | { readonly type: "rest" };

interface Step {
  readonly role: Role;
  /** Without one, the running effect continues. */
  readonly effect?: Effect;
}

type Named<Name extends Role["is"]> = Extract<Role, { is: Name }>;

const FIRST_SEARCH: Search = { obstacle: undefined, retryMs: RETRY_MS.first, isTakeover: false };
const TAKEOVER: Search = { ...FIRST_SEARCH, isTakeover: true };
const WITHDRAWN: Step = { role: { is: "outside" }, effect: { type: "rest" } };

export function step(role: Role, event: Event): Step {
  switch (role.is) {
    case "outside":
      return event.type === "leave" ? { role } : seek(event.type === "open" ? FIRST_SEARCH : TAKEOVER);
    case "seeking":
      return whileSeeking(role, event);
    case "claiming":
    case "starting":
      return whileStarting(role, event);
    case "holder":
      return asHolder(role, event);
    case "leaving":
      return whileLeaving(role, event);
    case "guest":
      return asGuest(role, event);
    case "failed":
      return afterFailure(role, event);
  }
}

/** Why the process is neither holder nor guest, if it knows. */
export function obstacleOf(role: Role): KvError | undefined {
  if ("search" in role) return role.search.obstacle;
  return role.is === "failed" || role.is === "leaving" ? role.failure : undefined;
}

/** Whether another process is in the way. `open` waits for that, and for no other obstacle. */
export function isOtherProcess(obstacle: KvError): boolean {
  return obstacle.code === "LOCKED";
}

function whileSeeking(role: Named<"seeking">, event: Event): Step {
  const { search } = role;
  if (event.type === "leave") return WITHDRAWN;
  if (event.type === "open" && hasOwnObstacle(search)) return seek(TAKEOVER);
  if (event.type === "greeted") return follow(event.tether, undefined);
  if (event.type === "silence") return { role: { ...role, search: { ...search, obstacle: event.error } } };
  if (event.type === "refused") return retry(search, event.error);
  if (event.type !== "noListener") return unchanged(role, event);
  return { role: { is: "claiming", search, isWanted: true }, effect: { type: "start", isTakeover: search.isTakeover } };
}

function whileStarting(role: Named<"claiming" | "starting">, event: Event): Step {
  const { search, isWanted } = role;
  const cleared = { ...search, obstacle: undefined };
  if (event.type === "leave" || event.type === "need") return { role: { ...role, isWanted: event.type === "need" } };
  if (event.type === "open")
    return { role: { ...role, isWanted: true, search: hasOwnObstacle(search) ? cleared : search } };
  if (event.type === "locked")
    return { role: { is: "starting", isWanted, search: hasOwnObstacle(search) ? search : cleared } };
  if (event.type === "started") return isWanted ? hold(event.store) : close(event.store, undefined);
  if (event.type !== "refused" && event.type !== "lost") return unchanged(role, event);
  if (!isWanted) return WITHDRAWN;
  // H2: without the lock, it has not touched the data.
  const isTransient = role.is === "claiming" || isOtherProcess(event.error) || event.error.code === "DISK_FULL";
  return event.type === "refused" && isTransient ? retry(search, event.error) : seekSuccessor(event.error);
}

function asHolder(role: Named<"holder">, event: Event): Step {
  if (event.type === "leave") return close(role.store, undefined);
  if (event.type === "lost") return close(role.store, event.error);
  return unchanged(role, event);
}

function whileLeaving(role: Named<"leaving">, event: Event): Step {
  if (event.type === "leave" || event.type === "need") return { role: { ...role, isWanted: event.type === "need" } };
  if (event.type === "open") return { role: { ...role, isWanted: true, failure: undefined } };
  if (event.type === "closed") return role.isWanted ? seekSuccessor(role.failure) : WITHDRAWN;
  return unchanged(role, event);
}

function asGuest(role: Named<"guest">, event: Event): Step {
  if (event.type === "leave") return WITHDRAWN;
  if (event.type === "open") return { role: { ...role, failure: undefined } };
  if (event.type === "holderLeft") return seekSuccessor(role.failure);
  return unchanged(role, event);
}

function afterFailure(role: Named<"failed">, event: Event): Step {
  if (event.type === "leave") return WITHDRAWN;
  if (event.type === "open") return seek(FIRST_SEARCH);
  if (event.type === "greeted") return follow(event.tether, role.failure);
  if (event.type === "silence") return { role };
  if (event.type !== "noListener" && event.type !== "refused") return unchanged(role, event);
  return { role, effect: { type: "connect", afterMs: RETRY_MS.max } };
}

/** Such as a full disk. It may be over, so a new `open` waits for the result of another start. */
function hasOwnObstacle({ obstacle }: Search): boolean {
  return obstacle !== undefined && !isOtherProcess(obstacle);
}

function seek(search: Search, afterMs = 0): Step {
  return { role: { is: "seeking", search }, effect: { type: "connect", afterMs } };
}

function seekSuccessor(failure: KvError | undefined): Step {
  return failure ? { role: { is: "failed", failure }, effect: { type: "connect", afterMs: 0 } } : seek(TAKEOVER);
}

function retry({ retryMs }: Search, obstacle: KvError): Step {
  const search = { obstacle, retryMs: Math.min(retryMs * RETRY_MS.growth, RETRY_MS.max), isTakeover: true };
  return seek(search, isOtherProcess(obstacle) ? retryMs : RESTART_MS);
}

function follow(tether: Tether, failure: KvError | undefined): Step {
  return { role: { is: "guest", tether, failure }, effect: { type: "follow", tether } };
}

function hold(store: HeldStore): Step {
  return { role: { is: "holder", store }, effect: { type: "hold", store } };
}

/** After a failure, the clients still want a store. */
function close(store: HeldStore, failure: KvError | undefined): Step {
  return { role: { is: "leaving", isWanted: failure !== undefined, failure }, effect: { type: "close", store } };
}

/** Only the application's calls can come in any role. */
function unchanged(role: Role, { type }: Event): Step {
  assert(type === "open" || type === "need", `the role ${role.is} has no event ${type}`);
  return { role };
}
