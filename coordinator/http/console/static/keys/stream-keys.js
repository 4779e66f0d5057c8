// Recognizes streams by their keys (see shared/client/streams/format.ts). In the key list, one line
// stands for all keys of a stream. It is named after their partition, such as `chat~`.

const STREAM_KEY = /^([^~]*[^~/]~)(head|turn|msg:\d{16})$/;
const ID_DIGITS = 16;

/** The partition, if a stream can have this key. */
export function streamOf(key) {
  return STREAM_KEY.exec(key)?.[1];
}

/** The id of the last message in a chunk. Undefined for any other key. */
export function lastIdOf(key) {
  return STREAM_KEY.exec(key)?.[2].startsWith("msg:") ? Number(key.slice(-ID_DIGITS)) : undefined;
}

/**
 * Replaces the keys of each stream with one line. A partition is a stream if it has a chunk of
 * messages, or nothing but a head, because its messages have expired.
 * @param {string[]} keys
 * @param {string} prefix Of the search. If it names the partition, the keys stay in the list, too.
 * @returns {{ lines: string[], streams: Map<string, number> }} `streams` has the number of keys
 *   that each line replaces.
 */
export function withStreams(keys, prefix) {
  const streams = new Map();
  const lines = [];
  for (const [partition, inside] of Map.groupBy(keys, (key) => key.slice(0, key.indexOf("~") + 1))) {
    if (!isStream(partition, inside)) continue;
    streams.set(partition, prefix.startsWith(partition) ? 0 : inside.filter(streamOf).length);
  }
  const missing = new Set(streams.keys());
  for (const key of keys) {
    const partition = streamOf(key) ?? "";
    if (missing.delete(partition)) lines.push(partition);
    if (!streams.get(partition)) lines.push(key);
  }
  return { lines, streams };
}

function isStream(partition, keys) {
  if (keys.includes(partition)) return false; // the line would hide that key
  if (keys.length === 1 && keys[0] === `${partition}head`) return streamOf(keys[0]) !== undefined;
  return keys.some((key) => lastIdOf(key) !== undefined);
}
