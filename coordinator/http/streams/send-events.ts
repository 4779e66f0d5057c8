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
import { Stream } from "../../../shared/client/streams/stream.ts";
import { KvError } from "../../../shared/errors.ts";
import { TimeSlice } from "../../../shared/process/time-slice.ts";
import { clearInterval, clearTimeout, nextIteration, setInterval, setTimeout } from "../../../shared/process/timers.ts";
import { problemOf } from "../error-answers.ts";
import { countWithOutput } from "../client-memory.ts";
import type { StreamLease } from "../leader/clients.ts";
import { beginEvents, positionEvent, RETRY_MS } from "../watch.ts";
import { asJsonPage, type JsonMessage } from "./json-pages.ts";

/** A reader itself would wait for an unavailable cluster for ever. */
const START_MS_MAX = 5_000;
/** For all readers. A page for each of 1,000 would stall the leader for half a minute. */
const SENDING = new TimeSlice();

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
  { kv, ending }: StreamLease,
  name: string,
  { after, last, isResumed = false }: Start,
  reply: FastifyReply,
  { commentMs }: EventOptions,
): Promise<FastifyReply> {
  ending.signal.throwIfAborted();
  const reader = Stream.readThrough(kv.stream<JsonMessage>(name), { after, last }, asJsonPage);
  const end = (reason?: KvError): void => ending.abort(reason ?? new KvError("CANCELLED", "the response has ended"));
  ending.signal.addEventListener("abort", () => reader.close());
  reply.raw.once("close", () => end());
  let comments: NodeJS.Timeout | undefined;
  try {
    await started(reader, end, ending.signal);
    const startId = reader.lastId;
    if (isResumed && startId !== after) throw firstExpired(name, startId);
    const messages = reader[Symbol.asyncIterator]();
    const asked = [messages.next()]; // `pump` takes it out, so that it is not kept to the end
    await Promise.race([...asked, nextIteration()]); // a first message that is unreadable needs a status
    const output = beginEvents(reply);
    write(output, `retry: ${RETRY_MS}\n${positionEvent(output, startId)}`);
    comments = setInterval(() => output.writableNeedDrain || write(output, ":\n\n"), commentMs);
    await pump(() => asked.pop() ?? messages.next(), output, ending.signal).catch((error: unknown) =>
      sendError(output, error),
    );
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
  const text = `message 1 of the stream ${JSON.stringify(name)} has expired or was deleted`;
  const details = { id: 1, next: startId + 1 };
  return new KvError("CURSOR_EXPIRED", `${text}: reload your state, and read after ${startId}`, details);
}

/** Backpressure: the reader is not asked for a message until the socket has taken the last one. */
async function pump(
  nextMessage: () => Promise<IteratorResult<Message<JsonMessage>>>,
  output: ServerResponse,
  ending: AbortSignal,
): Promise<void> {
  let pageBytes = 0;
  countWithOutput(output, () => pageBytes);
  for (let next = await nextMessage(); next.done !== true; next = await nextMessage()) {
    const { id, value } = next.value;
    const { json, page } = value;
    pageBytes = page.bytes - json.length; // the output has the rest
    if (typeof json === "string") write(output, `id: ${id}\ndata: ${json}\n\n`);
    else for (const part of [`id: ${id}\ndata: `, json, "\n\n"]) write(output, part);
    if (output.writableNeedDrain && !ending.aborted) await drained(output, ending);
    if (!SENDING.hasTimeLeft()) await new Promise<void>((resume) => SENDING.wait(resume));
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
function write(output: ServerResponse, data: string | Buffer): void {
  if (!output.writableEnded) output.write(data);
}
