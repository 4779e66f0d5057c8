// The simulated network. Connections behave like TCP: each direction keeps its order, and every
// message has a random delay.
//
// A connection that breaks still delivers a prefix of the messages in flight. These may arrive very
// late, when the sender has abandoned them and a new connection carries newer ones. That is what
// the protocol's versions, stamps and fences are for.
//
// Links can have limited bandwidth. Then messages wait in the sender's buffer, and a sender whose
// buffer overflows loses the connection.
import type { Timers } from "../../../shared/timers.ts";
import type { Process } from "./process.ts";
import { chance, type Random, type Streams } from "./random.ts";
import { wireBytes, wireCopy } from "./wire-copy.ts";

/** Unsent bytes at which a sender closes the connection. The real processes have the same limit. */
const UNSENT_BYTES_MAX = 256 * 1024 * 1024;
const HEARTBEAT_LATE_MS_MAX = 2_000;

export type Message = Readonly<Record<string, unknown>>;

/** What may go wrong. Everything is off at first. */
export interface NetworkFaults {
  /** Usual delay of a message: 0.1 ms up to this. */
  delayMsMax: number;
  /** Chance that a message breaks its connection. */
  breakage: number;
  /** Chance that the messages of a broken connection arrive very late. */
  lateness: number;
  lateMsMax: number;
  /** The same for messages of clients. */
  clientLateMsMax: number;
  /** Chance that a heartbeat is late, as if it had come over an older connection. */
  lateHeartbeats: number;
}

/** A message that is about to be sent, for tests that interfere with one of them. */
export interface Passing {
  readonly from: string;
  readonly to: string;
  readonly message: Message;
  readonly connection: Connection;
}

/** What one side does with a connection. Runs in its own process. */
export interface Side {
  up?(connection: Connection): void;
  line(connection: Connection, message: Message): void;
  down(connection: Connection): void;
}

interface Transmission {
  readonly message: Message;
  /** When its last byte leaves the sender's buffer. */
  readonly leavesAt: number;
  readonly arrivesAt: number;
  cancelled: boolean;
}

interface End {
  readonly process: Process;
  readonly life: number;
  readonly side: Side;
  /** Messages in flight to this end. */
  incoming: Transmission[];
  /** When the last of them leaves the sender's buffer, and when it arrives. */
  leavesAt: number;
  busyUntil: number;
  /** Bandwidth of the link in this direction. */
  readonly bytesPerMs: number;
  /** The stream of the link in this direction. */
  readonly random: Random;
  /** While above 0, messages for this end wait. */
  holds: number;
  closed: boolean;
}

export class Connection {
  readonly id: number;
  readonly #network: Network;
  readonly client: End;
  readonly server: End;
  #broken = false;

  constructor(id: number, network: Network, client: End, server: End) {
    this.id = id;
    this.#network = network;
    this.client = client;
    this.server = server;
  }

  get open(): boolean {
    return !this.#broken;
  }

  endAt(name: string): End {
    return this.server.process.name === name ? this.server : this.client;
  }

  send(from: Process, message: object): void {
    if (this.#broken) return;
    // A coordinator can connect to itself, at the address of a vote that it no longer has.
    const isRequest = this.client.process === this.server.process ? "op" in message : from === this.client.process;
    const [sender, receiver] = isRequest ? [this.client, this.server] : [this.server, this.client];
    this.#network.transmit(this, sender, receiver, wireCopy(message) as Message);
  }

  /** Bytes that wait in this process's send buffer. */
  unsentBytes(from: Process): number {
    return this.#network.unsentBytes(from === this.client.process ? this.server : this.client);
  }

  /** Breaks the connection. Each side is notified after the messages that still arrive. */
  break(): void {
    if (this.#broken) return;
    this.#broken = true;
    this.#network.broken(this);
  }
}

export class Network {
  readonly faults: NetworkFaults = {
    delayMsMax: 2,
    breakage: 0,
    lateness: 0,
    lateMsMax: 20_000,
    clientLateMsMax: 20_000,
    lateHeartbeats: 0,
  };
  readonly #timers: Timers;
  readonly #stream: Streams;
  readonly #ports = new Map<string, { readonly process: Process; readonly side: Side }>();
  readonly #misrouted = new Map<string, string>();
  readonly #connections = new Set<Connection>();
  /** Partitions: "from>to". */
  readonly #blocked = new Set<string>();
  #held: { readonly direction: string; readonly resume: () => void }[] = [];
  #ids = 0;
  messages = 0;
  /** Bandwidth of new connections from one process to another; unlimited by default. */
  bytesPerMs: (from: string, to: string) => number = () => Number.POSITIVE_INFINITY;
  /**
   * Sees every message before it is sent. "lost": do not deliver it. A number: deliver it so many
   * ms later.
   */
  intercept: ((passing: Passing) => "lost" | number | undefined) | undefined;
  /** Sees every message, too, and leaves `intercept` to faults and scripts. */
  onSend: ((passing: Passing) => void) | undefined;

  constructor(timers: Timers, stream: Streams) {
    this.#timers = timers;
    this.#stream = stream;
  }

  listen(process: Process, side: Side): void {
    this.#ports.set(process.name, { process, side });
  }

  /** Gives a process a second address, such as a DNS name. */
  alias(alias: string, address: string): void {
    this.#ports.set(alias, this.#ports.get(address)!);
  }

  /** New connections to the address reach another process, as through a stale DNS record. */
  misroute(address: string, to: string): () => void {
    this.#misrouted.set(address, to);
    return () => void this.#misrouted.delete(address);
  }

  /** Connects, and then calls `side.up` or `side.down`. */
  connect(from: Process, address: string, side: Side): void {
    const outbound = this.#stream(`link ${from.name}>${address}`);
    const inbound = this.#stream(`link ${address}>${from.name}`);
    from.after(this.#delay(outbound), () => {
      const port = this.#ports.get(this.#misrouted.get(address) ?? address);
      const blocked = this.isCut(from.name, address);
      if (!port?.process.up || blocked) {
        const refused = new Connection(0, this, end(from, side, inbound), end(from, side, outbound));
        return from.after(blocked ? 1_000 : this.#delay(inbound), () => side.down(refused));
      }
      const client = end(from, side, inbound, this.bytesPerMs(address, from.name));
      const server = end(port.process, port.side, outbound, this.bytesPerMs(from.name, address));
      const connection = new Connection(++this.#ids, this, client, server);
      this.#connections.add(connection);
      side.up?.(connection);
    });
  }

  breakAll(process: Process): void {
    for (const connection of this.#connections) {
      if (connection.client.process === process || connection.server.process === process) connection.break();
    }
  }

  /** The open connections of a process. */
  connectionsOf(name: string): Connection[] {
    return [...this.#connections].filter(
      ({ client, server }) => client.process.name === name || server.process.name === name,
    );
  }

  block(from: string, to: string): void {
    this.#blocked.add(`${from}>${to}`);
  }

  /** Ends one partition, and delivers what it held back. */
  unblock(from: string, to: string): void {
    const direction = `${from}>${to}`;
    this.#blocked.delete(direction);
    this.#resume(direction);
  }

  /** Holds this message's direction of its connection. @returns a function that ends the hold */
  hold({ from, to, connection }: Passing): () => void {
    const receiver = connection.endAt(to);
    receiver.holds++;
    return () => {
      receiver.holds--;
      this.#resume(`${from}>${to}`);
    };
  }

  /** Messages that a partition or a hold still stops wait again, in their order. */
  #resume(direction: string): void {
    const held = this.#held.filter((one) => one.direction === direction);
    this.#held = this.#held.filter((one) => one.direction !== direction);
    for (const { resume } of held) resume();
  }

  /** Ends all partitions, and delivers what they held back. */
  heal(): void {
    this.#blocked.clear();
    const held = this.#held;
    this.#held = [];
    for (const { resume } of held) resume();
  }

  /** Whether a partition stops new connections. */
  isCut(one: string, other: string): boolean {
    return this.#isBlocked(one, other) || this.#isBlocked(other, one);
  }

  #isBlocked(from: string, to: string): boolean {
    return this.#blocked.size > 0 && this.#blocked.has(`${from}>${to}`);
  }

  #delay(random: Random): number {
    return 0.1 + random() * this.faults.delayMsMax;
  }

  transmit(connection: Connection, sender: End, receiver: End, message: Message): void {
    const { random } = receiver;
    this.messages++;
    if (this.faults.breakage > 0 && chance(random, this.faults.breakage)) {
      this.#timers.after(random() * this.faults.delayMsMax, () => connection.break());
    }
    const passing = { from: sender.process.name, to: receiver.process.name, message, connection };
    this.onSend?.(passing);
    const fate = this.intercept?.(passing) ?? this.#lateHeartbeat(message, random);
    if (fate === "lost") return;
    const { now } = this.#timers;
    if (fate !== undefined) {
      const transmission: Transmission = { message, leavesAt: now, arrivesAt: now + fate, cancelled: false };
      // Later messages overtake it, as if it had come over an older connection.
      this.#timers.after(fate, () =>
        this.#arrive(connection, sender, { ...receiver, holds: 0, closed: false }, transmission),
      );
      return;
    }
    receiver.leavesAt = Math.max(receiver.leavesAt, now);
    if (Number.isFinite(receiver.bytesPerMs)) {
      receiver.leavesAt += wireBytes(message) / receiver.bytesPerMs;
      if (this.unsentBytes(receiver) > UNSENT_BYTES_MAX) this.#timers.after(0, () => connection.break());
    }
    receiver.busyUntil = Math.max(receiver.busyUntil, receiver.leavesAt + this.#delay(random));
    const transmission = { message, leavesAt: receiver.leavesAt, arrivesAt: receiver.busyUntil, cancelled: false };
    receiver.incoming.push(transmission);
    this.#timers.after(receiver.busyUntil - now, () => this.#arrive(connection, sender, receiver, transmission));
  }

  /** Delivers a message that `intercept` has held back, even if its connection has broken since. */
  deliver({ to, message, connection }: Passing): void {
    const { process, life, side } = connection.endAt(to);
    process.inLife(life, () => side.line(connection, message));
  }

  #lateHeartbeat({ op }: Message, random: Random): number | undefined {
    const { lateHeartbeats } = this.faults;
    if (lateHeartbeats === 0 || op !== "heartbeat" || !chance(random, lateHeartbeats)) return undefined;
    return random() * HEARTBEAT_LATE_MS_MAX;
  }

  /** Bytes on their way to this end that are still in the sender's buffer. */
  unsentBytes({ leavesAt, bytesPerMs }: End): number {
    const leftMs = leavesAt - this.#timers.now;
    return leftMs > 0 ? leftMs * bytesPerMs : 0;
  }

  #arrive(connection: Connection, sender: End, receiver: End, transmission: Transmission): void {
    if (transmission.cancelled) return;
    const direction = `${sender.process.name}>${receiver.process.name}`;
    if (receiver.holds > 0 || this.#blocked.has(direction)) {
      this.#held.push({ direction, resume: () => this.#arrive(connection, sender, receiver, transmission) });
      return;
    }
    receiver.incoming = receiver.incoming.filter((other) => other !== transmission);
    if (receiver.closed) return;
    receiver.process.inLife(receiver.life, () => {
      if (!receiver.closed) receiver.side.line(connection, transmission.message);
    });
  }

  broken(connection: Connection): void {
    this.#connections.delete(connection);
    this.#leave(connection, connection.client, connection.server);
    this.#leave(connection, connection.server, connection.client);
  }

  /** Delivers a prefix of the messages in flight, perhaps very late, and then reports the break. */
  #leave(connection: Connection, receiver: End, sender: End): void {
    const { now } = this.#timers;
    const { random } = receiver;
    // What still waits in the sender's buffer is lost.
    const sent = receiver.incoming.filter(({ leavesAt }) => leavesAt <= now);
    const busyUntil = sent.at(-1)?.arrivesAt ?? now;
    const kept = Math.floor(random() * (sent.length + 1));
    receiver.incoming.forEach((transmission, index) => {
      if (index >= kept) transmission.cancelled = true;
    });
    const close = (): void => {
      if (receiver.closed) return;
      receiver.process.inLife(receiver.life, () => {
        receiver.closed = true;
        receiver.side.down(connection);
      });
    };
    const late = kept > 0 && chance(random, this.faults.lateness);
    // Only servers get very late messages: a client closes a broken connection, and reads nothing
    // more.
    if (!late || receiver === connection.client) {
      this.#timers.after(Math.max(0, busyUntil - now), close);
      return;
    }
    const delayed = receiver.incoming.filter(({ cancelled }) => !cancelled);
    for (const transmission of delayed) transmission.cancelled = true;
    const { lateMsMax, clientLateMsMax } = this.faults;
    const fromClient = sender.process.name.startsWith("client");
    this.#timers.after(random() * (fromClient ? clientLateMsMax : lateMsMax), () => {
      for (const transmission of delayed)
        this.#arrive(connection, sender, receiver, { ...transmission, cancelled: false });
      close();
    });
  }
}

function end(process: Process, side: Side, random: Random, bytesPerMs = Number.POSITIVE_INFINITY): End {
  return {
    process,
    life: process.life,
    side,
    incoming: [],
    leavesAt: 0,
    busyUntil: 0,
    bytesPerMs,
    random,
    holds: 0,
    closed: false,
  };
}
