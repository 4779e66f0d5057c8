// Caches the values of recently updated keys on the leader. An update of such a key, for example
// the next increment of a counter, needs no read from the replicas.
//
// The leader knows the newest value of a key when a quorum has acknowledged its write, or has
// reported the same version. From then on the value stays the newest until the leader itself writes
// the key: no other coordinator can reach a quorum in this epoch. While such a write is in flight,
// the cache gives no answer.
//
// A slot that moves gets a new stamp. Entries with another stamp than the slot's are not used,
// because moving a slot may write keys without invalidating the cache.
import type { ReadResult, WriteOp } from "../../../shared/protocol/node-messages.ts";
import { originOf, type Stamp, valueWeight, type Version } from "../../../shared/model/record.ts";
import { OMITTED } from "./apply-update.ts";
import type { Slot } from "./slot.ts";

/** The newest value of a key. */
type KnownValue = Pick<ReadResult, "value" | "version" | "origin" | "expiresAt">;

interface CacheEntry extends KnownValue {
  /** The slot's stamp when the value was stored here. */
  readonly stamp: Stamp;
  /** A newer version that is in flight. */
  issued: Version | undefined;
  /** Whether an update has used it since the latest write began. */
  wasUsed: boolean;
}

/** Entries that are evicted together. */
interface Generation {
  readonly entries: Map<string, CacheEntry>;
  bytes: number;
}

/** Estimated memory of an entry, without its key and value. */
const ENTRY_BYTES = 200;
/** Larger values are not cached: a few of them would evict everything else. */
const VALUE_SHARE_MAX = 1 / 16;

/**
 * Has two generations, each with half of the memory. New entries go into the young one. When that
 * is full, the old one is evicted and the young one becomes the old one. An old entry that is used
 * moves back to the young one, so that keys in use stay.
 */
export class ReadCache {
  hits = 0;
  readonly #bytesMax: number;
  #young: Generation = { entries: new Map(), bytes: 0 };
  #old: Generation = { entries: new Map(), bytes: 0 };

  /** @param bytesMax Estimated memory. 0 switches the cache off. */
  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#young.bytes + this.#old.bytes;
  }

  /** The newest value of a key, or undefined if the leader does not know it. */
  get(key: string, { stamp }: Pick<Slot, "stamp">): KnownValue | undefined {
    const entry = this.#find(key);
    if (!entry) return undefined;
    entry.wasUsed = true;
    if (entry.issued || entry.stamp !== stamp) return undefined;
    if (!this.#young.entries.has(key)) this.#put(key, entry);
    this.hits++;
    return entry;
  }

  /** An update found this value, or a quorum has it. A counter or a lock is soon updated again. */
  found(key: string, result: ReadResult | WriteOp, { stamp }: Pick<Slot, "stamp">, wasUsed = true): void {
    const { value, expiresAt, version } = result;
    if (value === OMITTED) return;
    this.#put(key, { value, expiresAt, version, origin: originOf(result), stamp, issued: undefined, wasUsed });
  }

  /**
   * A write of the key is about to be sent. Evicts the key if no update has used it since the write
   * before.
   * @returns whether `writeStored` has to be called
   */
  writeIssued({ key, version }: WriteOp): boolean {
    const entry = this.#find(key);
    if (!entry) return false;
    const { wasUsed } = entry;
    if (!wasUsed) this.#put(key, undefined);
    entry.issued = version;
    entry.wasUsed = false;
    return wasUsed;
  }

  /** A quorum has the write: its value is the newest, unless another write has begun since. */
  writeStored(write: WriteOp): void {
    const entry = this.#find(write.key);
    if (entry?.issued === write.version) this.found(write.key, write, write, entry.wasUsed);
  }

  #find(key: string): CacheEntry | undefined {
    if (this.bytes === 0) return undefined; // nearly always
    return this.#young.entries.get(key) ?? this.#old.entries.get(key);
  }

  /** Replaces what is known of the key. */
  #put(key: string, entry: CacheEntry | undefined): void {
    const young = this.#young;
    const before = young.entries.get(key);
    young.bytes -= weight(key, before);
    // A key is in one generation at most.
    const old = before ? undefined : this.#old.entries.get(key);
    if (old) {
      this.#old.bytes -= weight(key, old);
      this.#old.entries.delete(key);
    }
    const bytes = weight(key, entry);
    if (!entry || bytes > this.#bytesMax * VALUE_SHARE_MAX) return void young.entries.delete(key);
    young.entries.set(key, entry);
    young.bytes += bytes;
    if (young.bytes <= this.#bytesMax / 2) return;
    this.#old = young;
    this.#young = { entries: new Map(), bytes: 0 };
  }
}

function weight(key: string, entry: KnownValue | undefined): number {
  return entry ? ENTRY_BYTES + key.length + valueWeight(entry.value) : 0;
}
