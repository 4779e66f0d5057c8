// A watcher, and its outlet: the stream of answers that carries its changes and cursors.
//
// The request `watches` opens a shared outlet, to which a client adds all of its watchers. Its
// lines name the watchers that they are for, and one cursor serves all that are up to date (W9).
// The request `watch` opens an outlet for a single watcher, as REST and followers need it.
import type { KvError } from "../../../shared/errors.ts";
import type { Version } from "../../../shared/model/record.ts";
import { ONE_OFF_FOLLOWER, type WatchAnswer } from "../../../shared/protocol/client-messages.ts";
import type { Position } from "../replicas/listing.ts";
import type { Replies } from "../replies.ts";
import type { ClientNumber } from "../sequencer/operation.ts";

export interface WatchClients extends Pick<Replies, "answer" | "refuse"> {
  /** Whether the client keeps up with reading its answers. */
  readonly canReceive: (client: ClientNumber) => boolean;
  /** A lower bound of its monotonic clock. Undefined if it does not date its requests. */
  readonly clockOf: (client: ClientNumber) => number | undefined;
  /** Undefined for an operator. */
  readonly appOf: (client: ClientNumber) => string | undefined;
}

export interface Watcher {
  readonly outlet: Outlet;
  /** The client's number for it. */
  readonly number: number;
  readonly prefix: string;
  /** Whether it gets the siblings of the key that equals its prefix (W11). */
  readonly wantsSiblings: boolean;
  /**
   * `new` until the next round, or `ahead` if its cursor has a higher epoch. Then `waiting` for a
   * catch-up, `catchingUp`, or `live`: it is up to date.
   */
  state: "new" | "ahead" | "waiting" | "catchingUp" | "live";
  /** Where its next or present catch-up begins. Undefined: it needs all keys. */
  since: Version | undefined;
  /** Its present catch-up covers everything up to this version. */
  begunAt: Version;
  /** While it is `catchingUp`, it has one of these two. */
  catchUp: { remove(watcher: Watcher): void } | undefined;
  rest: Rest | undefined;
  /** Changes were dropped during its catch-up, because of backpressure. */
  missed: boolean;
  /** By its client, whose reader is slow. */
  isPaused: boolean;
  /** Its cursor was on a lost timeline, so the versions that it knows mean nothing (W7). */
  isRewound: boolean;
  readonly addedAt: number;
}

/** Slots that a catch-up lists: from a position up to the slot `end`, which is not included. */
export interface Range {
  readonly from: Position;
  readonly end: number;
  /** It makes up for dropped changes, so it lists what has changed since this version. */
  readonly changedSince?: Version | undefined;
}

/** What is left of a catch-up for the watchers that have left it together. */
export interface Rest {
  readonly ranges: readonly Range[];
  readonly watchers: readonly Watcher[];
}

export type Line = Partial<Omit<WatchAnswer, "id" | "status" | "done">>;

export interface OutletRequest {
  readonly client: ClientNumber;
  readonly id: number;
  readonly kind: "shared" | "single" | "follower";
  /** The same for all shared outlets of one client library, if it has said so. */
  readonly owner?: string | undefined;
  /** Its name, if it is one. */
  readonly follower?: string | undefined;
}

export class Outlet {
  readonly client: ClientNumber;
  readonly kind: OutletRequest["kind"];
  readonly owner: string | undefined;
  readonly follower: string | undefined;
  readonly isOneOff: boolean;
  readonly app: string | undefined;
  /** By number. */
  readonly watchers = new Map<number, Watcher>();
  /** When it last got the cursor that comes every second. */
  beatAt: number;
  readonly #id: number;
  readonly #clients: WatchClients;
  /** Watchers that have become live, or have ceased to be, since the last cursor. */
  readonly #unreported = new Set<Watcher>();

  constructor({ client, id, kind, owner, follower }: OutletRequest, clients: WatchClients, now: number) {
    this.client = client;
    this.#id = id;
    this.kind = kind;
    this.owner = owner;
    this.follower = follower;
    this.isOneOff = follower === ONE_OFF_FOLLOWER;
    this.app = clients.appOf(client);
    this.#clients = clients;
    this.beatAt = now;
  }

  get canReceive(): boolean {
    return this.#clients.canReceive(this.client);
  }

  /** Whether a cursor would hold for any of its watchers. A shared outlet does not keep count. */
  get takesCursor(): boolean {
    return this.kind === "shared" || this.watchers.get(SINGLE)?.state === "live";
  }

  send(watchers: readonly Watcher[], line: Line): void {
    this.#answer(this.kind === "shared" ? { watches: watchers.map(({ number }) => number), ...line } : line);
  }

  /** The next cursor says whether it holds for this watcher. */
  report(watcher: Watcher): void {
    if (this.kind === "shared") this.#unreported.add(watcher);
  }

  remove(watcher: Watcher): void {
    this.watchers.delete(watcher.number);
    this.#unreported.delete(watcher);
  }

  /** @param isBeat Whether it is the one that comes every second. */
  sendCursor(cursor: Line, isBeat: boolean): void {
    if (this.kind !== "shared") return this.#answer(cursor);
    const live: number[] = [];
    const behind: number[] = [];
    for (const { number, state } of this.#unreported) (state === "live" ? live : behind).push(number);
    this.#unreported.clear();
    this.#answer({
      ...cursor,
      ...(live.length > 0 && { live }),
      ...(behind.length > 0 && { behind }),
      ...(isBeat && { beat: true }),
    });
  }

  keepAlive(): void {
    this.#answer({});
  }

  refuse(error: KvError): void {
    this.#clients.refuse(this.client, this.#id, error);
  }

  #answer(line: object): void {
    this.#clients.answer(this.client, this.#id, { ...line, done: false });
  }
}

/** The number of the watcher of an outlet that is not shared. */
export const SINGLE = 0;

export function canReceive({ isPaused, outlet }: Watcher): boolean {
  return !isPaused && outlet.canReceive;
}

/** Sends each line once per outlet, however many of the watchers share it. */
export function sendTo(watchers: Iterable<Watcher>, lines: readonly Line[]): void {
  const byOutlet = new Map<Outlet, Watcher[]>();
  for (const watcher of watchers) addTo(byOutlet, watcher.outlet, watcher);
  for (const [outlet, own] of byOutlet) for (const line of lines) outlet.send(own, line);
}

export function addTo<Key, Item>(lists: Map<Key, Item[]>, key: Key, item: Item): void {
  const list = lists.get(key);
  if (list) list.push(item);
  else lists.set(key, [item]);
}
