// Server-sent events, as EventSource asks for them, and as curl does.
import { ask, NON_ASCII } from "../answers.ts";
import type { Cluster } from "./cluster.ts";
import { request, send } from "./http.ts";
import { linesOf } from "./processes.ts";

/** The fields of one event: `event`, `id` and `data`. */
type Event = Record<string, string>;

interface Reading {
  readonly target: string;
  readonly headers?: Record<string, string>;
  /** Causes the last message, once the reader is connected. */
  readonly write?: () => Promise<unknown>;
}

const LAST = "the last message";

export async function useEvents(cluster: Cluster): Promise<void> {
  const add = (item: string): Promise<unknown> => request(cluster, "POST /streams/feed", { body: { item } });
  const put = (): Promise<unknown> => request(cluster, "PUT /keys/feed:1", { body: LAST });
  for (const item of ["first", NON_ASCII, LAST]) await add(item);
  await put();
  const readings: Reading[] = [
    { target: "/streams/feed?last=2" },
    { target: "/streams/feed?after=2" },
    { target: "/streams/feed?after=0", headers: { "last-event-id": "1" } },
    { target: "/streams/feed", write: () => add(LAST) },
    { target: "/watch?prefix=feed:" },
    { target: "/watch?prefix=feed:&since=now", write: put },
    { target: "/watch?prefix=feed:1", headers: { "last-event-id": "all" } },
  ];
  for (const reading of readings)
    for (const accept of ["*/*", "text/event-stream"])
      await ask(`events of ${reading.target} for ${accept}`, () => read(cluster, reading, accept));
}

async function read(cluster: Cluster, { target, headers, write }: Reading, accept: string): Promise<unknown> {
  const response = await send(cluster, `GET ${target}`, { headers: { ...headers, accept } });
  if (!response.ok || response.body === null) return [response.status, await response.json()];
  await write?.();
  const isWatch = target.startsWith("/watch");
  let [text, events] = ["", [] as Event[]];
  for await (const part of response.body.pipeThrough(new TextDecoderStream())) {
    events = eventsOf((text += part));
    // A watch repeats its position. Waiting for one makes sure that every run has seen that kind.
    if (events.some(isLast) && (!isWatch || events.some(isPosition))) break;
  }
  const messages = events.filter((event) => !isPosition(event));
  const positions = events.filter(isPosition).map(({ event = "no name", data = "no data" }) => `${event}, ${data}`);
  return {
    type: response.headers.get("content-type"),
    // The ids of a watch are cursors, and only some of its changes have one.
    messages: messages.map(({ id, data = "", ...rest }) => ({ ...rest, data: linesOf(data), ...(!isWatch && { id }) })),
    positions: [...new Set(positions)],
  };
}

function eventsOf(text: string): Event[] {
  const blocks = text.split("\n\n").slice(0, -1);
  const fieldsOf = (block: string): Event =>
    Object.fromEntries(
      [...block.matchAll(/^(event|id|data): ?(.*)$/gm)].map(([, name = "", value = ""]) => [name, value]),
    );
  return blocks.map(fieldsOf).filter((event) => Object.keys(event).length > 0);
}

function isLast({ data }: Event): boolean {
  return data?.includes(LAST) === true;
}

function isPosition({ event, data }: Event): boolean {
  return event === "position" || data === undefined;
}
