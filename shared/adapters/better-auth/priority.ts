// Lets a transaction win that keeps losing, such as the revocation of a session that keeps writing.
//
// It stores expiring reservations for the records that it depends on. Other transactions wait before
// they write such a record, or one of its children. Between reservations, the older ticket wins, as
// in wound-wait, so no waits form a cycle. A ticket is a version, which no client's clock affects.
//
// A reservation is only advice: the commit validates all that it would without one. So no error of
// the store counts here. Progress renews it, and no timer, so a transaction that hangs loses it.
import { createHash } from "node:crypto";
import { KvError } from "../../errors.ts";
import type { Fields } from "../../json.ts";
import { AUTH_RESERVATION_MS, AUTH_WAIT_MS_MAX } from "../../limits.ts";
import { monotonicMs } from "../../process/clock.ts";
import { attempt } from "../../client/values/attempt.ts";
import type { KvClient } from "../../client/client.ts";
import { rootOf } from "../../client/collections/model/format.ts";
import { type Deadline, hasExpired, pause } from "../../client/waits/deadline.ts";
import type { Entry } from "../../client/values/entry.ts";
import { fencingTokenOf } from "../../client/locks/lock.ts";
import { mapInChunks } from "../common.ts";
import type { Model } from "./schema.ts";
import type { Where } from "./where.ts";

const POLL_MS_MIN = 2;
const POLL_MS_MAX = 100;
const QUORUM = { consistency: "quorum" } as const;
const EXPIRING = { ...QUORUM, ttlMs: AUTH_RESERVATION_MS };

/** @param value The record's id, or the value by which its children refer to it. */
export function reservationKey(model: string, value: unknown): string {
  const hash = createHash("sha256").update(String(value)).digest("base64url");
  return `${rootOf(`auth.${model}`)}reservation:${hash}`;
}

export function parentKeysOf({ parents }: Model, fields: Fields): string[] {
  const present = parents.filter(({ field }) => (fields[field] ?? null) !== null);
  return present.map(({ parent, field }) => reservationKey(parent, fields[field]));
}

/** One reservation that covers all matches, including future ones. */
export function commonParentKey(model: Model, where: Where): string | undefined {
  const required = where.filter(({ operator, connector }) => operator === "eq" && connector !== "OR");
  return parentKeysOf(model, Object.fromEntries(required.map(({ field, value }) => [field, value])))[0];
}

/** Of one transaction, through all its runs. */
export class Priority {
  readonly #kv: KvClient;
  readonly #outer: Priority | undefined;
  readonly #wanted = new Set<string>();
  readonly #held = new Set<string>();
  #ticket: string | undefined;
  #renewAtMs = Infinity;

  /** @param outer Of the large delete for which this transaction is a batch. */
  constructor(kv: KvClient, outer?: Priority) {
    this.#kv = kv;
    this.#outer = outer;
    this.#ticket = outer && outer.#ticket;
  }

  /** Notes a key for `reserve`. */
  want(key: string): void {
    if (!this.#holds(key)) this.#wanted.add(key);
  }

  #holds(key: string): boolean {
    return this.#held.has(key) || (this.#outer !== undefined && this.#outer.#holds(key));
  }

  async reserve(): Promise<void> {
    const keys = [...this.#wanted];
    if (keys.length === 0) return;
    this.#renewAtMs = monotonicMs() + AUTH_RESERVATION_MS / 5;
    this.#ticket ??= (await this.#kv.put(`${keys[0]}:ticket`, "", EXPIRING).catch(ignore))?.version;
    const ticket = this.#ticket;
    if (ticket !== undefined) await mapInChunks(keys, (key) => this.#acquire(key, ticket).catch(ignore));
  }

  async #acquire(key: string, ticket: string): Promise<void> {
    const deadline = endOfWait();
    this.#held.add(key); // also if the outcome of the put is unknown
    for (;;) {
      const entry = await this.#awaitTurn(key, deadline);
      if (hasExpired(deadline)) return;
      const condition = entry ? { ifVersion: entry.version } : { ifAbsent: true };
      if ((await attempt(this.#kv.put(key, ticket, { ...EXPIRING, ...condition }))).ok) return;
    }
  }

  /** Call it at each step of the transaction. */
  async renew(): Promise<void> {
    await this.#outer?.renew();
    if (monotonicMs() >= this.#renewAtMs) await this.reserve();
  }

  /** Waits while an older transaction has reserved the key. */
  async giveWay(key: string): Promise<void> {
    await this.#awaitTurn(key, endOfWait()).catch(ignore);
  }

  /** @returns the reservation that it has last seen */
  async #awaitTurn(key: string, deadline: Deadline): Promise<Entry | null> {
    let own = this.#ticket === undefined ? undefined : fencingTokenOf(this.#ticket);
    for (let pollMs = POLL_MS_MIN; ; pollMs = Math.min(1.5 * pollMs, POLL_MS_MAX)) {
      const entry = await this.#kv.get(key, QUORUM);
      if (!entry) return null;
      const other = fencingTokenOf(entry.text());
      // Without a ticket, it is next. It would otherwise starve behind a series of reservations.
      own ??= other + 1n;
      if (own <= other || hasExpired(deadline)) return entry;
      await pause(deadline, pollMs);
    }
  }

  async release(): Promise<void> {
    if (this.#ticket === undefined) return;
    const ifOwn = { ...QUORUM, ifValue: this.#ticket };
    await mapInChunks([...this.#held], (key) => this.#kv.delete(key, ifOwn).catch(ignore));
  }
}

function endOfWait(): Deadline {
  return { deadlineAtMs: monotonicMs() + AUTH_WAIT_MS_MAX };
}

function ignore(error: unknown): undefined {
  if (!(error instanceof KvError)) throw error;
}
