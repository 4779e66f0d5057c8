// For a leader of 0.5, which does not know the change `add`: the writer numbers its messages, and
// commits them only if the head has not changed. Beside busy writers, that takes many attempts.
import { headKey, lastIdOf, messageKey, messagePrefix, streamOf } from "../../model/stream.ts";
import { type AtomicChange, type AtomicRequest, isAdd } from "../../protocol/atomic.ts";
import { headOf } from "./format.ts";
import type { StreamStore } from "./store.ts";

interface End {
  id: number;
  /** Of the head. Null: there is none. */
  readonly version: string | null;
}

/** @returns the same commit with puts in place of its adds, and the id of its first message */
export async function numberHere(
  store: StreamStore,
  request: AtomicRequest,
  timeoutMs: number,
): Promise<{ readonly request: AtomicRequest; readonly firstId: number }> {
  const heads = [...new Set(request.changes.filter(isAdd).map(({ key }) => key))];
  const found = await Promise.all(heads.map((key) => readEnd(store, streamOf(key), timeoutMs)));
  const ends = new Map(heads.map((key, index) => [key, found[index] as End]));
  const firstId = (found[0] as End).id + 1;
  const changes = request.changes.map((change): AtomicChange => {
    if (!isAdd(change)) return change;
    const { key, count, value, ttlMs } = change;
    const end = ends.get(key) as End;
    end.id += count;
    return { op: "put", key: messageKey(streamOf(key), end.id), value, ttlMs };
  });
  const checks = [...request.checks];
  for (const [key, { id, version }] of ends) {
    checks.push({ key, version });
    changes.push({ op: "put", key, value: String(id) });
  }
  return { request: { checks, changes }, firstId };
}

/** S1: the head, or the last chunk if that is beyond it. */
async function readEnd({ client }: StreamStore, stream: string, timeoutMs: number): Promise<End> {
  const [head, { keys }] = await Promise.all([
    client.get(headKey(stream), { consistency: "quorum", timeoutMs }),
    client.scanPage({ prefix: messagePrefix(stream), reverse: true, pageKeys: 1, timeoutMs }),
  ]);
  const storedIds = keys.map(lastIdOf).filter((id) => Number.isSafeInteger(id));
  return { id: Math.max(headOf(stream, head), ...storedIds), version: head?.version ?? null };
}
