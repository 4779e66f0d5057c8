// The queues that admit a limited number of callers, against a list. A caller that gives up must
// neither keep a place nor be given one.
import assert from "node:assert/strict";
import { setImmediate as nextIteration } from "node:timers/promises";
import fc from "fast-check";
import { test } from "vitest";
import { Limiter } from "../../../../../shared/client/requests/queues/limiter.ts";
import { ScanQueue } from "../../../../../shared/client/requests/queues/scan-queue.ts";

const PLACES = 2;

type Run = (signal: AbortSignal, work: () => Promise<void>) => Promise<unknown>;

const QUEUES: Record<string, () => Run> = {
  Limiter() {
    const limiter = new Limiter(PLACES);
    return (signal, work) => limiter.run({ deadlineAtMs: Infinity, outageMs: Infinity, signal }, work);
  },
  ScanQueue() {
    const queue = new ScanQueue();
    // Fills it with scans that never end, until one has to wait.
    const signal = AbortSignal.abort();
    const endless = [];
    for (let scan; !queue.enter((scan = { deadlineAtMs: Infinity, signal }));) endless.push(scan);
    for (const scan of endless.slice(0, PLACES)) queue.leave(scan);
    return async (own, work) => {
      const scan = { deadlineAtMs: Infinity, signal: own };
      try {
        if ((await queue.enter(scan)) !== "aborted") await work();
      } finally {
        queue.leave(scan);
      }
    };
  },
};

test.each(Object.entries(QUEUES))("%s runs exactly the oldest callers that have not left", async (_, create) => {
  const step = fc.tuple(fc.constantFrom("come", "come", "come", "succeed", "fail"), fc.nat(9));
  const property = fc.asyncProperty(fc.array(step, { minLength: 20, maxLength: 40 }), async (steps) => {
    const run = create();
    const callers: { stop: AbortController; end?: (fails: boolean) => void }[] = [];
    try {
      for (const [action, at] of steps) {
        if (action === "come") {
          const caller: (typeof callers)[number] = { stop: new AbortController() };
          const work = () =>
            new Promise<void>((resolve, reject) => (caller.end = (fails) => (fails ? reject(new Error()) : resolve())));
          callers.push(caller);
          run(caller.stop.signal, work).catch(() => {});
        } else {
          const [caller] = callers.splice(at % callers.length, 1);
          caller?.stop.abort();
          caller?.end?.(action === "fail");
        }
        await nextIteration();
        assert.deepEqual(
          callers.map(({ end }) => end !== undefined),
          callers.map((_caller, place) => place < PLACES),
        );
      }
    } finally {
      for (const { stop } of callers) stop.abort();
    }
  });
  await fc.assert(property, { numRuns: 10 });
});
