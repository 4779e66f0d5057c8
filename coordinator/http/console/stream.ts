// `GET /console/events`: the console's stream of server-sent events. They come from this
// coordinator while it leads, and are otherwise relayed from the leader. Without a leader, they
// give the reason. When the source changes, the full state is sent again.

import type { ServerResponse } from "node:http";
import type { FastifyReply, FastifyRequest } from "fastify";
import { KvError } from "../../../shared/errors.ts";
import type { Credentials } from "../../../shared/net/auth.ts";
import { sleep } from "../../../shared/process/timers.ts";
import type { Problem } from "../../../shared/protocol/problems.ts";
import type { Backend } from "../backend.ts";
import { isFromCoordinator } from "../callers.ts";
import type { ProcessMetrics } from "../prometheus.ts";
import { askLeader, leaderHttpOf } from "../leader/proxy.ts";
import { beginEvents } from "../watch.ts";
import { Explainer } from "./explainer.ts";
import { Feed, frameText } from "./feed.ts";

export const STREAM_PATH = "/console/events";
const STREAMS_MAX = 64;
/** Pause before the next search for a leader. */
const RETRY_MS = 250;
/** The leader sends its state every second, unless it has stalled. */
const SILENT_MS = 3_000;
/** A page that is this far behind is disconnected, and reconnects. */
const OUTPUT_BYTES_MAX = 8 * 1024 * 1024;

export class ConsoleStreams {
  readonly #backend: Backend;
  readonly #explainer: Explainer;
  readonly #feed: Feed;
  readonly #credentials: Credentials;
  #open = 0;
  #closed = false;

  constructor(backend: Backend, processMetrics: ProcessMetrics) {
    this.#backend = backend;
    this.#credentials = processMetrics.credentials;
    this.#explainer = new Explainer(processMetrics.findSetup);
    this.#feed = new Feed(backend, processMetrics, this.#explainer);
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
    const relayed = isFromCoordinator(request);
    if (!relayed) output.write("retry: 500\n\n");
    await this.#follow(reply, relayed);
    output.end();
  }

  /** Ends the streams' loops and the sampling. */
  close(): void {
    this.#closed = true;
    this.#feed.close();
  }

  async #follow(reply: FastifyReply, relayed: boolean): Promise<void> {
    const output = reply.raw;
    while (this.#isOpen(output)) {
      try {
        await this.#backend.call<"ops">({ op: "ops" });
        await this.#watch(output);
        if (relayed) return; // the relaying coordinator finds the leader itself
      } catch (error) {
        if (relayed) return;
        await this.#elsewhere(reply, error);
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
  async #elsewhere(reply: FastifyReply, error: unknown): Promise<void> {
    const output = reply.raw;
    const leader = leaderHttpOf(error);
    if (leader === undefined) return await this.#standing(output, error);
    let shown = false;
    try {
      const upstream = await askLeader(leader, reply, { tls: this.#credentials.tls, silentMs: SILENT_MS });
      if (upstream.statusCode !== 200)
        upstream.destroy(new KvError("NO_LEADER", `the leader at ${leader} answered ${upstream.statusCode}`));
      for await (const chunk of upstream) {
        shown = true;
        send(output, chunk as Buffer);
      }
      // If an event was cut off, it must not swallow the next one.
      send(output, "\n\n");
    } catch (failure) {
      send(output, "\n\n");
      if (failure instanceof KvError) return await this.#standing(output, failure);
    }
    // The other coordinator does not lead either.
    if (!shown) await this.#standing(output, error);
  }

  async #standing(output: ServerResponse, error: unknown): Promise<void> {
    const { code, message } = error instanceof KvError ? error : new KvError("INTERNAL", String(error));
    const role = code === "NO_CLUSTER" ? "new" : code === "NOT_LEADER" ? "standby" : "waiting";
    const problems = await this.#explainer.explain(await this.#problems());
    send(output, frameText({ event: "standing", data: { role, message, problems } }));
  }

  /** Without a leader, they are in the refusal of `status`. */
  async #problems(): Promise<readonly Problem[] | undefined> {
    try {
      return (await this.#backend.call<"status">({ op: "status" })).problems;
    } catch (error) {
      return error instanceof KvError ? (error.details["problems"] as readonly Problem[] | undefined) : undefined;
    }
  }
}

function send(output: ServerResponse, data: string | Buffer): void {
  if (output.destroyed || output.writableEnded) return;
  if (output.writableLength > OUTPUT_BYTES_MAX) output.destroy();
  else output.write(data);
}
