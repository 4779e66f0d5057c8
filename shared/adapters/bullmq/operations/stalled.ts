// Detects stalled jobs, whose lock has expired, and moves them back to wait.
//
//   stalled   what the previous check has seen
//
// A job is stalled if its lock has expired and was already there at the previous check. So after an
// outage, a worker gets time to extend its locks. The checks share their state, so each worker can
// be short-lived.

import { emitState, findJobAt, moveJob } from "../store/job-state.ts";
import type { QueueState } from "../store/queue-state.ts";
import { type JobJson, type Locks, waitPlace } from "../store/schema.ts";
import type { Tx } from "../store/transaction.ts";
import { mapInChunks } from "../../common.ts";
import { type Scheduler, schedulerKey } from "./schedulers.ts";

/** `stalled` */
interface Check {
  readonly atMs: number;
  /** By lock key: its latest expiry. A lock that is taken or extended afterwards has a later one. */
  readonly seen: Readonly<Record<string, number>>;
}

/** @returns the ids of the requeued jobs */
export async function recoverStalled(queue: QueueState, intervalMs: number, stalledMax: number): Promise<string[]> {
  await queue.syncClock();
  const nowMs = queue.clock.nowMs();
  const previous = await queue.get<Check>("stalled");
  // A timer may fire a moment early.
  if (previous && Math.abs(nowMs - previous.atMs) < intervalMs * 0.9) return [];
  const seen: Record<string, number> = {};
  const suspects: { readonly id: string; readonly place: string }[] = [];
  await mapInChunks(await queue.keys("active/"), async (place) => {
    for (const [id, { until }] of Object.entries((await queue.get<Locks>(place)) ?? {})) {
      if (until <= nowMs && until <= (previous?.seen[place] ?? -Infinity)) suspects.push({ id, place });
      seen[place] = Math.max(seen[place] ?? 0, until);
    }
  });
  if (Object.keys(seen).length > 0) await queue.put("stalled", JSON.stringify({ atMs: nowMs, seen } satisfies Check));
  else if (previous) await queue.deleteAll(["stalled"]);
  const moved = await mapInChunks(suspects, ({ id, place }) =>
    queue.run((tx) => recover(tx, queue, id, place, stalledMax)),
  );
  return suspects.filter((_, index) => moved[index]).map(({ id }) => id);
}

async function recover(tx: Tx, queue: QueueState, id: string, active: string, stalledMax: number): Promise<boolean> {
  const record = await findJobAt(tx, queue, active, id);
  if (!record) return false;
  const lock = (await tx.get<Locks>(queue.keyOf(record.place)))?.[id];
  if (lock && lock.until > tx.nowMs) return false;
  const stalledCounter = (record.job.stalledCounter ?? 0) + 1;
  const { repeatJobKey } = record.job;
  const repeats =
    repeatJobKey !== undefined && (await tx.get<Scheduler>(schedulerKey(queue, repeatJobKey))) !== undefined;
  const isTooMany = stalledCounter > stalledMax && !repeats;
  const job: JobJson = {
    ...record.job,
    stalledCounter,
    // The next worker that claims the job fails it with this reason.
    ...(isTooMany && { deferredFailure: "job stalled more than allowable limit" }),
  };
  const place = waitPlace(id, 0, true);
  await moveJob(tx, queue, id, record.place, { ...record, place, job });
  emitState(tx, queue, id, place, "active");
  tx.event(queue.key, "stalled", { jobId: id });
  return true;
}
