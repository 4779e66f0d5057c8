// Generates programs of BullMQ calls, and runs one on Redis and on Holdfast, step by step.
//
// The clock stands still during a step and advances by 10 ms between steps, so both sides must agree
// on every timestamp. After a step, every client catches up with the queue's events. Then the
// lists of all states are compared, and the jobs that the step has touched. All jobs are compared at
// the end.
import { deepStrictEqual } from "node:assert";
import type * as Bull from "bullmq";
import fc from "fast-check";
import { vi } from "vitest";
import { type Call, type CallName, CALLS, type Topic } from "./calls.ts";
import { comparableEvents, comparableLists, isLeftOut } from "./differences.ts";
import type { Lists, Side } from "./side.ts";
import { one, type Options, STRIDE_MS, workerOptions } from "./values.ts";

const START_MS = Date.parse("2031-01-01T00:00:07Z");
const TOPICS: Topic[] = ["jobs", "flows", "deduplication", "schedulers", "limits", "removal", "details"];
const TICK_MS = 10;
const STEPS_MAX = 30;
const TOUCHED_MAX = 6;

interface Step {
  readonly call: CallName;
  readonly args: unknown;
  readonly client: number;
  readonly queue: number;
  /** Chooses among the jobs in the call's states. From 90 on: among all jobs that there ever were. */
  readonly pick: number;
}

export interface Program {
  readonly clients: number;
  readonly queues: number;
  readonly worker: Options;
  readonly steps: readonly Step[];
}

function steps(topics: readonly Topic[]): fc.Arbitrary<Step[]> {
  const calls = Object.entries(CALLS).filter(([, { topic }]) => topic === undefined || topics.includes(topic));
  const choices = calls.map(([name, { weight, args }]) => {
    const call = fc.constant(name as CallName);
    return { weight, arbitrary: fc.record({ call, args, client: one(0, 1), queue: one(0, 0, 1), pick: fc.nat(99) }) };
  });
  return fc.array(fc.oneof(...choices), { maxLength: STEPS_MAX, size: "max" }).map((all) => all.flatMap(expanded));
}

/** The first check sees the lock, and the second one finds it expired. */
function expanded(step: Step): Step[] {
  const [wait, check] = [
    { ...step, call: "wait", args: 1 },
    { ...step, call: "checkStalled" },
  ] as const;
  return step.call === "abandon" ? [step, wait, check, wait, check] : [step];
}

/** A program has few topics, so that its calls meet each other. */
export const programs: fc.Arbitrary<Program> = fc.subarray(TOPICS, { minLength: 1, maxLength: 4 }).chain((topics) =>
  fc.record({
    clients: one(1, 2),
    queues: topics.includes("flows") ? one(1, 2) : one(1),
    worker: workerOptions,
    steps: steps(topics),
  }),
);

export interface Sides {
  readonly redis: Side;
  readonly holdfast: Side;
  readonly Job: typeof Bull.Job;
  /** Shortens the time to live of the program's keys in Redis, which has a clock of its own. */
  readonly ageRedis: (byMs: number) => Promise<void>;
}

/** @throws at the first difference */
export async function compare(program: Program, sides: Sides): Promise<void> {
  vi.setSystemTime(START_MS);
  const both = <Result>(work: (side: Side) => Promise<Result>): Promise<[Result, Result]> =>
    Promise.all([work(sides.redis), work(sides.holdfast)]);
  const queues = [...sides.redis.names.keys()];
  let before = await Promise.all(queues.map((queue) => sides.redis.lists(0, queue)));
  const seen = queues.map(() => new Set(["none"]));
  const calls: CallName[] = [];

  for (const [index, drawn] of program.steps.entries()) {
    const step = { ...drawn, client: drawn.client % program.clients, queue: drawn.queue % program.queues };
    const call: Call = CALLS[step.call];
    const lists = before[step.queue] as Lists;
    const candidates = step.pick < 90 ? call.states?.flatMap((state) => lists[state]) : [...(seen[step.queue] ?? [])];
    const label = call.states ? candidates?.[step.pick % candidates.length] : "";
    if (label === undefined || isLeftOut(step.call, step.args, lists, calls)) continue;
    calls.push(step.call);
    const when = `after step ${index}, ${step.call} ${label}`;

    const passedMs = step.call === "wait" ? (step.args as number) * STRIDE_MS : TICK_MS;
    vi.setSystemTime(Date.now() + passedMs);
    if (step.call === "wait") await sides.ageRedis(passedMs);
    agree(`the result ${when}`, await both((side) => perform(side, sides.Job, step, index, label)));
    if (call.isQuery) continue;

    const [emitted, received] = await both(async (side) => side.comparable(await side.takeEvents(step.client)));
    for (const queue of queues)
      for (const events of received[queue] ?? [])
        agree(
          `the events ${when}`,
          [emitted[queue]?.[0] ?? [], events].map((each) => comparableEvents(step.call, each)),
        );
    const after = await both((side) =>
      Promise.all(queues.map(async (queue) => comparableLists(await side.lists(step.client, queue)))),
    );
    agree(`the lists ${when}`, after);
    [before] = after;
    for (const queue of queues) {
      const ids = Object.values(before[queue] as Lists).flat();
      const named = new Set([label, ...(emitted[queue]?.[0] ?? []).map(({ jobId }) => jobId)]);
      const touched = ids.filter((id) => named.has(id)).slice(0, TOUCHED_MAX);
      agree(`the jobs ${when}`, await both((side) => side.jobs(step.client, queue, touched)));
      for (const id of ids) seen[queue]?.add(id);
    }
    if (step.call === "obliterate") break; // Redis has reset its counter of ids
  }
  for (const queue of queues) {
    const ids = Object.values(before[queue] as Lists).flat();
    agree("the jobs at the end", await both((side) => side.jobs(0, queue, ids)));
  }
}

function agree(what: string, [redis, holdfast]: readonly unknown[]): void {
  try {
    deepStrictEqual(holdfast, redis);
  } catch (error) {
    throw new Error(`${what} (+ Holdfast, - Redis): ${(error as Error).message}`, { cause: error });
  }
}

/** @returns the step's result, or its error */
async function perform(side: Side, Job: typeof Bull.Job, step: Step, index: number, label: string): Promise<unknown> {
  const { client, queue } = step;
  const id = side.idOf(label);
  const worker = (): Bull.Worker => side.worker(client, queue);
  // As in a processor, the job belongs to a worker. One that is gone is still known by its id.
  const job = async (): Promise<Bull.Job> => (await Job.fromId(worker(), id)) ?? new Job(worker(), "gone", {}, {}, id);
  let ids = 0;
  const newId = (): string => `j${index}-${ids++}`;
  try {
    const context = { side, client, queue: side.queue(client, queue), worker, id, job, newId };
    return side.comparable(await CALLS[step.call].run(context, step.args));
  } catch (error) {
    const { name, message, code } = error as Error & { code?: unknown };
    return side.comparable({ error: name, message, code });
  }
}
