// Gives the readers of `GET /streams` their messages as JSON, ready to send.
//
// A parsed message can take twenty times as much memory as its text, and each reader would parse a
// page of its own. Here a page is parsed once for all readers that asked for it together, and only
// its JSON is kept. So a slow reader holds a known number of bytes.

import { Entry } from "../../../shared/client/values/entry.ts";
import { decodeChunk } from "../../../shared/client/streams/format.ts";
import { KvError } from "../../../shared/errors.ts";

/** The value of a message, as such a reader yields it. */
export interface JsonMessage {
  readonly json: string | Buffer;
  readonly page: { readonly bytes: number };
}

/** What a message takes in a page, beside its JSON. */
const MESSAGE_BYTES = 128;
/** A page of tiny messages is cut after the chunk that reaches this size. */
const PAGE_BYTES = 512 * 1024;
/** Longer JSON is kept as bytes, which the sockets of all readers share. */
const SHARED_CHARS_MIN = 16 * 1024;

export function asJsonPage(chunks: readonly Entry[]): readonly Entry[] {
  const page = { bytes: 0 };
  return chunks.flatMap((entry) => (page.bytes < PAGE_BYTES ? [asJson(entry, page)] : []));
}

/** Replaces the messages of a chunk, and adds their size to the page. */
function asJson(entry: Entry, page: { bytes: number }): Entry {
  const chunk = decodeChunk(entry);
  if (chunk instanceof KvError) return entry; // the reader reports it
  const values = chunk.values.map((value): JsonMessage => {
    const text = JSON.stringify(value);
    const json = text.length < SHARED_CHARS_MIN ? text : Buffer.from(text);
    page.bytes += Buffer.byteLength(json) + MESSAGE_BYTES;
    return { json, page };
  });
  const parsed = { commit: chunk.commit, values };
  return Object.assign(new Entry({ key: entry.key, version: entry.version, value: "" }), { json: () => parsed });
}
