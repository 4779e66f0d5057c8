// What the load process does with pub/sub: publishers and subscribers of one channel, each on its
// own connection. It uses plain sockets, because a client library would be slower than Redis.
//
// All messages have the same size, so a subscriber only counts bytes. A message is done when every
// subscriber has it, and a run fails if one is missing.
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import type { Measured, MessageOrder } from "./load-process.ts";
import { dueWithin } from "./schedule.ts";
import { Tally } from "./tally.ts";
import { VALUE_BYTES, valueOf } from "./workload.ts";

const DRAIN_MS_MAX = 10_000;

function frame(...words: readonly string[]): Buffer {
  return Buffer.from(`*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`);
}

/** Runs differ in their channel, so that closing subscribers of one do not count in the next. */
let runs = 0;

export async function measureMessages(
  order: MessageOrder,
  notify: (moment: "measuring" | "measuredUntil") => void,
): Promise<Measured> {
  const open = (count: number): Promise<Socket[]> =>
    Promise.all(Array.from({ length: count }, () => connected(order.port)));
  const [publishers, subscribers] = [await open(order.publishers), await open(order.subscribers)];
  try {
    const run = new MessageRun(`chat:${++runs}`, publishers, order.pace);
    await run.subscribe(subscribers);
    notify("measuring");
    const beganAtMs = performance.now();
    await run.publishFor(order.ms);
    const measured = run.tally.measured((performance.now() - beganAtMs) / 1_000);
    notify("measuredUntil");
    await run.drain();
    return measured;
  } finally {
    for (const socket of [...publishers, ...subscribers]) socket.destroy();
  }
}

async function connected(port: number): Promise<Socket> {
  const socket = connect({ host: "127.0.0.1", port, noDelay: true });
  await once(socket, "connect");
  return socket.on("error", () => {}); // `drain` then misses messages
}

class MessageRun {
  readonly tally = new Tally();
  readonly #channel: string;
  readonly #command: Buffer;
  readonly #publishers: readonly Socket[];
  readonly #pace: MessageOrder["pace"];
  readonly #sentAtMs: number[] = [];
  #replies = 0;
  #done = 0;
  #isPublishing = false;

  constructor(channel: string, publishers: readonly Socket[], pace: MessageOrder["pace"]) {
    this.#channel = channel;
    this.#command = frame("PUBLISH", channel, valueOf(VALUE_BYTES));
    this.#publishers = publishers;
    this.#pace = pace;
    for (const socket of publishers) socket.on("data", () => this.#replied(socket));
  }

  async subscribe(subscribers: readonly Socket[]): Promise<void> {
    const messageBytes = frame("message", this.#channel, valueOf(VALUE_BYTES)).length;
    const bytes = subscribers.map(() => 0);
    for (const [index, socket] of subscribers.entries()) {
      socket.write(frame("SUBSCRIBE", this.#channel));
      const [reply] = (await once(socket, "data")) as [Buffer];
      if (!reply.includes(":1\r\n")) throw new Error(`SUBSCRIBE was answered with ${reply.toString()}`);
      socket.on("data", ({ length }) => {
        bytes[index] = (bytes[index] ?? 0) + length;
        this.#delivered(Math.floor(Math.min(...bytes) / messageBytes));
      });
    }
  }

  async publishFor(ms: number): Promise<void> {
    const pace = this.#pace;
    this.#isPublishing = true;
    if (typeof pace === "string") {
      for (const socket of this.#publishers) this.#publish(socket);
      await sleep(ms);
    } else await this.#publishOnSchedule(pace.perSecond, ms);
    this.#isPublishing = false;
  }

  /** @throws Error if a message does not reach every subscriber */
  async drain(): Promise<void> {
    const endAtMs = performance.now() + DRAIN_MS_MAX;
    while (this.#done < this.#sentAtMs.length && performance.now() < endAtMs) await sleep(10);
    if (this.#done !== this.#sentAtMs.length)
      throw new Error(`${this.#sentAtMs.length} messages were published, and ${this.#done} have arrived`);
  }

  async #publishOnSchedule(perSecond: number, ms: number): Promise<void> {
    const beganAtMs = performance.now();
    for (let elapsedMs = 0; elapsedMs < ms; elapsedMs = performance.now() - beganAtMs) {
      for (let sent = this.#sentAtMs.length; sent < dueWithin(elapsedMs, perSecond); sent++)
        this.#publish(this.#publishers[sent % this.#publishers.length] as Socket);
      await sleep(1);
    }
  }

  #publish(socket: Socket): void {
    if (!this.#isPublishing) return;
    this.#sentAtMs.push(performance.now());
    socket.write(this.#command);
  }

  #replied(socket: Socket): void {
    this.#replies++;
    if (this.#pace === "flood") this.#publish(socket);
    else this.#publishIfIdle();
  }

  /** With several publishers, the n-th delivery is attributed to the n-th message sent. */
  #delivered(count: number): void {
    while (this.#done < count) this.tally.done(performance.now() - (this.#sentAtMs[this.#done++] ?? 0));
    this.#publishIfIdle();
  }

  #publishIfIdle(): void {
    const sent = this.#sentAtMs.length;
    if (this.#pace === "single" && this.#done === sent && this.#replies === sent)
      this.#publish(this.#publishers[0] as Socket);
  }
}
