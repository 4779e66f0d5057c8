// The known differences from Redis. docs/adapters.md lists them under "What is different", and the
// comment of `bullmqBackend` has the smaller ones.
import type { CallName } from "./calls.ts";
import type { Lists, QueueEvent } from "./side.ts";

/**
 * Whether a step would reach a known difference, and so is left out.
 * @param before The lists of its queue
 * @param earlier The calls that the program has made
 */
export function isLeftOut(call: CallName, args: unknown, before: Lists, earlier: readonly CallName[]): boolean {
  // Redis leaves these jobs behind.
  if (call === "obliterate") return before["waiting-children"].length > 0;
  // Redis would overwrite the job for the new time, and have it in two states.
  if (call === "upsertScheduler") {
    const { id, repeat } = args as { readonly id: string; readonly repeat: object };
    const jobs = Object.values(before)
      .flat()
      .filter((jobId) => jobId.startsWith(`repeat:${id}:`));
    const pending = [...before.waiting, ...before.prioritized, ...before.delayed];
    const isInvolved = (jobId: string) => pending.includes(jobId) || Number(jobId.split(":")[2]) >= Date.now();
    return "pattern" in repeat && jobs.filter((jobId) => isInvolved(jobId)).length > 1;
  }
  // Retention may remove a failed child, which wakes its parent. Redis does so before `fetchNext`.
  if (call === "fail" || call === "takeAndFail") {
    const { fetchNext } = [args].flat()[0] as { readonly fetchNext: boolean };
    return fetchNext && before.failed.length > 0 && before["waiting-children"].length > 0;
  }
  // Redis orders the jobs that were put first within a priority by id.
  return putsFirst(call) && before.prioritized.length > 0 && earlier.some(putsFirst);
}

function putsFirst(call: CallName): boolean {
  return call === "moveToWait" || call === "changePriorityLifo";
}

/** Removes the differences between the events of a step. */
export function comparableEvents(call: CallName, events: readonly QueueEvent[]): readonly unknown[] {
  // Redis deletes the stream, with the events that a listener has not read yet.
  if (call === "obliterate") return [];
  if (call !== "remove" && call !== "removeUnprocessedChildren") return events;
  // Redis removes children in no particular order, and moves their parent to wait before it goes.
  const removed = new Set(events.filter(({ event }) => event === "removed").map(({ jobId }) => jobId));
  return events
    .filter(({ event, jobId }) => event !== "waiting" || !removed.has(jobId))
    .map((fields) => JSON.stringify(fields).replace('"prev":"waiting-children"', '"prev":"wait"'))
    .toSorted();
}

/** Redis orders the parents of one millisecond by id. */
export function comparableLists(lists: Lists): Lists {
  return { ...lists, "waiting-children": lists["waiting-children"].toSorted() };
}
