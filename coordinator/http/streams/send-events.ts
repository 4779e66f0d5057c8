// Sends the messages of a stream as server-sent events.
//
//   id: 41                    at once: a browser that reconnects before a message misses nothing
//
//   id: 42
//   data: {"item":"tea"}      a message
//
//   event: error
//   data: {"status":410,…}    the stream cannot continue
//
// `EventSource` reconnects whenever a response ends, and gives up after an HTTP error. So a
// transient error only ends the response. Any other gets an event, and its status at the reconnect.

import type { ServerResponse } from "node:http";
import type { FastifyReply } from "fastify";
import type { Message, StreamReader } from "../../../shared/client/client.ts";
import { KvError } from "../../../shared/errors.ts";
import { clearInterval, clearTimeout, nextTurn, setInterval, setTimeout } from "../../../shared/process/timers.ts";
import { problemOf } from "../answers.ts";
import { beginEvents, RETRY_MS } from "../watch.ts";
import type { Lease } from "./clients.ts";

/** A reader itself would wait for an unavailable cluster for ever. */
const START_MS_MAX = 5_000;

export interface Start {
  readonly after?: number | undefined;
  readonly last?: number | undefined;
  /** `after` is the id of an event. Then even 0 must be continued without a gap. */
  readonly isResumed?: boolean;
}

export interface EventOptions {
  /** The interval of keep-alive comments. */
  readonly commentMs: number;
}

/**
 * Resolves when the response has ended.
 * @throws KvError only before it has begun
 */
export async function sendEvents(
  { kv, deposed }: Lease,
  name: string,
  { after, last, isResumed = false }: Start,
  reply: FastifyReply,
  { commentMs }: EventOptions,
): Promise<FastifyReply> {
  const reader = kv.stream(name).read({ after, last });
  const ending = new AbortController();
  const end = (reason?: KvError): void => {
    ending.abort(reason ?? new KvError("CANCELLED", "the response has ended"));
    reader.close();
  };
  void deposed.then(end);
  reply.raw.once("close", () => end());
  let comments: NodeJS.Timeout | undefined;
  try {
    await started(reader, end, ending.signal);
    const startId = reader.lastId;
    if (isResumed && startId !== after) throw firstExpired(name, startId);
    const messages = reader[Symbol.asyncIterator]();
    const first = messages.next();
    await Promise.race([first, nextTurn()]); // a first message that is unreadable needs a status
    const output = beginEvents(reply);
    write(output, `retry: ${RETRY_MS}\nid: ${startId}\n\n`);
    comments = setInterval(() => output.writableNeedDrain || write(output, ":\n\n"), commentMs);
    await pump(first, messages, output, ending.signal).catch((error: unknown) => sendError(output, error));
    output.end();
    return reply;
  } finally {
    clearInterval(comments);
    end();
  }
}

async function started(reader: StreamReader, end: (reason: KvError) => void, ending: AbortSignal): Promise<void> {
  const late = (): void => end(new KvError("NO_QUORUM", `the stream could not be read within ${START_MS_MAX} ms`));
  const timer = setTimeout(late, START_MS_MAX);
  try {
    await reader.ready;
  } catch (error) {
    throw ending.aborted ? ending.reason : error;
  } finally {
    clearTimeout(timer);
  }
}

function firstExpired(name: string, startId: number): KvError {
  const text = `message 1 of the stream ${JSON.stringify(name)} has expired`;
  const details = { id: 1, next: startId + 1 };
  return new KvError("CURSOR_EXPIRED", `${text}: reload your state, and read after ${startId}`, details);
}

/** Backpressure: the reader is not asked for a message until the socket has taken the last one. */
async function pump(
  first: Promise<IteratorResult<Message>>,
  messages: AsyncIterator<Message>,
  output: ServerResponse,
  ending: AbortSignal,
): Promise<void> {
  for (let next = await first; next.done !== true; next = await messages.next()) {
    const { id, value } = next.value;
    write(output, `id: ${id}\ndata: ${JSON.stringify(value)}\n\n`);
    if (output.writableNeedDrain && !ending.aborted) await drained(output, ending);
  }
}

function drained(output: ServerResponse, ending: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      output.off("drain", done);
      ending.removeEventListener("abort", done);
      resolve();
    };
    output.on("drain", done);
    ending.addEventListener("abort", done);
  });
}

function sendError(output: ServerResponse, thrown: unknown): void {
  const error = thrown instanceof KvError ? thrown : new KvError("INTERNAL", "a message could not be sent");
  if (error.retryable) return;
  write(output, `event: error\ndata: ${JSON.stringify(problemOf(error, { safe: true }).body)}\n\n`);
}

/** A server that is closing ends its responses. */
function write(output: ServerResponse, text: string): void {
  if (!output.writableEnded) output.write(text);
}
