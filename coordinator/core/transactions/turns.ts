// Serves the transactions that have lost a conflict in order (T17).
//
// A loser claims the keys that it has read and written, and runs again when no older claim
// conflicts with its own. Meanwhile, the first commit of a rival is refused, so that it queues,
// too. Waits only go from younger to older claims, so they form no cycle.
//
// This is only advice, as the checks of a commit still decide. So the claims live in this process's
// memory, and form again after a failover. The client's side is shared/client/transactions/turn.ts.
import { KvError } from "../../../shared/errors.ts";
import { APP_CLAIMS_BYTES_MAX, CLAIMS_BYTES_MAX, TURN_MS, TURN_POLL_MS } from "../../../shared/limits.ts";
import { partitionKeyOf } from "../../../shared/model/hash.ts";
import { compareKeys } from "../../../shared/model/record.ts";
import type { RequestOf } from "../../../shared/protocol/operations.ts";
import type { Timer, Timers } from "../../../shared/timers.ts";
import type { Replies } from "../replies.ts";
import type { ClientNumber } from "../sequencer/operation.ts";
import { TicketQueues } from "./ticket-queues.ts";

/** Estimated memory of a claim, and of each of its keys without their text. */
const CLAIM_BYTES = 600;
const KEY_BYTES = 200;

/** A claim is queued under names: its keys, and partitions such as `orders:ann~`. */
interface Keys {
  /** With the partitions that it has scanned. */
  readonly reads: readonly string[];
  /** With the partitions of these keys. */
  readonly writes: readonly string[];
  /** For each name in `writes`, the keys that it stands for. */
  readonly written: ReadonlyMap<string, readonly string[]>;
  /** By partition, the bounds of its scans. Only a write between them is a rival's. */
  readonly starts: ReadonlyMap<string | undefined, string>;
  readonly ends: ReadonlyMap<string | undefined, string>;
  readonly bytes: number;
}

interface Claim {
  readonly client: ClientNumber;
  /** Undefined for an operator. */
  readonly app: string | undefined;
  /** The client's number for it. */
  readonly turn: number;
  /** Lower is older. */
  readonly ticket: number;
  keys: Keys;
  /** The older claim that it waits for. */
  blocker?: Claim | undefined;
  readonly followers: Set<Claim>;
  /** The id of its unanswered request. */
  request?: number | undefined;
  /** Answers that request. Without one, it ends the claim. */
  timer?: Timer;
}

const NO_KEYS: Keys = { reads: [], writes: [], written: new Map(), starts: new Map(), ends: new Map(), bytes: 0 };

export class Turns {
  readonly #timers: Timers;
  readonly #replies: Pick<Replies, "answer">;
  readonly #byClient = new Map<ClientNumber, Map<number, Claim>>();
  readonly #readers = new TicketQueues<Claim>();
  readonly #writers = new TicketQueues<Claim>();
  readonly #bytesByApp = new Map<string, number>();
  #bytes = 0;
  #lastTicket = 0;

  constructor(timers: Timers, replies: Pick<Replies, "answer">) {
    this.#timers = timers;
    this.#replies = replies;
  }

  /** @throws KvError CONDITION_FAILED if the commit gives way, and would defeat a claim */
  admit({ givesWay, firstEpoch, changes = [] }: RequestOf<"atomic">): void {
    // T10: a retry may have committed, and only its validation can tell.
    if (this.#bytes === 0 || givesWay !== true || firstEpoch !== undefined) return;
    const key = changes.find((change) => this.#isClaimed(change.key))?.key;
    if (key === undefined) return;
    const text = `an older transaction waits for "${key}"; nothing was changed`;
    throw new KvError("CONDITION_FAILED", text, { key, gaveWay: true });
  }

  /**
   * A claim that asks again keeps its ticket, and may name other keys.
   * @throws KvError OVERLOADED
   */
  wait(client: ClientNumber, app: string | undefined, request: RequestOf<"waitturn">): void {
    const { id, turn } = request;
    const known = this.#byClient.get(client)?.get(turn);
    if (request.reads === undefined) {
      if (known) this.#end(known);
      return this.#replies.answer(client, id, { isFirst: false });
    }
    const keys = keysOf(request);
    this.#checkCapacity(app, keys.bytes - (known?.keys.bytes ?? 0));
    const claim = known ?? this.#add(client, app, turn);
    this.#answer(claim, false);
    this.#setKeys(claim, keys);
    // Without a wait, the timer keeps running. So a claim cannot prolong its turn by asking again.
    if (!this.#follow(claim)) return this.#replies.answer(client, id, { isFirst: true });
    claim.request = id;
    // A frozen process does not ask again, so its claims lapse together, and not turn by turn.
    this.#setTimer(claim, TURN_POLL_MS, () => this.#answer(claim, false));
  }

  disconnected(client: ClientNumber): void {
    for (const claim of this.#byClient.get(client)?.values() ?? []) this.#end(claim);
    this.#byClient.delete(client);
  }

  #isClaimed(key: string): boolean {
    return withPartition(key).some((name) => this.#readers.of(name).some(({ keys }) => hasRead(keys, name, key)));
  }

  #checkCapacity(app: string | undefined, addedBytes: number): void {
    const isAppFull = app !== undefined && (this.#bytesByApp.get(app) ?? 0) + addedBytes > APP_CLAIMS_BYTES_MAX;
    if (isAppFull || this.#bytes + addedBytes > CLAIMS_BYTES_MAX)
      throw new KvError("OVERLOADED", "too many transactions wait for their turns");
  }

  #add(client: ClientNumber, app: string | undefined, turn: number): Claim {
    const claim: Claim = { client, app, turn, ticket: ++this.#lastTicket, keys: NO_KEYS, followers: new Set() };
    this.#byClient.set(client, (this.#byClient.get(client) ?? new Map<number, Claim>()).set(turn, claim));
    this.#startTurn(claim);
    return claim;
  }

  #setKeys(claim: Claim, keys: Keys): void {
    this.#readers.remove(claim.keys.reads, claim);
    this.#writers.remove(claim.keys.writes, claim);
    this.#readers.add(keys.reads, claim);
    this.#writers.add(keys.writes, claim);
    this.#count(claim, keys.bytes - claim.keys.bytes);
    claim.keys = keys;
  }

  #count({ app }: Claim, addedBytes: number): void {
    this.#bytes += addedBytes;
    if (app === undefined) return;
    const bytes = (this.#bytesByApp.get(app) ?? 0) + addedBytes;
    if (bytes === 0) this.#bytesByApp.delete(app);
    else this.#bytesByApp.set(app, bytes);
  }

  /** Readers do not wait for each other. @returns whether an older claim conflicts with this one */
  #follow(claim: Claim): boolean {
    const { keys } = claim;
    claim.blocker?.followers.delete(claim);
    claim.blocker =
      this.#readers.before(keys.writes, claim, (older, name) => defeats(keys, older.keys, name)) ??
      this.#writers.before(keys.reads, claim, (older, name) => defeats(older.keys, keys, name));
    claim.blocker?.followers.add(claim);
    return claim.blocker !== undefined;
  }

  #end(claim: Claim): void {
    this.#answer(claim, false);
    claim.timer?.cancel();
    claim.blocker?.followers.delete(claim);
    this.#byClient.get(claim.client)?.delete(claim.turn);
    this.#setKeys(claim, NO_KEYS);
    for (const follower of claim.followers) if (!this.#follow(follower)) this.#answer(follower, true);
  }

  /** Does nothing unless the claim has an unanswered request. */
  #answer(claim: Claim, isFirst: boolean): void {
    if (claim.request === undefined) return;
    this.#replies.answer(claim.client, claim.request, { isFirst });
    claim.request = undefined;
    this.#startTurn(claim);
  }

  #startTurn(claim: Claim): void {
    this.#setTimer(claim, TURN_MS, () => this.#end(claim));
  }

  #setTimer(claim: Claim, delayMs: number, callback: () => void): void {
    claim.timer?.cancel();
    claim.timer = this.#timers.after(delayMs, callback);
  }
}

function keysOf({ prefix = "", reads = [], writes = [], starts = [], ends = [] }: RequestOf<"waitturn">): Keys {
  const byPartition = (names: readonly string[]): Keys["starts"] =>
    new Map(names.map((name) => [partitionOf(prefix + name), prefix + name]));
  const read = [...new Set(reads.map((name) => prefix + name))];
  const written = new Map<string, string[]>();
  for (const key of new Set(writes.map((name) => prefix + name)))
    for (const name of withPartition(key)) {
      const others = written.get(name);
      if (others) others.push(key);
      else written.set(name, [key]);
    }
  const names = [...read, ...written.keys(), ...[...starts, ...ends].map((name) => prefix + name)];
  const bytes = names.reduce((sum, key) => sum + KEY_BYTES + key.length, CLAIM_BYTES);
  return {
    reads: read,
    writes: [...written.keys()],
    written,
    starts: byPartition(starts),
    ends: byPartition(ends),
    bytes,
  };
}

/** @param name One under which the first is queued as a writer, and the second as a reader. */
function defeats(writer: Keys, reader: Keys, name: string): boolean {
  return (writer.written.get(name) as readonly string[]).some((key) => hasRead(reader, name, key));
}

/** @param name The key or its partition, and one of the reader's. */
function hasRead({ starts, ends }: Keys, name: string, key: string): boolean {
  const [start = "", end] = [starts.get(name), ends.get(name)];
  return compareKeys(start, key) <= 0 && (end === undefined || compareKeys(key, end) < 0);
}

/** A write defeats the readers of its key, and those of a range that has it. */
function withPartition(key: string): string[] {
  const partition = partitionOf(key);
  return partition === undefined ? [key] : [key, partition];
}

function partitionOf(key: string): string | undefined {
  const partitionKey = partitionKeyOf(key);
  return partitionKey === undefined ? undefined : `${partitionKey}~`;
}
