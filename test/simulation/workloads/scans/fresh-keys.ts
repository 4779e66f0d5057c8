// Clients that create a key, change it once, and never touch it again, as with sessions and orders.
// Each write may have a TTL, and may be a transaction. Only unsorted scans read the keys.
//
// The other workloads reuse a few keys. So every replica has some record of each, and the next
// operation repairs or overwrites whatever a fault has left behind.
import { majority } from "../../../../shared/model/cluster-state.ts";
import { slotOf } from "../../../../shared/model/hash.ts";
import { compare, parsePair, type Version, ZERO } from "../../../../shared/model/record.ts";
import type { Operation } from "../../checkers/history.ts";
import { checkHistory } from "../../checkers/linearizability.ts";
import type { Message } from "../../world/network.ts";
import { Process } from "../../world/process.ts";
import { chance, pick, type Random } from "../../world/random.ts";
import type { World } from "../../world/world.ts";
import { type Scanned, scanWhole } from "./whole-scan.ts";

const PREFIX = "fresh ";
const CLIENTS = 6;
const TTLS_MS = [100, 500] as const;
const PAUSE_MS_MAX = 40;
const LAST_SCANS_MAX = 20;

export interface FreshKeyPlan {
  /** How many keys are created. */
  readonly keys: number;
  /** The longest pause between two scans. A scan hurries the recovery of each slot (T13). */
  readonly scanPauseMsMax: number;
  /** The shares of writes that are transactions, that delete, and that have a TTL. */
  readonly atomic: number;
  readonly deletes: number;
  readonly expiring: { readonly first: number; readonly second: number };
}

export class FreshKeys {
  /** Called when the second write of a key is confirmed. */
  onChanged: () => void = () => undefined;
  readonly #world: World;
  readonly #plan: FreshKeyPlan;
  readonly #process: Process;
  readonly #random: Random;
  /** The confirmed first write of each key. */
  readonly #created = new Map<string, { readonly at: number; readonly version: Version }>();
  readonly #history: Operation[] = [];
  readonly #keys: string[] = [];
  /**
   * What scans have shown of each key since its last write. The first of them may have begun before
   * that write, so a result is recorded twice, and then no more.
   */
  readonly #shown = new Map<string, readonly (string | null)[]>();
  #running = CLIENTS;

  constructor(world: World, plan: FreshKeyPlan) {
    this.#world = world;
    this.#plan = plan;
    this.#process = new Process("fresh keys", world.timers);
    this.#process.start();
    this.#random = world.stream(this.#process.name);
  }

  get done(): boolean {
    return this.#running === 0;
  }

  start(): void {
    for (let client = 0; client < CLIENTS; client++) this.#nextKey();
    this.#keepScanning();
  }

  /** Scans once more, and judges the history. */
  violation(): string | undefined {
    for (let attempt = 0; attempt < LAST_SCANS_MAX; attempt++) {
      const results: boolean[] = [];
      this.#scan(true, (isComplete) => results.push(isComplete));
      this.#world.runUntil(() => results.length > 0);
      if (results[0] === true) {
        const verdict = checkHistory(this.#history);
        return verdict.ok === false ? verdict.explanation : undefined;
      }
      this.#world.runFor(1_000);
    }
    return "a scan still failed long after the last fault";
  }

  get #now(): number {
    return Math.round(this.#world.timers.now * 1e6);
  }

  /** Runs the action after a pause, once there is a leader. */
  #soon(action: () => void): void {
    this.#process.after(this.#random() * PAUSE_MS_MAX, () => (this.#world.leader ? action() : this.#soon(action)));
  }

  #nextKey(): void {
    if (this.#keys.length === this.#plan.keys) return void this.#running--;
    const key = `${PREFIX}${this.#keys.length}`;
    const second = chance(this.#random, this.#plan.deletes) ? null : "second";
    this.#keys.push(key);
    this.#soon(() => this.#write(key, "first", () => this.#write(key, second, () => this.#nextKey())));
  }

  /** @param value Null: deletes the key. */
  #write(key: string, value: "first" | "second" | null, done: () => void): void {
    const world = this.#world;
    const random = this.#random;
    const write = value === null ? ({ op: "delete", key } as const) : ({ op: "put", key, value } as const);
    const expires = value !== null && chance(random, this.#plan.expiring[value]);
    const change = { ...write, ...(expires && { ttlMs: pick(random, TTLS_MS) }) };
    // After an outage the leader may have to guess the time, so a TTL can end at any moment.
    const invocation = { client: 1, ...write, ...(expires && { lifetime: 0 }), invoked: this.#now };
    const answered = ({ status, version }: Message): void => {
      if (status === "ok" && value === "first")
        this.#created.set(key, { at: this.#now, version: parsePair(String(version))! });
      if (status === "ok") this.#history.push({ ...invocation, outcome: "ok", completed: this.#now });
      else this.#history.push({ ...invocation, outcome: "unknown", completed: null });
      this.#shown.delete(key);
      if (status === "ok" && value !== "first") this.onChanged();
      // At the same instant, the next write would count as concurrent with this one.
      this.#process.after(0.001, done);
    };
    const request = chance(random, this.#plan.atomic) ? { op: "atomic", changes: [change] } : change;
    world.request(request, answered, world.leader?.process.name);
  }

  #keepScanning(): void {
    if (this.done) return;
    const scan = (): void => this.#scan(chance(this.#random, 0.1), () => this.#keepScanning());
    this.#process.after(this.#random() * this.#plan.scanPauseMsMax, () => this.#soon(scan));
  }

  #scan(values: boolean, done: (isComplete: boolean) => void): void {
    const invoked = this.#now;
    scanWhole(this.#world, this.#process, { prefix: PREFIX, values, limit: this.#plan.keys }, (found) => {
      if (found) for (const key of this.#keys) this.#record(key, found, invoked);
      done(found !== undefined);
    });
  }

  #record(key: string, found: Scanned, invoked: number): void {
    const value = found.has(key) ? (found.get(key)?.value as string | undefined) : null;
    const shown = this.#shown.get(key) ?? [];
    if (value === undefined || (shown.at(-1) === value && shown.at(-2) === value)) return;
    if (value === null) this.#checkDisks(key, invoked);
    this.#shown.set(key, [...shown, value]);
    this.#history.push({ client: 2, op: "get", key, invoked, completed: this.#now, outcome: "ok", result: { value } });
  }

  /**
   * A scan has left the key out. The history shows a mistake only if the next outage takes the
   * right node before any repair, and the disks show it at once. Slots neither move nor purge here.
   */
  #checkDisks(key: string, invoked: number): void {
    const created = this.#created.get(key);
    const state = this.#world.leader?.core?.state;
    if (!state || !created || created.at >= invoked) return;
    const slot = slotOf(key, state.seed);
    const newer = [...this.#world.nodes.values()].filter(
      ({ disk }) => compare(disk.register(slot, key)?.origin ?? ZERO, created.version) > 0,
    );
    if (newer.length < majority(state.slots[slot]!.members.length))
      throw new Error(`C12: a scan has left out ${key}, and only ${newer.length} of the replicas have its delete`);
  }
}
