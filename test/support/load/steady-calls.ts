// Calls at a fixed rate, whether earlier ones have ended or not, as the users of a server make them.
import assert from "node:assert/strict";
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { text } from "node:stream/consumers";
import { connect } from "node:tls";
import type { TlsMaterial } from "../../../shared/net/sockets.ts";
import { replies } from "../../coordinator/redis/talk.ts";
import type { Caller } from "../../simulation/workloads/everyday-calls.ts";
import { PATIENT } from "../patient.ts";
import { until } from "../polling.ts";

const ROUND_MS = 200;

export interface Report {
  readonly calls: number;
  readonly longestMs: number;
  readonly errors: readonly string[];
}

export class SteadyCalls implements AsyncDisposable {
  readonly #callers: readonly [string, Caller][];
  readonly #timer = setInterval(() => this.#round(), ROUND_MS);
  /** Since the last report. */
  #calls: Promise<{ readonly ms: number; readonly error: string | undefined }>[] = [];
  #rounds = 0;

  constructor(callers: Readonly<Record<string, Caller>>) {
    this.#callers = Object.entries(callers);
  }

  async afterRounds(rounds: number): Promise<void> {
    const last = this.#rounds + rounds;
    await until("further calls", () => this.#rounds >= last);
  }

  /** Waits for the calls that have begun since the last report. */
  async report(): Promise<Report> {
    const ended = await Promise.all(this.#calls.splice(0));
    const longestMs = Math.round(Math.max(0, ...ended.map(({ ms }) => ms)));
    return { calls: ended.length, longestMs, errors: ended.flatMap(({ error }) => error ?? []) };
  }

  /** @returns the last errors, and the kinds of calls that were not applied exactly once each */
  async stop(): Promise<string[]> {
    clearInterval(this.#timer);
    const problems = [...(await this.report()).errors];
    for (const [name, caller] of this.#callers) {
      const applied = caller.applied ? await caller.applied() : this.#rounds;
      if (applied !== this.#rounds) problems.push(`${name}: ${applied} of ${this.#rounds} calls were applied`);
    }
    return problems;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#timer);
    await this.report();
  }

  #round(): void {
    const [number, startMs] = [this.#rounds++, performance.now()];
    for (const [name, caller] of this.#callers) {
      const ended = caller.call(number).then(
        () => undefined,
        (error: Error) => `${name}: ${error.message}`,
      );
      this.#calls.push(ended.then((error) => ({ ms: performance.now() - startMs, error })));
    }
  }
}

/** It is read for each call, so a test can change it. */
export interface Endpoint {
  port: number;
  token: string;
  readonly tls: TlsMaterial;
}

/** Increments a counter over REST. A redirect is an error. */
export function restCounter(endpoint: Endpoint): Caller {
  const ask = async (method: string, route: string): Promise<number> => {
    const { port, token, tls } = endpoint;
    const headers = { authorization: `Bearer ${token}` };
    const path = `${route}?timeoutMs=${PATIENT.timeoutMs}`;
    const sent = request({ host: "127.0.0.1", port, method, path, headers, agent: false, ...tls }).end();
    const [response] = (await once(sent, "response")) as [IncomingMessage];
    const body = await text(response);
    assert.equal(response.statusCode, 200, body);
    return Number((JSON.parse(body) as { readonly value: string }).value);
  };
  return { call: () => ask("POST", "/keys/rest/increment"), applied: () => ask("GET", "/keys/rest") };
}

/** Increments a counter at the Redis port. */
export function redisCounter(endpoint: Endpoint): Caller {
  const ask = async (command: string): Promise<number> => {
    const { port, token, tls } = endpoint;
    const socket = connect({ host: "127.0.0.1", port, ...tls });
    socket.write(`AUTH ${token}\r\n${command}\r\n`);
    const [, reply] = await replies(socket, 2).finally(() => socket.destroy());
    assert.match(String(reply), /^\d+$/);
    return Number(reply);
  };
  return { call: () => ask("INCR redis"), applied: () => ask("GET redis") };
}
