// One connection to the leader that carries watches. A link never reconnects: watch-hub.ts opens
// the next one.
//
// A `SharedLink` carries all watches of a client. An `OwnLink` carries one: that of a follower.
import { KvError } from "../../errors.ts";
import { monotonicMs } from "../../process/clock.ts";
import { clearInterval, queueMicrotask, setInterval } from "../../process/timers.ts";
import type { CoordinatorMessage, WatchAnswer, WatchesAnswer } from "../../protocol/client-messages.ts";
import { withHistory } from "../../protocol/cursor.ts";
import type { RequestOf } from "../../protocol/operations.ts";
import { SetQueue } from "../../set-queue.ts";
import { type CallOptions, PromiseCall } from "./calls.ts";
import type { LeaderFinder } from "./leader-finder.ts";
import type { Session } from "./session.ts";

const CHECK_MS = 500;
/**
 * The leader sends a line every second. After this much silence, the client searches for another.
 */
const SUSPECT_MS = 1_500;
const SILENT_MS_MAX = 5_000;
/** A shared link outlives its last watch by this long, so that the next one needs no handshake. */
const LINGER_MS = 10_000;
/** Requests in flight that add or end a watch. A pause queues behind no more than these. */
const WINDOW = 512;

export interface ReachedCursor {
  readonly cursor: string;
  /** On the monotonic clock: every write acknowledged before this time has been delivered. */
  readonly asOfMs: number;
  /** For a follower: reports to the leader that everything up to the cursor is durable. */
  readonly acknowledge: () => void;
}

/** A watch, as its link sees it. */
export interface Subscription {
  readonly isFollower: boolean;
  /** Undefined while it waits for one. */
  link: WatchLink | undefined;
  isPaused: boolean;
  /** Whether a leader has ever accepted it. */
  wasAccepted: boolean;
  /** Since its last cursor. */
  failures: number;
  /** Where it resumes now. */
  request(): Omit<RequestOf<"watch">, "id" | "op"> & Pick<RequestOf<"addwatch">, "siblings">;
  received(answer: WatchAnswer): void;
  reached(cursor: ReachedCursor): void;
  behind(): void;
  failed(error: KvError): void;
}

export interface WatchLink {
  /** The subscription gets nothing more. */
  end(subscription: Subscription): void;
  /** Its `isPaused` has changed. */
  pauseChanged(subscription: Subscription): void;
  requestCursor(subscription: Subscription): void;
}

/** Gets the subscriptions that a link has lost. */
type Lost = (subscriptions: readonly Subscription[], error: KvError) => void;

export class SharedLink implements WatchLink {
  readonly #session: Session;
  readonly #lost: Lost;
  readonly #timer: NodeJS.Timeout;
  readonly #numbers = new Map<Subscription, number>();
  readonly #byNumber = new Map<number, Subscription>();
  #lastNumber = 0;
  readonly #unsent = new SetQueue<Subscription>();
  /** The numbers of ended watches that the leader still has. */
  readonly #ended: number[] = [];
  /** Those that the cursors hold for (W9). */
  readonly #live = new Set<Subscription>();
  /** Those that get the next cursor. An idle one only gets a cursor every second. */
  #touched = new Set<Subscription>();
  #isAccepted = false;
  #unanswered = 0;
  #isSendScheduled = false;
  #awaitsCursor = false;
  #unusedMs = 0;

  constructor(session: Session, finder: LeaderFinder, lost: Lost) {
    this.#session = session;
    this.#lost = lost;
    const checkSilence = silenceCheck(session, finder);
    const check = (): void => {
      checkSilence();
      this.#unusedMs = this.#numbers.size === 0 ? this.#unusedMs + CHECK_MS : 0;
      if (this.#unusedMs >= LINGER_MS) session.abandon("it has no watches");
    };
    this.#timer = setInterval(check, CHECK_MS).unref();
  }

  get isOpen(): boolean {
    return this.#session.open;
  }

  /**
   * Resolves with the reason when the link has ended. Call it once.
   * @param owner The same for all shared links of a client.
   */
  async run(owner: string): Promise<KvError> {
    const onAnswer = (answer: WatchesAnswer): void => this.#received(answer);
    const error = await endOf(this.#session.call({ op: "watches", owner }, onAnswer, firstAnswer(this.#session)));
    clearInterval(this.#timer);
    this.#session.abandon("its watches have ended");
    this.#lost([...this.#numbers.keys()], error);
    return error;
  }

  add(subscription: Subscription): void {
    subscription.link = this;
    if (this.#numbers.size === 0) this.#timer.ref(); // a watch keeps its process alive
    this.#numbers.set(subscription, ++this.#lastNumber);
    this.#unsent.add(subscription);
    this.#sendSoon();
  }

  end(subscription: Subscription): void {
    const number = this.#numbers.get(subscription);
    if (number === undefined) return;
    if (this.#byNumber.has(number)) this.#ended.push(number);
    this.#forget(subscription, number);
    this.#sendSoon();
  }

  pauseChanged(subscription: Subscription): void {
    const watch = this.#numbers.get(subscription) ?? 0;
    if (this.#byNumber.has(watch)) this.#send({ op: "pausewatch", watch, paused: subscription.isPaused });
  }

  requestCursor(subscription: Subscription): void {
    this.#touched.add(subscription);
    if (this.#awaitsCursor || !this.#isAccepted) return;
    this.#awaitsCursor = true;
    this.#send({ op: "getcursor" }, () => (this.#awaitsCursor = false));
  }

  #forget(subscription: Subscription, number: number): void {
    this.#numbers.delete(subscription);
    this.#byNumber.delete(number);
    for (const set of [this.#unsent, this.#live, this.#touched]) set.delete(subscription);
    if (this.#numbers.size === 0) this.#timer.unref();
  }

  /** A watch that ends in the event loop iteration in which it began costs no message. */
  #sendSoon(): void {
    if (this.#isSendScheduled) return;
    this.#isSendScheduled = true;
    queueMicrotask(() => {
      this.#isSendScheduled = false;
      this.#sendWaiting();
    });
  }

  /** Ends come first, because they make room under the leader's limit. */
  #sendWaiting(): void {
    while (this.#isAccepted && this.isOpen && this.#unanswered < WINDOW) {
      const watch = this.#ended.pop();
      if (watch !== undefined) this.#send({ op: "endwatch", watch });
      else if (this.#unsent.size > 0) this.#sendAdd(this.#unsent.shift() as Subscription);
      else return;
    }
  }

  #sendAdd(subscription: Subscription): void {
    const watch = this.#numbers.get(subscription) as number;
    this.#byNumber.set(watch, subscription);
    this.#send({ op: "addwatch", watch, ...subscription.request() }, (refusal) => {
      if (!this.#byNumber.has(watch)) return;
      if (!refusal) return void (subscription.wasAccepted = true);
      this.#forget(subscription, watch);
      this.#lost([subscription], refusal);
    });
    if (subscription.isPaused) this.pauseChanged(subscription);
  }

  /** It has no deadline: a silent leader ends the link. @param settled Not called after that. */
  #send(message: CoordinatorMessage, settled?: (refusal: KvError | undefined) => void): void {
    const settle = (result: unknown): void => {
      this.#unanswered--;
      if (!this.isOpen) return;
      settled?.(result instanceof KvError ? result : undefined);
      this.#sendSoon();
    };
    this.#unanswered++;
    const request = { message, deadlineAtMs: Infinity, signal: undefined, onProgress: undefined };
    this.#session.submit(new PromiseCall({ ...request, resolve: settle, reject: settle }));
  }

  #received(answer: WatchesAnswer): void {
    if (!this.#isAccepted) this.#sendSoon();
    this.#isAccepted = true;
    const { watches, live, behind, cursor, beat } = answer;
    for (const subscription of this.#named(watches)) {
      this.#touched.add(subscription);
      subscription.received(answer);
    }
    if (cursor === undefined) return;
    for (const subscription of this.#named(behind)) if (this.#live.delete(subscription)) subscription.behind();
    for (const subscription of this.#named(live)) {
      this.#live.add(subscription);
      this.#touched.add(subscription);
    }
    const reached = reachedIn(this.#session, answer, cursor);
    const touched = this.#touched;
    this.#touched = new Set();
    for (const subscription of beat ? this.#live : touched)
      if (beat || this.#live.has(subscription)) subscription.reached(reached);
  }

  /** Lazy, because one listener may end the watch of another. */
  *#named(numbers: readonly number[] = []): Iterable<Subscription> {
    for (const number of numbers) {
      const subscription = this.#byNumber.get(number);
      if (subscription) yield subscription;
    }
  }
}

export class OwnLink implements WatchLink {
  /** Undefined once it has ended. */
  #subscription: Subscription | undefined;
  #session: Session | undefined;
  #isPaused = false;

  constructor(subscription: Subscription) {
    this.#subscription = subscription;
    subscription.link = this;
  }

  /** Resolves with the reason when the link has ended. Call it once. */
  async run(opening: Promise<Session>, finder: LeaderFinder, lost: Lost): Promise<KvError> {
    const error = await endOf(opening.then((session) => this.#watch(session, finder)));
    if (this.#subscription) lost([this.#subscription], error);
    return error;
  }

  end(): void {
    this.#subscription = undefined;
    this.#session?.abandon("the watch was closed");
  }

  pauseChanged({ isPaused }: Subscription): void {
    if (!this.#session || isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    if (isPaused) this.#session.pauseReading();
    else this.#session.resumeReading();
  }

  /** The next one comes within a second. */
  requestCursor(): void {}

  async #watch(session: Session, finder: LeaderFinder): Promise<void> {
    this.#session = session;
    const checkSilence = silenceCheck(session, finder);
    const timer = setInterval(() => void (this.#isPaused || checkSilence()), CHECK_MS);
    const onCursor = (answer: WatchAnswer): void => {
      if (answer.cursor !== undefined) this.#subscription?.reached(reachedIn(session, answer, answer.cursor));
    };
    const onAnswer = (answer: WatchAnswer): void => {
      if (!this.#subscription) return;
      this.#subscription.wasAccepted = true;
      this.pauseChanged(this.#subscription); // it may have been paused on its last link
      this.#subscription.received(answer); // may end the subscription
      onCursor(answer);
    };
    try {
      const request = this.#subscription?.request();
      if (request) await session.call({ op: "watch", ...request }, onAnswer, firstAnswer(session));
    } finally {
      clearInterval(timer);
      session.abandon("its watch has ended");
    }
  }
}

function firstAnswer({ isLocal }: Session): CallOptions {
  return isLocal ? {} : { timeoutMs: SILENT_MS_MAX };
}

/** Why a stream of answers has ended. */
async function endOf(stream: Promise<unknown>): Promise<KvError> {
  try {
    await stream;
    return new KvError("LOST", "the leader ended the watch");
  } catch (error) {
    if (error instanceof KvError) return error;
    throw error;
  }
}

function reachedIn(session: Session, answer: WatchAnswer, cursor: string): ReachedCursor {
  const { asOf, token } = answer;
  return {
    cursor: withHistory(cursor, answer),
    asOfMs: Math.min(asOf ?? Infinity, monotonicMs()),
    acknowledge: () => {
      // If this acknowledgement is lost, the next one covers it.
      if (token !== undefined) session.call({ op: "ping", stored: token }).catch(() => {});
    },
  };
}

/**
 * A failure detector, to be called every `CHECK_MS`. It counts calls, so that a pause of this
 * process does not count as the leader's silence.
 */
function silenceCheck(session: Session, finder: LeaderFinder): () => void {
  if (session.isLocal) return () => {};
  let seen = 0;
  let silentMs = 0;
  return () => {
    const received = session.chunksReceived + session.receivedBytes; // bytes: a large value on a slow link
    silentMs = received === seen ? silentMs + CHECK_MS : 0;
    seen = received;
    const current = finder.session;
    if (silentMs >= SILENT_MS_MAX) session.abandon("the leader is silent");
    else if (silentMs < SUSPECT_MS || current === null) return;
    else if (current.epoch > session.epoch) session.abandon(`${current.address} is the new leader`);
    else finder.checkLeader(current, { keep: true });
  };
}
