// Clients that watch keys (W1 to W7) through every fault. No watcher may see a key go back, and at
// the end each must know the state of every key. Its state at each cursor must be a consistent
// snapshot.
import { resumeFields, withTimeline } from "../../../shared/protocol/cursor.ts";
import { compare, format, parsePair, type Version } from "../../../shared/model/record.ts";
import type { Connection, Message } from "../world/network.ts";
import { Process } from "../world/process.ts";
import { pick, type Random } from "../world/random.ts";
import type { Seen } from "../checkers/serializability.ts";
import type { World } from "../world/world.ts";

/** The leader sends a message every second. After this much silence, a watcher reconnects. */
const SILENT_MS_MAX = 3_000;
const CHECK_MS = 500;
const RECONNECT_MS_MAX = 300;

export class Watchers {
  /** A description of the first anomaly that a watcher observed. */
  violation: string | undefined;
  readonly #watchers: readonly Watcher[];

  /** @param marked Gets what a watcher knows when it gets a cursor. */
  constructor(world: World, prefixes: readonly string[], marked: Marked = () => undefined) {
    const violated = (text: string): void => void (this.violation ??= text);
    this.#watchers = prefixes.map((prefix, index) => {
      return new Watcher(world, `watcher ${index + 1}`, prefix, { violated, marked });
    });
  }

  start(): void {
    for (const watcher of this.#watchers) watcher.connect();
  }

  /** Describes the first watcher that has another value for the key. */
  wrongAbout(key: string, value: unknown): string | undefined {
    const wrong = this.#watchers.find((watcher) => key.startsWith(watcher.prefix) && watcher.valueOf(key) !== value);
    if (!wrong) return undefined;
    return `W1: ${wrong.name} believes that ${key} is ${shown(wrong.valueOf(key))}, and it is ${shown(value)}`;
  }
}

function shown(value: unknown): string {
  return value === null ? "absent" : JSON.stringify(value)?.slice(0, 40);
}

type Marked = (watcher: string, state: readonly Seen[]) => void;

interface Listener {
  readonly violated: (text: string) => void;
  readonly marked: Marked;
}

interface Change {
  readonly key: string;
  readonly value: unknown;
  readonly version: string;
}

class Watcher {
  readonly name: string;
  readonly prefix: string;
  readonly #world: World;
  readonly #process: Process;
  readonly #random: Random;
  readonly #listener: Listener;
  readonly #values = new Map<string, unknown>();
  readonly #newest = new Map<string, Version>();
  /** The changes that it has received since the last reset. */
  readonly #seen = new Map<string, Seen>();
  #cursor: string | undefined;
  #connection: Connection | undefined;
  /** Rises with every connection. Events of earlier ones do not count. */
  #attempt = 0;
  #receivedAt = 0;

  constructor(world: World, name: string, prefix: string, listener: Listener) {
    this.#world = world;
    this.name = name;
    this.prefix = prefix;
    this.#listener = listener;
    this.#process = new Process(name, world.timers);
    this.#process.start();
    this.#random = world.stream(this.#process.name);
  }

  valueOf(key: string): unknown {
    return this.#values.get(key) ?? null;
  }

  connect(): void {
    const { network, leader, coordinators, timers } = this.#world;
    const random = this.#random;
    const attempt = ++this.#attempt;
    const isCurrent = (): boolean => attempt === this.#attempt;
    const address = leader?.process.name ?? pick(random, [...coordinators.keys()]) ?? "";
    this.#receivedAt = timers.now;
    network.connect(this.#process, address, {
      up: (connection) => {
        if (!isCurrent()) return connection.break();
        this.#connection = connection;
        const since = this.#cursor === undefined ? {} : resumeFields(this.#cursor);
        connection.send(this.#process, { id: 1, op: "watch", prefix: this.prefix, ...since });
      },
      line: (_connection, message) => {
        if (isCurrent()) this.#received(message);
      },
      down: () => {
        if (isCurrent()) this.#reconnect();
      },
    });
    this.#checkLater(attempt);
  }

  #checkLater(attempt: number): void {
    const { timers } = this.#world;
    timers.after(CHECK_MS, () => {
      if (attempt !== this.#attempt) return;
      if (timers.now - this.#receivedAt > SILENT_MS_MAX) this.#reconnect();
      else this.#checkLater(attempt);
    });
  }

  #reconnect(): void {
    this.#attempt++;
    this.#connection?.break();
    this.#connection = undefined;
    this.#world.timers.after(this.#random() * RECONNECT_MS_MAX, () => this.connect());
  }

  #received(message: Message): void {
    this.#receivedAt = this.#world.timers.now;
    if (message["status"] !== "ok") return this.#reconnect();
    if (message["rewound"] === true) this.#listener.violated(`W7: ${this.name} was reset, and no history was lost`);
    if (message["reset"] === true) for (const known of [this.#values, this.#seen]) known.clear();
    for (const change of (message["changes"] ?? []) as readonly Change[]) this.#changed(change);
    if (typeof message["cursor"] !== "string") return;
    this.#cursor = withTimeline(message["cursor"], message["timeline"] as string | undefined);
    this.#listener.marked(this.name, [...this.#seen.values()]);
  }

  #changed({ key, value, version }: Change): void {
    this.#world.trace(`${this.name}: ${key} is ${shown(value)} ${version}`);
    const received = parsePair(version) as Version;
    const newest = this.#newest.get(key) ?? received;
    if (compare(received, newest) < 0 && value !== null)
      this.#listener.violated(`W3: ${this.name} saw version ${version} of ${key} after ${format(newest)}`);
    else this.#newest.set(key, received);
    this.#values.set(key, value);
    this.#seen.set(key, { key, version, value: value as string | null });
  }
}
