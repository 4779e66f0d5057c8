// Random arguments for BullMQ's calls: options, texts near the size limits, and flows.
//
// Time passes in multiples of 10 minutes, and every time to live ends halfway between two of them.
// So the real time that a program takes never decides whether a key of Redis has expired.
import fc from "fast-check";

export const MINUTE_MS = 60_000;
export const STRIDE_MS = 10 * MINUTE_MS;
const TTL_MS = [1.5 * STRIDE_MS, 3.5 * STRIDE_MS];

export type Options = Readonly<Record<string, unknown>>;

export const one = fc.constantFrom;

/** Undefined, except in one of `times` draws. */
export function rarely<Value>(times: number, value: fc.Arbitrary<Value>): fc.Arbitrary<Value | undefined> {
  return fc.oneof({ weight: times - 1, arbitrary: fc.constant(undefined) }, { weight: 1, arbitrary: value });
}

/** An object without the fields that are undefined. */
export function some(fields: Record<string, fc.Arbitrary<unknown>>): fc.Arbitrary<Options> {
  return fc
    .record(fields)
    .map((drawn) => Object.fromEntries(Object.entries(drawn).filter(([, value]) => value !== undefined)));
}

/** A text, in a form that is short to print. */
export type Text = readonly [piece: string, times: number];

export function textOf([piece, times]: Text): string {
  return piece.repeat(times);
}

/** Mostly short. The long ones have these numbers of characters, and most grow when encoded. */
export function text(...lengths: number[]): fc.Arbitrary<Text> {
  const piece = one("x", '"', "\u0001", "日", "é", "\\");
  return fc.oneof(
    { weight: 7, arbitrary: fc.tuple(one("a", "😀", "\n"), one(1, 0, 3)) },
    { weight: 1, arbitrary: fc.tuple(piece, one(...lengths)) },
  );
}

/** Around the size from which a value gets a key of its own, and that of a batch. */
export const payload = text(2_700, 5_400, 8_100, 14_000, 16_380, 16_384, 45_000, 140_000, 170_000);

export const delay = one<unknown>(1, STRIDE_MS, 2 * STRIDE_MS, 15, 0, 1e4 * STRIDE_MS, String(STRIDE_MS), -5);
export const priority = one(1, 2, 2, 0, 2 ** 21 - 1);
export const ttl = one(...TTL_MS);
export const deduplicationId = one("d", "d", "e/~日");
export const keep = one<unknown>(true, false, 1, 2, { count: 1 }, { age: 900 }, { age: "900", count: 2 }, "true");

const flag = (times: number): fc.Arbitrary<unknown> => rarely(times, one<unknown>(true, true, true, false, null));

const COMMON = {
  priority: rarely(3, fc.oneof(priority, priority, priority, one(null))),
  lifo: flag(4),
  attempts: rarely(3, one<unknown>(2, 3, "2", 1)),
  backoff: rarely(
    4,
    one<unknown>(
      1,
      STRIDE_MS,
      { type: "exponential", delay: STRIDE_MS },
      { type: "fixed", delay: String(STRIDE_MS) },
      null,
    ),
  ),
  removeOnComplete: rarely(5, keep),
  removeOnFail: rarely(5, keep),
  keepLogs: rarely(8, one<unknown>(1, 2, "2", null)),
  stackTraceLimit: rarely(12, one(0, 1)),
  sizeLimit: rarely(30, one<unknown>(10, "6000", null)),
  // With the largest progress, this is close to the limit for both.
  note: rarely(30, one("x".repeat(110_000))),
};
const DELAYED = { ...COMMON, delay: rarely(3, fc.oneof(delay, delay, delay, one(null))) };

export const templateOptions = some(COMMON);

const onFailure = one<Options>(
  {},
  {},
  { failParentOnFailure: true },
  { continueParentOnFailure: true },
  { ignoreDependencyOnFailure: true },
  { removeDependencyOnFailure: true },
);

export const childOptions = fc.tuple(some(DELAYED), onFailure).map(([common, rest]) => ({ ...common, ...rest }));

/** Ids that programs use again and again. A parent's id is never a descendant's. */
const IDS = [
  ["p", "q"],
  ["m", "n"],
  ["a", "b", "c/~ 日%", "__proto__"],
] as const;

export const jobOptions = some({
  ...DELAYED,
  jobId: rarely(4, one(...IDS[2])),
  timestamp: rarely(20, one<unknown>(1e12, "1000000000001")),
});

/** With an id, because `addJob` does not number its jobs. Without `sizeLimit`, which would fail them all. */
export const transactionOptions = fc
  .tuple(jobOptions, one(...IDS[2], "x:y:z", "007"))
  .map(([options, jobId]): Options => ({ ...options, sizeLimit: null, jobId }));

export const deduplicatedOptions = some({
  ...DELAYED,
  delay: rarely(2, delay),
  deduplication: some({
    id: deduplicationId,
    ttl: rarely(2, fc.oneof(ttl, ttl, one(0, -1, null))),
    extend: flag(3),
    replace: flag(3),
    reschedule: flag(3),
    keepLastIfActive: flag(2),
  }),
});

export interface FlowNode {
  /** Undefined: a new one */
  readonly id: string | undefined;
  readonly queue: number;
  readonly data: Text;
  readonly opts: Options;
  readonly children: readonly FlowNode[];
}

function flowNode(level: 0 | 1 | 2, children: fc.Arbitrary<readonly FlowNode[]>): fc.Arbitrary<FlowNode> {
  const id = rarely(3, one<string>(...IDS[level]));
  return fc.record({ id, queue: one(0, 0, 1), data: payload, opts: childOptions, children });
}

const leaf = flowNode(2, fc.constant([]));
const branch = flowNode(1, fc.array(leaf, { minLength: 1, maxLength: 2 }));
const few = fc.array(fc.oneof(leaf, leaf, leaf, branch), { minLength: 1, maxLength: 3 });
/** More than one transaction takes. */
const many = leaf.map((child) =>
  Array.from({ length: 26 }, () => ({ ...child, id: undefined, data: ["a", 1] as const })),
);
export const flow = flowNode(0, fc.oneof({ weight: 40, arbitrary: few }, { weight: 1, arbitrary: many }));

export const repeatOptions = fc.oneof(
  some({
    every: one<unknown>(STRIDE_MS, 2 * STRIDE_MS, 23, String(STRIDE_MS)),
    offset: rarely(4, one<unknown>(3, 0, "3", null)),
    limit: rarely(4, one<unknown>(1, 2, "2")),
    startDate: rarely(5, one<unknown>(1e12, "2031-01-01T00:15:00Z", null)),
    endDate: rarely(8, one("2031-01-01T00:25:00Z")),
  }),
  some({
    pattern: one("*/10 * * * *", "0 * * * *"),
    tz: one("UTC"),
    immediately: flag(4),
    limit: rarely(4, one(1, 2)),
    endDate: rarely(8, one("2031-01-01T00:25:00Z")),
  }),
);

export const workerOptions = some({
  name: rarely(3, one("worker")),
  lockDuration: one<unknown>(1e3 * STRIDE_MS, String(1e3 * STRIDE_MS)),
  stalledInterval: one(STRIDE_MS / 2),
  limiter: rarely(6, some({ max: one<unknown>(1, 2, "2"), duration: one<unknown>(...TTL_MS, String(TTL_MS[0])) })),
  removeOnComplete: rarely(8, one({ count: 1 }, { count: 0 }, { age: 900 })),
  removeOnFail: rarely(8, one({ count: 1 }, { count: 0 })),
  metrics: rarely(5, one<unknown>({ maxDataPoints: 1_000 }, { maxDataPoints: "1000" })),
});
