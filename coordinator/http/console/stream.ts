// `GET /console/events`: the console's stream of server-sent events. They come from this
// coordinator while it leads, and are otherwise relayed from the leader. Without a leader, they
// give the reason. When the source changes, the full state is sent again.

import type { IncomingMessage, ServerResponse } from "node:http";
import type { FastifyReply, FastifyRequest } from "fastify";
import { KvError } from "../../../shared/errors.ts";
import { sleep } from "../../../shared/process/timers.ts";
import type { Backend } from "../backend.ts";
import type { ProcessMetrics } from "../prometheus.ts";
import { beginEvents } from "../watch.ts";
import { Feed, frameText } from "./feed.ts";
import { type LeaderAddresses, leaderOf, HttpRelay, wasRelayed } from "./relay.ts";

export const STREAM_PATH = "/console/events";
const STREAMS_MAX = 64;
/** Pause before the next search for a leader. */
const RETRY_MS = 250;
/** A page that is this far behind is disconnected, and reconnects. */
const OUTPUT_BYTES_MAX = 8 * 1024 * 1024;

export class ConsoleStreams {
  readonly #backend: Backend;
  readonly #feed: Feed;
  readonly #relay: HttpRelay;
  #open = 0;
  #closed = false;

  constructor(backend: Backend, processMetrics: ProcessMetrics) {
    this.#backend = backend;
    this.#relay = new HttpRelay(backend, processMetrics.credentials);
    this.#feed = new Feed(backend, processMetrics);
  }

  /**
   * Returns when the page or the server closes.
   * @throws KvError OVERLOADED
   */
  async serve(request: FastifyRequest, reply: FastifyReply): Promise<void> {
    if (this.#open >= STREAMS_MAX)
      throw new KvError("OVERLOADED", `${STREAMS_MAX} console pages are open at this coordinator: close some`);
    const output = beginEvents(reply);
    this.#open++;
    output.once("close", () => this.#open--);
    const relayed = wasRelayed(request);
    if (!relayed) output.write("retry: 500\n\n");
    await this.#follow(output, relayed);
    output.end();
  }

  /** Ends the streams' loops and the sampling. */
  close(): void {
    this.#closed = true;
    this.#feed.close();
  }

  async #follow(output: ServerResponse, relayed: boolean): Promise<void> {
    while (this.#isOpen(output)) {
      try {
        await this.#backend.call<"ops">({ op: "ops" });
        await this.#watch(output);
        if (relayed) return; // the relaying coordinator finds the leader itself
      } catch (error) {
        if (relayed) return;
        await this.#elsewhere(output, error);
      }
      if (this.#isOpen(output)) await sleep(RETRY_MS);
    }
  }

  #isOpen(output: ServerResponse): boolean {
    return !this.#closed && !output.destroyed && !output.writableEnded;
  }

  /** While this coordinator leads. */
  async #watch(output: ServerResponse): Promise<void> {
    await new Promise<void>((resolve) => {
      const end = (): void => {
        unwatch();
        output.off("close", end);
        resolve();
      };
      const unwatch = this.#feed.watch({ send: (text) => send(output, text), ended: end });
      output.once("close", end);
    });
  }

  /** While another coordinator leads, or none. Never rejects. */
  async #elsewhere(output: ServerResponse, error: unknown): Promise<void> {
    const leader = leaderOf(error);
    if (leader === undefined) return this.#standing(output, error);
    let shown = false;
    try {
      for await (const chunk of await this.#upstream(leader, output)) {
        shown = true;
        send(output, chunk as Buffer);
      }
      // If an event was cut off, it must not swallow the next one.
      send(output, "\n\n");
    } catch (failure) {
      send(output, "\n\n");
      if (failure instanceof KvError) return this.#standing(output, failure);
    }
    // The other coordinator does not lead either.
    if (!shown) this.#standing(output, error);
  }

  /** The stream of the leader. Ends when the page is closed, or the leader replaced. @throws KvError */
  async #upstream(leader: LeaderAddresses, output: ServerResponse): Promise<IncomingMessage> {
    const upstream = await this.#relay.stream(leader, STREAM_PATH);
    const gone = (): void => void upstream.destroy();
    output.once("close", gone);
    upstream.once("close", () => output.off("close", gone));
    return upstream;
  }

  #standing(output: ServerResponse, error: unknown): void {
    const { code, message } = error instanceof KvError ? error : new KvError("INTERNAL", String(error));
    const role = code === "NO_CLUSTER" ? "new" : code === "NOT_LEADER" ? "standby" : "waiting";
    send(output, frameText({ event: "standing", data: { role, message } }));
  }
}

function send(output: ServerResponse, data: string | Buffer): void {
  if (output.destroyed || output.writableEnded) return;
  if (output.writableLength > OUTPUT_BYTES_MAX) output.destroy();
  else output.write(data);
}
