// One pub/sub connection of a Redis port to the leader: the stream of messages, the requests in
// flight, and a failure detector (P4). A link never reconnects: channels.ts opens the next one.
import { KvError } from "../../../shared/errors.ts";
import { LEADER_SILENT_MS_MAX, PORT_SILENT_MS_MAX } from "../../../shared/limits.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { clearInterval, queueMicrotask, setInterval } from "../../../shared/process/timers.ts";
import type { WireMessage } from "../../../shared/protocol/channels.ts";
import type { AnswerTo, CoordinatorMessage, PlainAnswer } from "../../../shared/protocol/client-messages.ts";
import { PromiseCall } from "../../../shared/client/connection/calls.ts";
import type { LeaderFinder } from "../../../shared/client/connection/leader-finder.ts";
import type { Session, SessionOptions } from "../../../shared/client/connection/session.ts";

const PING_INTERVAL_MS = 500;
/** After this much silence, the client searches for a newer leader. */
const SUSPECT_MS = 1_000;
/** Only a backstop: by then, one side has ended the link. */
const ANSWER_MS_MAX = 2 * PORT_SILENT_MS_MAX;

/** `Channels` limits what waits. A small window keeps the rest unsent, so its outcome is known. */
export const LINK_OPTIONS: SessionOptions = { inFlightMax: 256, waitingMax: Number.POSITIVE_INFINITY };

/** All of them are called in the order of the stream. */
export interface LinkEvents {
  /** The leader relays: requests may be sent. */
  ready(): void;
  messages(messages: readonly WireMessage[]): void;
  /** No further message arrives. Requests in flight are still answered, or fail. */
  ended(error: KvError): void;
  /** After `ended`, when no request is left. */
  drained(): void;
}

export class RelayLink {
  readonly #session: Session;
  readonly #finder: LeaderFinder;
  readonly #on: LinkEvents;
  readonly #timer: NodeJS.Timeout;
  #state: "starting" | "ready" | "ended" | "drained" = "starting";
  #unanswered = 0;
  #received = 0;
  /** Counted in ticks, so that a pause of this process does not count as the leader's silence. */
  #silentMs = 0;
  #isPinging = false;

  constructor(session: Session, finder: LeaderFinder, on: LinkEvents) {
    this.#session = session;
    this.#finder = finder;
    this.#on = on;
    this.#timer = setInterval(() => this.#tick(), PING_INTERVAL_MS).unref();
  }

  get isReady(): boolean {
    return this.#state === "ready";
  }

  /** Call it once. @param port The same for all links of a port. */
  listen(port: string): void {
    const onProgress = (answer: PlainAnswer): void => {
      const { messages } = answer as AnswerTo<"listen">;
      if (messages !== undefined) return this.#on.messages(messages);
      this.#state = "ready";
      this.#on.ready();
    };
    this.#submit({ op: "listen", port }, onProgress, (result) => {
      this.#state = "ended";
      this.#on.ended(result instanceof KvError ? result : new KvError("NO_LEADER", "the leader relays no messages"));
    });
  }

  /** @param settled Called once, in the order of the stream. */
  send(message: CoordinatorMessage, settled: (result: PlainAnswer | KvError) => void): void {
    this.#submit(message, undefined, settled);
  }

  /** Sends now, instead of at the end of the event loop iteration. */
  flush(): void {
    this.#session.flush();
  }

  abandon(reason: string): void {
    this.#session.abandon(reason);
  }

  #submit(
    message: CoordinatorMessage,
    onProgress: ((answer: PlainAnswer) => void) | undefined,
    settled: (result: PlainAnswer | KvError) => void,
  ): void {
    const settle = (result: PlainAnswer | KvError): void => {
      settled(result);
      // Later requests must not overtake one that has timed out. The session is busy with its
      // list of calls now, so it is closed afterwards.
      if (result instanceof KvError && (result.outcome === "unknown" || result.code === "OVERLOADED"))
        queueMicrotask(() => this.abandon("a request was not answered"));
      if (--this.#unanswered > 0 || this.#state !== "ended") return;
      this.#state = "drained";
      clearInterval(this.#timer);
      queueMicrotask(() => this.abandon("it relays no messages"));
      this.#on.drained();
    };
    this.#unanswered++;
    const deadlineAtMs = monotonicMs() + ANSWER_MS_MAX;
    const request = { message, deadlineAtMs, signal: undefined, onProgress, resolve: settle, reject: settle };
    this.#session.submit(new PromiseCall(request));
  }

  #tick(): void {
    const session = this.#session;
    const received = session.chunksReceived + session.receivedBytes;
    this.#silentMs = received === this.#received ? this.#silentMs + PING_INTERVAL_MS : 0;
    this.#received = received;
    if (this.#silentMs >= LEADER_SILENT_MS_MAX) return this.abandon("the leader does not answer");
    const current = this.#finder.session;
    if (this.#silentMs >= SUSPECT_MS && current !== null) {
      if (current.epoch > session.epoch) return this.abandon(`${current.address} is the new leader`);
      this.#finder.checkLeader(current, { keep: true });
    }
    this.#ping();
  }

  /** Both sides need a sign of life, however many subscriptions there are. */
  #ping(): void {
    if (this.#isPinging) return;
    this.#isPinging = true;
    const ended = (): void => void (this.#isPinging = false);
    this.#session.call({ op: "ping" }, undefined, { timeoutMs: ANSWER_MS_MAX }).then(ended, ended);
  }
}
