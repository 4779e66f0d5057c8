// Clients that watch keys (W1 to W10) through every fault. At the end each watch must know the
// state of every key, and its state at each cursor must be a consistent snapshot. watched-copy.ts
// checks what arrives on the way.
//
// A `SingleWatcher` has a connection for one watch, like a follower or a REST client. A
// `SharedWatcher` has many on one, and pauses, ends and resumes them at random.
import { ONE_OFF_FOLLOWER } from "../../../shared/protocol/client-messages.ts";
import type { Connection, Message } from "../world/network.ts";
import { Process } from "../world/process.ts";
import { pick, type Random } from "../world/random.ts";
import type { World } from "../world/world.ts";
import { type CopyListener, type Marked, shown, WatchedCopy } from "./watched-copy.ts";

/** The leader sends a message every second. After this much silence, a watcher reconnects. */
const SILENT_MS_MAX = 3_000;
const CHECK_MS = 500;
const RECONNECT_MS_MAX = 300;
const ACTIONS = ["pause", "pause", "pause", "resume elsewhere", "start over", "now", "cursor", "reconnect"] as const;
const ACTION_MS_MAX = 300;
const PAUSE_MS_MAX = 1_500;
/** The id of the request whose answers carry the changes. */
const STREAM = 1;

export class Watchers {
  /** A description of the first anomaly that a watcher observed. */
  violation: string | undefined;
  readonly #world: World;
  readonly #listener: CopyListener;
  readonly #copies: WatchedCopy[] = [];
  readonly #clients: { connect(): void }[] = [];

  /**
   * @param prefixes Each gets a `SingleWatcher`.
   * @param marked Gets what a watcher knows when it gets a cursor.
   */
  constructor(world: World, prefixes: readonly string[], marked: Marked = () => undefined) {
    this.#world = world;
    const violated = (text: string): void => void (this.violation ??= text);
    this.#listener = { violated, marked, trace: (text) => world.trace(text) };
    for (const [index, prefix] of prefixes.entries()) {
      const copy = new WatchedCopy(`watcher ${index + 1}`, prefix, this.#listener);
      this.#copies.push(copy);
      this.#clients.push(new SingleWatcher(world, copy));
    }
  }

  /** Adds a client that has all of these watches. Only the first one reports its snapshots. */
  share(prefixes: readonly string[]): SharedWatcher {
    const name = `watcher ${this.#clients.length + 1}`;
    const unmarked = { ...this.#listener, marked: () => undefined };
    const copies = prefixes.map(
      (prefix, index) => new WatchedCopy(`${name} of "${prefix}"`, prefix, index === 0 ? this.#listener : unmarked),
    );
    const client = new SharedWatcher(this.#world, name, copies);
    this.#copies.push(...copies);
    this.#clients.push(client);
    return client;
  }

  /** Adds a one-off backup of all keys, which begins so long after `start`, and then keeps watching. */
  backUpAfter(delayMs: number): void {
    const copy = new WatchedCopy(`watcher ${this.#clients.length + 1}`, "", this.#listener);
    const begin = (): void => {
      this.#copies.push(copy);
      new SingleWatcher(this.#world, copy, { follower: ONE_OFF_FOLLOWER }).connect();
    };
    this.#clients.push({ connect: () => this.#world.timers.after(delayMs, begin) });
  }

  start(): void {
    for (const client of this.#clients) client.connect();
  }

  /** Describes the first watch that has another value for the key. */
  wrongAbout(key: string, value: unknown): string | undefined {
    const wrong = this.#copies.find((copy) => copy.covers(key, this.#copies[0]!) && copy.valueOf(key) !== value);
    if (!wrong) return undefined;
    return `W1: ${wrong.name} believes that ${key} is ${shown(wrong.valueOf(key))}, and it is ${shown(value)}`;
  }
}

/** For a `SharedWatcher`: all keys, each of these, and what they begin with. Some come twice. */
export function prefixesFor(keys: readonly string[]): string[] {
  const some = keys.slice(0, 6);
  const unused = ["unused", "unused:", "unused:a", "unused~"]; // enough to share a listing
  return ["", ...some, ...some.slice(0, 3).map((key) => key.slice(0, -1)), ...unused];
}

class SingleWatcher {
  readonly #link: LeaderLink;

  constructor(world: World, copy: WatchedCopy, fields: Message = {}) {
    this.#link = new LeaderLink(world, copy.name, {
      connected: () => this.#link.send({ id: STREAM, op: "watch", ...fields, ...copy.request }),
      line: (line) => {
        copy.received(line);
        if (line["cursor"] !== undefined) copy.reached(line);
      },
    });
  }

  connect(): void {
    this.#link.connect();
  }
}

export class SharedWatcher {
  readonly #world: World;
  readonly #link: LeaderLink;
  readonly #random: Random;
  readonly #copies: readonly WatchedCopy[];
  /** The number of each watch, by its index. */
  readonly #numbers: number[] = [];
  readonly #live = new Set<number>();
  readonly #paused = new Set<number>();
  #lastId = STREAM;

  constructor(world: World, name: string, copies: readonly WatchedCopy[]) {
    this.#world = world;
    this.#copies = copies;
    this.#random = world.stream(`${name}: actions`);
    this.#link = new LeaderLink(world, name, {
      connected: () => {
        this.#link.send({ id: STREAM, op: "watches", owner: name });
        for (const index of copies.keys()) this.#add(index);
      },
      line: (line) => this.#received(line),
    });
  }

  connect(): void {
    this.#link.connect();
  }

  /** Whether the cursors hold for this watch. */
  isLive(index: number): boolean {
    return this.#live.has(this.#numbers[index] ?? 0);
  }

  setPaused(index: number, paused: boolean): void {
    if (paused) this.#paused.add(index);
    else this.#paused.delete(index);
    this.#send({ op: "pausewatch", watch: this.#numbers[index], paused });
  }

  /** Ends the watch, and resumes it under a new number. */
  replace(index: number): void {
    this.#send({ op: "endwatch", watch: this.#numbers[index] });
    this.#add(index);
  }

  /** Does so many things, one after the other. Every pause ends by itself. */
  actAtRandom(count: number): void {
    if (count === 0) return;
    this.#world.timers.after(this.#random() * ACTION_MS_MAX, () => {
      if (this.#numbers.length > 0) this.#act();
      this.actAtRandom(count - 1);
    });
  }

  #act(): void {
    const random = this.#random;
    const index = Math.floor(random() ** 2 * this.#copies.length); // the first ones have the most keys
    const action = pick(random, ACTIONS);
    this.#world.trace(`${this.#copies[index]?.name}: ${action}`);
    if (action === "reconnect") return this.#link.reconnect();
    if (action === "cursor") return this.#send({ op: "getcursor" });
    if (action === "start over") this.#copies[index]?.dropCursor();
    if (action === "now" && index > 0) this.#copies[index]?.startAtNow(); // the first has whole snapshots
    if (action !== "pause") return this.replace(index);
    this.setPaused(index, true);
    this.#world.timers.after(random() * PAUSE_MS_MAX, () => this.setPaused(index, false));
  }

  #add(index: number): void {
    this.#live.delete(this.#numbers[index] ?? 0);
    this.#numbers[index] = ++this.#lastId;
    this.#send({ op: "addwatch", watch: this.#numbers[index], ...this.#copies[index]?.request });
    if (this.#paused.has(index)) this.setPaused(index, true);
  }

  #send(message: Message): void {
    this.#link.send({ id: ++this.#lastId, ...message });
  }

  #received(line: Message): void {
    const numbers = (field: string): readonly number[] => (line[field] ?? []) as number[];
    for (const number of numbers("watches")) this.#copies[this.#numbers.indexOf(number)]?.received(line);
    if (line["cursor"] === undefined) return;
    for (const number of numbers("behind")) this.#live.delete(number);
    for (const number of numbers("live")) this.#live.add(number);
    for (const [index, copy] of this.#copies.entries()) if (this.isLive(index)) copy.reached(line);
  }
}

interface LinkEvents {
  readonly connected: () => void;
  readonly line: (message: Message) => void;
}

/** Keeps a connection to the leader. It reconnects after any error. */
class LeaderLink {
  readonly #world: World;
  readonly #process: Process;
  readonly #random: Random;
  readonly #on: LinkEvents;
  #connection: Connection | undefined;
  /** Rises with every connection. Events of earlier ones do not count. */
  #attempt = 0;
  #receivedAt = 0;

  constructor(world: World, name: string, on: LinkEvents) {
    this.#world = world;
    this.#on = on;
    this.#process = new Process(name, world.timers);
    this.#process.start();
    this.#random = world.stream(name);
  }

  /** Without a connection, the message is lost. */
  send(message: Message): void {
    this.#connection?.send(this.#process, message);
  }

  connect(): void {
    const { network, leader, coordinators, timers } = this.#world;
    const attempt = ++this.#attempt;
    const isCurrent = (): boolean => attempt === this.#attempt;
    const address = leader?.process.name ?? pick(this.#random, [...coordinators.keys()]) ?? "";
    this.#receivedAt = timers.now;
    network.connect(this.#process, address, {
      up: (connection) => {
        if (!isCurrent()) return connection.break();
        this.#connection = connection;
        this.#on.connected();
      },
      line: (_connection, message) => {
        if (!isCurrent()) return;
        this.#receivedAt = timers.now;
        if (message["status"] === "ok") this.#on.line(message);
        else this.reconnect();
      },
      down: () => {
        if (isCurrent()) this.reconnect();
      },
    });
    this.#checkLater(attempt);
  }

  reconnect(): void {
    const attempt = ++this.#attempt;
    this.#connection?.break();
    this.#connection = undefined;
    this.#world.timers.after(this.#random() * RECONNECT_MS_MAX, () => {
      if (attempt === this.#attempt) this.connect();
    });
  }

  #checkLater(attempt: number): void {
    const { timers } = this.#world;
    timers.after(CHECK_MS, () => {
      if (attempt !== this.#attempt) return;
      if (timers.now - this.#receivedAt > SILENT_MS_MAX) this.reconnect();
      else this.#checkLater(attempt);
    });
  }
}
