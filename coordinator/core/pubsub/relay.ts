// Relays pub/sub messages between Redis ports, for one leadership. Nothing is stored.
//
// A port has one connection for this, and begins it with `listen`. The answers to that request
// carry its messages. The requests of all ports are executed in one order, and only under the lease
// (election/lease.ts). If a message cannot be delivered, the leader ends the `listen`, and refuses
// the rest of that connection. So a port that still listens has missed nothing (P3).
//
// Each application has a namespace of its own for channels and for the names of ports. Operators
// share another one. A port has a connection for each token that its clients use.
import { unreachable } from "../../../shared/assert.ts";
import { KvError } from "../../../shared/errors.ts";
import type { StepBudget } from "../../../shared/glob.ts";
import {
  LEASE_MS,
  PORT_SILENT_MS_MAX,
  PORT_UNREAD_BYTES_MAX,
  PORTS_MAX,
  PUBSUB_QUEUED_BYTES_MAX,
} from "../../../shared/limits.ts";
import type { WireMessage } from "../../../shared/protocol/channels.ts";
import type { RelayName, RequestOf } from "../../../shared/protocol/operations.ts";
import type { Leader } from "../leader.ts";
import type { Replies } from "../replies.ts";
import type { ClientNumber } from "../sequencer/operation.ts";
import { emptyTotals, Subscriptions } from "./subscriptions.ts";

/** About 5 ms of matching. Then requests wait for a later iteration, so keys are served, too. */
const STEPS_PER_ITERATION = 1_000_000;
/** Estimated memory of a request or message, without its text. */
const OVERHEAD_BYTES = 128;
const CHECK_INTERVAL_MS = 1_000;
/** P4: subscriptions end if the lease has lapsed for this long, whatever the election timeout. */
const LAPSED_MS_MAX = 2_000;

export interface RelayHost extends Replies {
  /** Whether the client keeps up with reading its answers. */
  readonly canReceive: (client: ClientNumber) => boolean;
}

/** It exists while it has ports. */
interface Namespace {
  /** Undefined for operators. */
  readonly app: string | undefined;
  readonly ports: Set<Port>;
  readonly subscriptions: Subscriptions;
}

interface Port {
  readonly client: ClientNumber;
  readonly namespace: Namespace;
  /** The same for all of its connections. */
  readonly name: string;
  readonly listenId: number;
  heardAt: number;
  /** What it was sent since it has last kept up. */
  unreadBytes: number;
  /** The size of its requests in the queue. */
  queuedBytes: number;
}

interface Queued {
  readonly port: Port;
  readonly request: RequestOf<RelayName>;
}

export class Relay {
  readonly leader: Leader;
  readonly #host: RelayHost;
  readonly #ports = new Map<ClientNumber, Port>();
  readonly #namespaces = new Map<string | undefined, Namespace>();
  readonly #totals = emptyTotals();
  /** Requests that wait for the lease, or for the next iteration. */
  #queue: Queued[] = [];
  #queuedBytes = 0;
  readonly #work: StepBudget = { stepsLeft: STEPS_PER_ITERATION };
  #checkedAt = 0;
  /** When the lease was first seen to have run out. Undefined: it has been renewed. */
  #lapsedAt: number | undefined;

  constructor(leader: Leader, host: RelayHost) {
    this.leader = leader;
    this.#host = host;
  }

  /**
   * @param app The application whose token the client has. Undefined for an operator.
   * @throws KvError if the request is refused
   */
  handle(client: ClientNumber, request: RequestOf<RelayName>, app: string | undefined): void {
    const port = request.op === "listen" ? this.#addPort(client, request, app) : this.#ports.get(client);
    if (port === undefined) throw new KvError("NO_LEADER", "this connection does not listen; nothing was done");
    this.heard(client);
    if (this.#queue.length === 0 && this.#mayExecute) return this.#execute(port, request);
    this.#queue.push({ port, request });
    this.#countQueued(port, bytesOf(request));
    while (this.#queuedBytes > PUBSUB_QUEUED_BYTES_MAX) this.#end(this.#toShed(port), "too many of its requests wait");
  }

  /** Something has arrived from a client. */
  heard(client: ClientNumber): void {
    const port = this.#ports.get(client);
    if (port) port.heardAt = this.leader.epoch.timers.now;
  }

  disconnected(client: ClientNumber): void {
    const port = this.#ports.get(client);
    if (port) this.#end(port, "the connection was closed");
  }

  /** Called at the end of every event loop iteration. Heartbeats cause five a second. */
  iterationEnded(): void {
    const { active, epoch } = this.leader;
    if (!active) return this.#endAll("the leadership has ended");
    if (this.#isCutOff()) return this.#endAll("the leader reaches no majority");
    this.#endSilentPorts();
    this.#executeQueued();
    if (this.#work.stepsLeft <= 0) epoch.timers.after(1, () => {}); // causes the next iteration
    this.#work.stepsLeft = STEPS_PER_ITERATION;
  }

  get #mayExecute(): boolean {
    return this.#work.stepsLeft > 0 && this.leader.relayLease.isHeld;
  }

  /** Counts from when the lapse is noticed, so that a leader that was only paused keeps its ports. */
  #isCutOff(): boolean {
    const { heartbeats, epoch } = this.leader;
    const { now } = epoch.timers;
    this.#lapsedAt = heartbeats.unconfirmedMs > LEASE_MS ? (this.#lapsedAt ?? now) : undefined;
    return now - (this.#lapsedAt ?? now) > LAPSED_MS_MAX; // P4
  }

  #addPort(client: ClientNumber, { id, port: name }: RequestOf<"listen">, app: string | undefined): Port {
    if (this.#ports.has(client)) throw new KvError("BAD_REQUEST", "this connection listens already");
    // A message may still be on its way on the port's earlier connection (P6).
    const earlier = [...(this.#namespaces.get(app)?.ports ?? [])].find((port) => port.name === name);
    if (earlier) this.#end(earlier, "the port has connected again");
    const namespace = this.#namespaces.get(app) ?? {
      app,
      ports: new Set(),
      subscriptions: new Subscriptions(this.#totals),
    };
    if (namespace.ports.size >= PORTS_MAX)
      throw new KvError("OVERLOADED", `${PORTS_MAX} Redis ports use pub/sub, which is the limit: stop another one`);
    const port = { client, namespace, name, listenId: id, heardAt: 0, unreadBytes: 0, queuedBytes: 0 };
    this.#ports.set(client, port);
    this.#namespaces.set(app, namespace);
    namespace.ports.add(port);
    return port;
  }

  /**
   * Chooses a port of the namespace that fills the queue, so that no application cuts off another.
   */
  #toShed(sender: Port): Port {
    const queuedBy = ({ ports }: Namespace): number => [...ports].reduce((sum, port) => sum + port.queuedBytes, 0);
    const fullest = [...this.#namespaces.values()].reduce((a, b) => (queuedBy(b) > queuedBy(a) ? b : a));
    if (fullest.ports.has(sender)) return sender;
    return [...fullest.ports].reduce((a, b) => (b.queuedBytes > a.queuedBytes ? b : a));
  }

  #countQueued(port: Port, bytes: number): void {
    port.queuedBytes += bytes;
    this.#queuedBytes += bytes;
  }

  #executeQueued(): void {
    while (this.#queue.length > 0 && this.#mayExecute) {
      const { port, request } = this.#queue.shift() as Queued;
      this.#countQueued(port, -bytesOf(request));
      this.#execute(port, request);
    }
  }

  #execute(port: Port, request: RequestOf<RelayName>): void {
    try {
      this.#host.answer(port.client, request.id, this.#answerTo(port, request));
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      this.#host.refuse(port.client, request.id, error);
    }
  }

  /** @throws KvError at a limit */
  #answerTo({ client, namespace: { subscriptions } }: Port, request: RequestOf<RelayName>): object {
    switch (request.op) {
      case "listen":
        return { done: false };
      case "publish":
        return { receivers: this.#publish(subscriptions, request.messages) };
      case "subscribe":
        subscriptions.add(client, request.subscriber, request.pattern ? "pattern" : "channel", request.name);
        return {};
      case "unsubscribe":
        if (request.name === undefined) subscriptions.removeSubscriber(client, request.subscriber);
        else subscriptions.remove(client, request.subscriber, request.pattern ? "pattern" : "channel", request.name);
        return {};
      case "channels":
        return { channels: subscriptions.channels(request.pattern, this.#work) };
      case "subscribers":
        return {
          counts: request.channels.map((channel) => subscriptions.subscriberCount(channel)),
          patterns: subscriptions.patternCount,
        };
      default:
        return unreachable(request);
    }
  }

  /** Sends one line to each port that wants any of the messages. Returns their receivers. */
  #publish(subscriptions: Subscriptions, messages: readonly WireMessage[]): number[] {
    const lines = new Map<ClientNumber, WireMessage[]>();
    const receivers = messages.map((message) => {
      let sum = 0;
      for (const [client, count] of subscriptions.audienceOf(message[0], this.#work)) {
        const line = lines.get(client);
        if (line) line.push(message);
        else lines.set(client, [message]);
        sum += count;
      }
      return sum;
    });
    for (const [client, line] of lines) this.#deliver(this.#ports.get(client) as Port, line);
    return receivers;
  }

  #deliver(port: Port, messages: readonly WireMessage[]): void {
    port.unreadBytes = this.#host.canReceive(port.client) ? 0 : port.unreadBytes + messageBytes(messages);
    if (port.unreadBytes <= PORT_UNREAD_BYTES_MAX)
      return this.#host.answer(port.client, port.listenId, { done: false, messages });
    this.#end(port, "the port reads its messages too slowly"); // P3
  }

  /** Frees the subscriptions of ports whose connection has died without being closed. */
  #endSilentPorts(): void {
    const { now } = this.leader.epoch.timers;
    if (now - this.#checkedAt < CHECK_INTERVAL_MS) return;
    this.#checkedAt = now;
    for (const port of this.#ports.values())
      if (now - port.heardAt > PORT_SILENT_MS_MAX) this.#end(port, "the port is silent");
  }

  #endAll(reason: string): void {
    for (const port of this.#ports.values()) this.#end(port, reason);
  }

  /** The port may send the refused requests again, on a new connection. */
  #end(port: Port, reason: string): void {
    const error = new KvError("NO_LEADER", `no messages are relayed on this connection: ${reason}`);
    this.#ports.delete(port.client);
    const { app, ports, subscriptions } = port.namespace;
    ports.delete(port);
    if (ports.size === 0) this.#namespaces.delete(app);
    subscriptions.removePort(port.client);
    this.#host.refuse(port.client, port.listenId, error);
    for (const { request } of this.#queue.filter((queued) => queued.port === port)) {
      this.#countQueued(port, -bytesOf(request));
      if (request.op !== "listen") this.#host.refuse(port.client, request.id, error);
    }
    this.#queue = this.#queue.filter((queued) => queued.port !== port);
  }
}

function messageBytes(messages: readonly WireMessage[]): number {
  return messages.reduce((sum, [channel, base64]) => sum + OVERHEAD_BYTES + channel.length + base64.length, 0);
}

function bytesOf(request: RequestOf<RelayName>): number {
  return OVERHEAD_BYTES + (request.op === "publish" ? messageBytes(request.messages) : JSON.stringify(request).length);
}
