// Pub/sub for one Redis port, through the leader. It is not part of the client library's API.
//
// Calls are sent in their order, on one link (relay-link.ts). When the link ends, all subscribers
// are told that they are lost (P3). Calls that the leader has certainly not executed wait for the
// next link, until their deadline. A publish that it may have executed is never sent again (P5).
//
// Names and messages are binary strings, with one character for each byte.
import { randomUUID } from "node:crypto";
import { assert } from "../../../shared/assert.ts";
import { KvError } from "../../../shared/errors.ts";
import {
  JSON_GROWTH_MAX,
  PUBSUB_BATCH_MAX,
  PUBSUB_QUEUED_BYTES_MAX,
  PUBSUB_WAIT_MS_MIN,
} from "../../../shared/limits.ts";
import { type SubscriptionKind, type Topic, Topics } from "../../../shared/model/topics.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { clearTimeout, setImmediate, setTimeout } from "../../../shared/process/timers.ts";
import { checkMessageBytes, checkName, type WireMessage } from "../../../shared/protocol/channels.ts";
import type { AnswerTo, CoordinatorMessage, PlainAnswer } from "../../../shared/protocol/client-messages.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { backoffMs, pause } from "../../../shared/client/waits/deadline.ts";
import { CLIENT_INTERNALS } from "../../../shared/client/requests/client-internals.ts";
import type { LeaderFinder } from "../../../shared/client/connection/leader-finder.ts";
import { LINK_OPTIONS, RelayLink } from "./relay-link.ts";
import type { Session } from "../../../shared/client/connection/session.ts";

export type { SubscriptionKind };

/** Compared by identity. Its methods must not throw. */
export interface Subscriber {
  /** Called for the channel, and then for each of the subscriber's patterns that matches. */
  message(channel: string, message: string, pattern: string | undefined): void;
  /** It may have missed a message, and has no subscriptions any more. */
  lost(): void;
}

/** Calls take effect in their order. They reject with a KvError. */
export interface Channels {
  /** Resolves with the number of receivers at all ports. */
  publish(channel: string, message: string): Promise<number>;
  /** @throws KvError TOO_LARGE if `publish` would refuse the message */
  checkMessage(channel: string, message: string): void;
  /**
   * Idempotent. If the subscriber leaves or is lost meanwhile, it resolves without an effect.
   * @param confirmed Called before the first message of this subscription.
   */
  subscribe(subscriber: Subscriber, kind: SubscriptionKind, name: string, confirmed?: () => void): Promise<void>;
  /** Like `subscribe`. @param confirmed Called after the last message of the subscription. */
  unsubscribe(subscriber: Subscriber, kind: SubscriptionKind, name: string, confirmed?: () => void): Promise<void>;
  /** Drops all subscriptions, also pending ones, without a further callback. */
  leave(subscriber: Subscriber): void;
  /** The channels that have subscribers at any port. */
  activeChannels(pattern?: string): Promise<string[]>;
  /** The subscribers of each channel, at all ports. */
  subscriberCounts(channels: readonly string[]): Promise<number[]>;
  /** The number of distinct patterns, at all ports. */
  patternCount(): Promise<number>;
  /** Fails pending calls, and loses all subscribers. Call it before the client is closed. */
  close(): Promise<void>;
}

/** Connects at the first call. @param kv From `connect`. */
export function openChannels(kv: KvClient): Channels {
  const internals = CLIENT_INTERNALS.get(kv);
  assert(internals !== undefined, "channels need a client from connect");
  return new RelayedChannels(internals.finder, Math.max(internals.timeoutMs, PUBSUB_WAIT_MS_MIN));
}

/** A batch stays below the line limit of any cluster, even if JSON escapes all of its names. */
const BATCH_BYTES_MAX = 48 * 1024;
/** Estimated memory of a pending call, without its text. */
const OVERHEAD_BYTES = 256;

/** A subscriber, from its first call until it leaves or is lost. */
interface Member {
  readonly id: number;
  readonly subscriber: Subscriber;
  /** Those that the leader has confirmed. */
  readonly topics: Set<Topic<Set<Member>>>;
  isGone: boolean;
}

interface PendingCall {
  readonly deadlineAtMs: number;
  readonly bytes: number;
  readonly reject: (error: KvError) => void;
}

interface Publish extends PendingCall {
  readonly message: WireMessage;
  readonly resolve: (receivers: number) => void;
}

/** Every other call. It is idempotent. */
interface Question extends PendingCall {
  readonly request: CoordinatorMessage;
  readonly member: Member | undefined;
  /** @param answer Undefined if the member has gone. */
  readonly resolve: (answer: PlainAnswer | undefined) => void;
}

export class RelayedChannels implements Channels {
  readonly #finder: LeaderFinder;
  readonly #timeoutMs: number;
  readonly #portName = randomUUID();
  readonly #members = new Map<Subscriber, Member>();
  readonly #topics = new Topics<Set<Member>>();
  #lastMemberId = 0;
  /** Calls that wait for the end of the event loop iteration, or for a link. */
  #queue: (Publish | Question)[] = [];
  /** Calls that the ending link has given back. They are older than those in the queue. */
  #returned: (Publish | Question)[] = [];
  #pendingBytes = 0;
  #link: RelayLink | undefined;
  #isConnecting = false;
  /** Attempts to connect since a link was last ready. */
  #attempts = 0;
  /** Why the latest attempt or link has failed. */
  #problem: string | undefined;
  #isFlushScheduled = false;
  #deadlineTimer: NodeJS.Timeout | undefined;
  readonly #closing = new AbortController();

  constructor(finder: LeaderFinder, timeoutMs: number) {
    this.#finder = finder;
    this.#timeoutMs = timeoutMs;
  }

  publish(channel: string, message: string): Promise<number> {
    return new Promise((resolve, reject) => {
      this.checkMessage(channel, message);
      const base64 = btoa(message);
      const bytes = OVERHEAD_BYTES + JSON_GROWTH_MAX * channel.length + base64.length;
      this.#enqueue({ message: [channel, base64], deadlineAtMs: this.#deadline(), bytes, resolve, reject });
    });
  }

  checkMessage(channel: string, message: string): void {
    checkName(channel);
    checkMessageBytes(message.length, this.#finder.valueBytesMax);
  }

  async subscribe(subscriber: Subscriber, kind: SubscriptionKind, name: string, confirmed?: () => void): Promise<void> {
    checkName(name);
    const member = this.#memberOf(subscriber);
    const request = { op: "subscribe", subscriber: member.id, name, pattern: kind === "pattern" } as const;
    await this.#ask(request, name.length, member, () => {
      const topic = this.#topics.all(kind).get(name) ?? this.#topics.add(kind, name, new Set());
      topic.value.add(member);
      member.topics.add(topic);
      confirmed?.();
    });
  }

  async unsubscribe(
    subscriber: Subscriber,
    kind: SubscriptionKind,
    name: string,
    confirmed?: () => void,
  ): Promise<void> {
    const member = this.#members.get(subscriber);
    if (member === undefined) return confirmed?.();
    checkName(name);
    const request = { op: "unsubscribe", subscriber: member.id, name, pattern: kind === "pattern" } as const;
    await this.#ask(request, name.length, member, () => {
      const topic = this.#topics.all(kind).get(name);
      if (topic !== undefined) this.#removeFrom(topic, member);
      confirmed?.();
    });
  }

  leave(subscriber: Subscriber): void {
    const member = this.#members.get(subscriber);
    if (member === undefined) return;
    this.#forget(member);
    // It may overtake the queue, whose calls of this member are skipped.
    if (this.#link?.isReady) this.#link.send({ op: "unsubscribe", subscriber: member.id }, () => {});
  }

  async activeChannels(pattern?: string): Promise<string[]> {
    checkName(pattern ?? "");
    const answer = await this.#ask({ op: "channels", ...(pattern !== undefined && { pattern }) }, pattern?.length ?? 0);
    return [...(answer as PlainAnswer & AnswerTo<"channels">).channels];
  }

  async subscriberCounts(channels: readonly string[]): Promise<number[]> {
    for (const channel of channels) checkName(channel);
    const batches = inBatches(channels, (channel) => JSON_GROWTH_MAX * channel.length);
    const answers = await Promise.all(batches.map((batch) => this.#count(batch)));
    return answers.flatMap(({ counts }) => counts);
  }

  async patternCount(): Promise<number> {
    return (await this.#count([])).patterns;
  }

  async close(): Promise<void> {
    this.#closing.abort();
    this.#link?.abandon("the port is closing");
    clearTimeout(this.#deadlineTimer);
    this.#failQueue(closed());
  }

  async #count(channels: readonly string[]): Promise<AnswerTo<"subscribers">> {
    const answer = await this.#ask({ op: "subscribers", channels }, channels.join("").length);
    return answer as PlainAnswer & AnswerTo<"subscribers">;
  }

  /** @param apply Called in the order of the stream, unless the member has gone. */
  #ask(
    request: CoordinatorMessage,
    textBytes: number,
    member?: Member,
    apply?: () => void,
  ): Promise<PlainAnswer | undefined> {
    return new Promise((settle, reject) => {
      const resolve = (answer: PlainAnswer | undefined): void => {
        if (answer !== undefined) apply?.();
        settle(answer);
      };
      const bytes = OVERHEAD_BYTES + textBytes;
      this.#enqueue({ request, member, deadlineAtMs: this.#deadline(), bytes, resolve, reject });
    });
  }

  #deadline(): number {
    return monotonicMs() + this.#timeoutMs;
  }

  /** @throws KvError if the call is refused */
  #enqueue(call: Publish | Question): void {
    if (this.#closing.signal.aborted) throw closed();
    if (this.#pendingBytes + call.bytes > PUBSUB_QUEUED_BYTES_MAX)
      throw new KvError("OVERLOADED", "too many messages and subscriptions wait for the leader; nothing was sent");
    this.#pendingBytes += call.bytes;
    this.#queue.push(call);
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    setImmediate(() => {
      this.#isFlushScheduled = false;
      this.#flush();
    });
  }

  #flush(): void {
    const link = this.#link;
    if (this.#queue.length === 0) return;
    if (!link?.isReady) {
      this.#expireQueue();
      if (link === undefined) void this.#connect(); // never rejects
      return;
    }
    let publishes: Publish[] = [];
    for (const call of this.#queue.splice(0)) {
      if ("message" in call) {
        publishes.push(call);
        continue;
      }
      this.#sendPublishes(link, publishes);
      publishes = [];
      this.#sendQuestion(link, call);
    }
    this.#sendPublishes(link, publishes);
    link.flush();
  }

  #sendPublishes(link: RelayLink, publishes: readonly Publish[]): void {
    for (const batch of inBatches(publishes, ({ bytes }) => bytes)) {
      link.send({ op: "publish", messages: batch.map(({ message }) => message) }, (result) => {
        if (result instanceof KvError) return this.#publishFailed(batch, result);
        const { receivers } = result as PlainAnswer & AnswerTo<"publish">;
        for (const [index, call] of batch.entries()) this.#settled(call).resolve(receivers[index] ?? 0);
      });
    }
  }

  /** P5: only a message that was certainly not relayed is sent again. */
  #publishFailed(batch: readonly Publish[], error: KvError): void {
    if (error.outcome === "failed" && error.retryable) this.#returned.push(...batch);
    else for (const call of batch) this.#settled(call).reject(error);
  }

  #sendQuestion(link: RelayLink, call: Question): void {
    if (call.member?.isGone) return this.#settled(call).resolve(undefined);
    link.send(call.request, (result) => {
      if (call.member?.isGone) this.#settled(call).resolve(undefined);
      else if (!(result instanceof KvError)) this.#settled(call).resolve(result);
      else if (result.retryable) this.#returned.push(call);
      else this.#settled(call).reject(result);
    });
  }

  #settled<Call extends PendingCall>(call: Call): Call {
    this.#pendingBytes -= call.bytes;
    return call;
  }

  /** Fails the calls that have waited too long for a link, now and later. */
  #expireQueue(): void {
    clearTimeout(this.#deadlineTimer);
    if (this.#link?.isReady) return;
    const nowMs = monotonicMs();
    const firstLive = this.#queue.findIndex(({ deadlineAtMs }) => deadlineAtMs > nowMs);
    const expired = this.#queue.splice(0, firstLive < 0 ? this.#queue.length : firstLive);
    if (expired.length > 0) {
      const error = this.#noLeader();
      for (const call of expired) this.#settled(call).reject(error);
    }
    const next = this.#queue[0];
    if (next) this.#deadlineTimer = setTimeout(() => this.#expireQueue(), Math.ceil(next.deadlineAtMs - nowMs));
  }

  #noLeader(): KvError {
    const waited = `waited for ${this.#timeoutMs} ms`;
    if (this.#finder.session === null) return this.#finder.noLeader(waited);
    const why = this.#link === undefined && this.#problem !== undefined ? `: ${this.#problem}` : "";
    return new KvError("NO_LEADER", `no leader relays messages yet (${waited})${why}; nothing was sent`);
  }

  #failQueue(error: KvError): void {
    for (const call of this.#queue.splice(0)) this.#settled(call).reject(error);
  }

  /** Tries to open a link for as long as calls wait for one. */
  async #connect(): Promise<void> {
    if (this.#isConnecting) return;
    this.#isConnecting = true;
    const { signal } = this.#closing;
    while (this.#link === undefined && this.#queue.length > 0) {
      if (this.#attempts++ > 0) await pause({ deadlineAtMs: this.#deadline(), signal }, backoffMs(this.#attempts));
      try {
        const session = await this.#openSession();
        if (signal.aborted) session?.abandon("the port is closing");
        else if (session !== undefined) this.#startLink(session);
      } catch (error) {
        this.#attemptFailed(error instanceof KvError ? error : new KvError("INTERNAL", String(error)));
      }
    }
    this.#isConnecting = false;
  }

  /** Opens a second session with the client's leader. Undefined if there is none right now. */
  async #openSession(): Promise<Session | undefined> {
    const { signal } = this.#closing;
    await this.#finder.wait({ deadlineAtMs: this.#deadline(), signal });
    const known = this.#finder.session;
    if (known === null) return undefined;
    const session = await this.#finder.open(known.address, { ...LINK_OPTIONS, signal }).catch((error: unknown) => {
      this.#finder.checkLeader(known);
      throw error;
    });
    const { role, leader, cluster } = session.hello;
    const isOurs = cluster === known.hello.cluster || known.hello.cluster === null;
    if (role === "leader" && isOurs) return session;
    session.abandon("it relays no messages");
    this.#finder.notLeader(known, leader);
    return undefined;
  }

  #attemptFailed(error: KvError): void {
    this.#problem = error.message;
    if (!error.retryable) this.#failQueue(error);
  }

  #startLink(session: Session): void {
    this.#link = new RelayLink(session, this.#finder, {
      ready: () => {
        this.#attempts = 0;
        this.#problem = undefined;
        clearTimeout(this.#deadlineTimer);
        this.#flush();
      },
      messages: (messages) => this.#deliver(messages),
      ended: (error) => {
        this.#attemptFailed(error);
        this.#loseSubscribers();
        // A leader that is cut off still answers, so the client would not search for the next one.
        if (this.#finder.session) this.#finder.checkLeader(this.#finder.session, { keep: true });
      },
      drained: () => {
        this.#link = undefined;
        this.#queue = [...this.#returned.splice(0), ...this.#queue];
        if (this.#closing.signal.aborted) this.#failQueue(closed());
        else this.#flush();
      },
    });
    this.#link.listen(this.#portName);
  }

  #deliver(messages: readonly WireMessage[]): void {
    for (const [channel, base64] of messages) {
      const message = atob(base64);
      for (const { kind, name, value } of this.#topics.matching(channel))
        for (const { subscriber } of value) subscriber.message(channel, message, kind === "pattern" ? name : undefined);
    }
  }

  /** P3. A member without a confirmed subscription has missed nothing, and waits for a link. */
  #loseSubscribers(): void {
    for (const member of this.#members.values()) {
      if (member.topics.size === 0) continue;
      this.#forget(member);
      member.subscriber.lost();
    }
  }

  #memberOf(subscriber: Subscriber): Member {
    const known = this.#members.get(subscriber);
    if (known !== undefined) return known;
    const member = { id: ++this.#lastMemberId, subscriber, topics: new Set<Topic<Set<Member>>>(), isGone: false };
    this.#members.set(subscriber, member);
    return member;
  }

  #forget(member: Member): void {
    member.isGone = true;
    this.#members.delete(member.subscriber);
    for (const topic of member.topics) this.#removeFrom(topic, member);
  }

  #removeFrom(topic: Topic<Set<Member>>, member: Member): void {
    member.topics.delete(topic);
    topic.value.delete(member);
    if (topic.value.size === 0) this.#topics.delete(topic);
  }
}

/** Splits items into the fewest lines, in order. A large item gets a line of its own. */
function inBatches<Item>(items: readonly Item[], bytesOf: (item: Item) => number): Item[][] {
  const batches: Item[][] = [];
  let bytes = 0;
  for (const item of items) {
    const batch = batches.at(-1);
    bytes += bytesOf(item);
    if (batch !== undefined && batch.length < PUBSUB_BATCH_MAX && bytes <= BATCH_BYTES_MAX) batch.push(item);
    else {
      batches.push([item]);
      bytes = bytesOf(item);
    }
  }
  return batches;
}

function closed(): KvError {
  return new KvError("SHUTTING_DOWN", "the port is closing; nothing was sent");
}
