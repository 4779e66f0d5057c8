// The directory of a shared store, for simulated processes: a lock, a socket, a disk that can be
// full, and a store without data whose start and close take time.
import { Socket } from "node:net";
import { diskIsFull } from "../../../coordinator/embedded/directory.ts";
import type { HeldStore, SharedDirectory, Tether } from "../../../coordinator/embedded/sharing/shared-directory.ts";
import { onAbort } from "../../../shared/client/waits/abort.ts";
import { KvError } from "../../../shared/errors.ts";
import type { ClusterId } from "../../../shared/model/record.ts";
import type { Transport } from "../../../shared/net/sockets.ts";
import { between, chance, type Random } from "../world/random.ts";
import type { EventLoop } from "./event-loops.ts";

export const PATH = "data";
/** How long a claim waits for the pid of a blocked holder. */
export const CLAIM_MS_MAX = 1_000;
/** Of a start or a close. It exceeds the default timeout. */
export const SLOW_MS_MAX = 3_000;
const CLUSTER = "cluster" as ClusterId;
/** The election only passes it on. */
const TRANSPORT: Transport = new Socket();

/** What all processes see. */
export class Disk {
  /** The store that has the lock. */
  owner: SimulatedStore | undefined;
  /** A process without `shared` has the lock. */
  isExclusive = false;
  hasSecret = false;
  isFull = false;
  readonly violations: string[] = [];
}

interface Connection {
  greeted(): void;
  ended(): void;
}

class SimulatedStore implements HeldStore {
  readonly cluster = CLUSTER;
  readonly failed: Promise<KvError>;
  readonly view: SimulatedDirectory;
  readonly connections = new Set<Connection>();
  failure: KvError | undefined;
  phase: "opening" | "open" | "closing" = "opening";
  hasSocket = true;
  #onFailure: (failure: KvError) => void = () => {};
  #closing: Promise<void> | undefined;

  constructor(view: SimulatedDirectory) {
    this.view = view;
    this.failed = new Promise((resolve) => (this.#onFailure = resolve));
    view.loop.atExit.add(this.#release);
  }

  get hasGuests(): boolean {
    return this.connections.size > 0;
  }

  get answers(): boolean {
    return this.phase === "open" && this.hasSocket && !this.view.loop.paused;
  }

  checkHealth(): boolean {
    return this.failure === undefined;
  }

  keepListening(): void {
    this.#use();
    if (!this.view.disk.isFull) this.hasSocket = true;
  }

  serve(): Promise<void> {
    return Promise.resolve();
  }

  dial(): Transport {
    this.#use();
    return TRANSPORT;
  }

  scan(): undefined {
    this.#use();
  }

  read(): undefined {
    this.#use();
  }

  close(): Promise<void> {
    this.phase = "closing";
    this.hasSocket = false;
    this.#endConnections();
    return (this.#closing ??= this.view.startOrClose().then(this.#release));
  }

  accept(connection: Connection): void {
    this.connections.add(connection);
    this.view.loop.receive(() => this.phase === "open" && connection.greeted());
  }

  admit(): void {
    this.phase = "open";
    for (const connection of this.connections) connection.greeted();
  }

  /** An I/O error. */
  fail(): void {
    if (this.phase === "closing") return;
    this.failure = new KvError("STORE_FAILED", `the store in ${PATH} has failed: EIO`);
    if (this.phase === "opening") return;
    this.view.hasFailed = true;
    this.#onFailure(this.failure);
    void this.close();
  }

  #use(): void {
    if (this.phase !== "open") this.view.violate("is a second holder: it uses a store that is not open");
  }

  #endConnections(): void {
    for (const connection of this.connections) connection.ended();
    this.connections.clear();
  }

  readonly #release = (): void => {
    this.#endConnections();
    this.view.loop.atExit.delete(this.#release);
    this.view.disk.owner = undefined;
  };
}

/** The directory as one process sees it. */
export class SimulatedDirectory implements SharedDirectory {
  readonly path = PATH;
  readonly disk: Disk;
  readonly loop: EventLoop;
  /** Its store has had an I/O error, and it has not called `open` since. */
  hasFailed = false;
  isNearLimit = false;
  readonly #random: Random;

  constructor(disk: Disk, loop: EventLoop, random: Random) {
    this.disk = disk;
    this.loop = loop;
    this.#random = random;
  }

  get hasLock(): boolean {
    return this.disk.owner?.view === this;
  }

  hasStore(): boolean {
    return true;
  }

  isShared(): boolean {
    return this.disk.hasSecret;
  }

  holderPid(): string {
    return this.disk.owner?.view.loop.name ?? "";
  }

  async tether(signal: AbortSignal): Promise<Tether | undefined> {
    const { disk, loop } = this;
    await loop.work(1);
    const store = disk.owner;
    if (!store?.hasSocket || signal.aborted) return undefined;
    const connection: Connection = { greeted: () => {}, ended: () => {} };
    const ended = new Promise<false>((resolve) => (connection.ended = () => loop.receive(() => resolve(false))));
    const release = (): void => {
      tether.isLeaving = true;
      store.connections.delete(connection);
    };
    const pid = Number(this.holderPid());
    const tether = { pid, cluster: CLUSTER, isLeaving: false, beforeLeaving: new Set<never>(), ended, release };
    loop.atExit.add(release);
    const greeted = new Promise<boolean>((resolve) => {
      connection.greeted = () => loop.receive(() => resolve(true));
      onAbort(signal, () => resolve(false));
    });
    store.accept(connection);
    if (await Promise.race([greeted, ended])) return tether;
    release();
    return undefined;
  }

  async link(_address: string, signal: AbortSignal): Promise<Transport | undefined> {
    const connection = await this.tether(signal);
    connection?.release();
    return connection && TRANSPORT;
  }

  async start(_isTakeover: boolean, locked: () => void): Promise<HeldStore> {
    const { disk, loop } = this;
    if (this.hasLock) this.violate("is a second holder: it starts a store while it has one");
    if (this.hasFailed) this.violate("starts the store by itself after an I/O error");
    if (this.isNearLimit) throw new KvError("STORE_FAILED", `${PATH}: this process is near its limit`);
    await loop.work(disk.owner?.view.loop.paused ? CLAIM_MS_MAX : between(this.#random, 1, 20));
    if (disk.owner || disk.isExclusive)
      throw new KvError("LOCKED", `${PATH}: pass { shared: true }`, { pid: this.holderPid() });
    const store = new SimulatedStore(this);
    disk.owner = store;
    disk.hasSecret = true;
    locked();
    await this.startOrClose();
    if (store.failure || disk.isFull) {
      await store.close();
      this.hasFailed = store.failure !== undefined;
      throw store.failure ?? diskIsFull(PATH);
    }
    store.admit();
    return store;
  }

  onNaturalEnd(callback: () => void): () => void {
    this.loop.beforeExit.add(callback);
    return () => this.loop.beforeExit.delete(callback);
  }

  startOrClose(): Promise<void> {
    return this.loop.work(between(this.#random, 1, chance(this.#random, 0.3) ? SLOW_MS_MAX : 100));
  }

  violate(text: string): void {
    this.disk.violations.push(`at ${this.loop.now} ms, process ${this.loop.name} ${text}`);
  }
}
