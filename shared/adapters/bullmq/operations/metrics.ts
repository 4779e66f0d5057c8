// Counts finished jobs per minute, for BullMQ's `getMetrics`. STATE is `completed` or `failed`.
//
//   metrics/STATE/MINUTE   jobs finished in that minute
//   metrics/STATE/total    jobs finished overall

import { rangeOf } from "../options.ts";
import type { QueueState } from "../store/queue-state.ts";
import type { Tx } from "../store/transaction.ts";
import { mapInChunks } from "../../common.ts";

type FinishedState = "completed" | "failed";
const MINUTE_MS = 60_000;
const DIGITS = 10;

/** `metrics/STATE/since`: the first minute that was counted. */
interface Since {
  readonly minute: number;
  readonly pointsMax: number;
}

/** @param pointsMax How many minutes to retain */
export async function countFinished(tx: Tx, queue: QueueState, state: FinishedState, pointsMax: number): Promise<void> {
  const minute = Math.floor(tx.nowMs / MINUTE_MS);
  const since = queue.keyOf(`metrics/${state}/since`);
  if ((await tx.peek(since)) === undefined) tx.put(since, { minute, pointsMax } satisfies Since);
  tx.increment(queue.keyOf(`metrics/${state}/total`));
  tx.increment(queue.keyOf(`metrics/${state}/${minuteText(minute)}`));
  tx.afterCommit(() => queue.oncePerMinute(`${state}/${minute}`, () => deleteBefore(queue, state, minute - pointsMax)));
}

async function deleteBefore(queue: QueueState, state: FinishedState, minute: number): Promise<void> {
  queue.registry.cache.invalidate(queue.keyOf(`metrics/${state}/since`)); // an operator may have deleted it
  const keys = await queue.keys(`metrics/${state}/`, { to: minuteText(minute) });
  await queue.deleteAll(keys);
}

/** As with Redis: `[count, prevTS, prevCount]`, the data points (latest first), their number. */
export async function readMetrics(
  queue: QueueState,
  state: FinishedState,
  start: number,
  end: number,
): Promise<[string[], string[], number]> {
  const total = (await queue.get<number>(`metrics/${state}/total`)) ?? 0;
  const since = await queue.get<Since>(`metrics/${state}/since`);
  const countOf = async (key: string) => [Number(key.slice(-DIGITS)), (await queue.get<number>(key)) ?? 0] as const;
  const counts = new Map(await mapInChunks(await queue.keys(`metrics/${state}/`, { to: "a" }), countOf));
  const last = [...counts.keys()].at(-1);
  if (!since || last === undefined) return [[String(total), "0", "0"], [], 0];
  const points: string[] = [];
  for (let minute = last - 1; minute >= since.minute && points.length < since.pointsMax; minute--)
    points.push(String(counts.get(minute) ?? 0));
  const whole = total - (counts.get(last) ?? 0);
  const chosen = rangeOf(points, start, end);
  return [[String(total), String(last * MINUTE_MS), String(whole)], chosen, points.length];
}

function minuteText(minute: number): string {
  return String(minute).padStart(DIGITS, "0");
}
