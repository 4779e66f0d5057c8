// Gives the readers of `GET /streams` their messages as JSON, ready to send.
//
// A parsed message can take twenty times as much memory as its text, and each reader would parse a
// page of its own. Here a page is parsed once for all readers that asked for it together, and only
// its JSON is kept. So a slow reader holds a known number of bytes.

import { Entry } from "../../../shared/client/entry.ts";
import { decodeChunk } from "../../../shared/client/streams/format.ts";
import type { StreamClient } from "../../../shared/client/streams/store.ts";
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

export function withJsonPages(client: StreamClient): StreamClient {
  return {
    put: (key, value, options) => client.put(key, value, options),
    delete: (key, options) => client.delete(key, options),
    get: async (key, options) => {
      const entry = await client.get(key, options);
      return entry && asJson(entry, { bytes: 0 });
    },
    scanPage: async (options) => {
      const scanned = await client.scanPage(options);
      const page = { bytes: 0 };
      const entries = (scanned.entries ?? []).flatMap((entry) =>
        page.bytes < PAGE_BYTES ? [asJson(entry, page)] : [],
      );
      return { ...scanned, entries };
    },
  };
}

/** Replaces the messages of a chunk, and adds their size to the page. */
function asJson(entry: Entry, page: { bytes: number }): Entry {
  const chunk = decodeChunk(entry);
  if (chunk instanceof KvError) return entry; // the head, or a key that the reader reports
  const values = chunk.values.map((value): JsonMessage => {
    const text = JSON.stringify(value);
    const json = text.length < SHARED_CHARS_MIN ? text : Buffer.from(text);
    page.bytes += Buffer.byteLength(json) + MESSAGE_BYTES;
    return { json, page };
  });
  const parsed = { commit: chunk.commit, values };
  return Object.assign(new Entry({ key: entry.key, version: entry.version, value: "" }), { json: () => parsed });
}
