// The programs of operator.slow.test.ts: what two processes of an application do, and what an
// operator does beneath them. A program is plain data, so that fast-check can shrink and print it.
import fc from "fast-check";

export const JOB_KINDS = ["plain", "removed", "delayed", "prioritized", "retried", "failing", "large"] as const;
/** While one such job is unfinished, the queue drops further ones. */
export const UNIQUE_KINDS = ["deduplicated", "named"] as const;
export const OTHER_KINDS = ["flow", "scheduler", "messages", "lock", "settings", "collections"] as const;

export type JobKind = (typeof JOB_KINDS)[number] | (typeof UNIQUE_KINDS)[number];

export interface Work {
  readonly process: 0 | 1;
  readonly kind: JobKind | (typeof OTHER_KINDS)[number];
  readonly count: number;
}

/** `busy`: workers and readers take a job or a message, and do not finish it. */
export type Consumers = "running" | "busy" | "stopped";

export type Action =
  | { readonly type: "delete"; readonly prefix: string }
  /** @param backup Counts back from the latest one. */
  | { readonly type: "restore" | "import"; readonly backup: number; readonly ifAbsent: boolean }
  /** Deletes the keys, and brings them back from the latest backup. */
  | { readonly type: "undo"; readonly prefix: string }
  /** While the disk is full, the operator reads all keys, and deletes some. */
  | { readonly type: "fill the disk"; readonly prefix: string }
  | { readonly type: "revoke" }
  /** Removes the application, and restores the backup of the cluster that this one replaces. */
  | { readonly type: "remove" }
  /** Stores a key of its own under a name that a layer uses. */
  | { readonly type: "put"; readonly key: string };

export interface Round {
  /** Until the backup. Afterwards they run. */
  readonly consumers: Consumers;
  readonly beforeBackup: readonly Work[];
  readonly afterBackup: readonly Work[];
  readonly consumersAtAction: Consumers;
  /** Begins together with the action. */
  readonly during: readonly Work[];
  readonly action: Action;
}

export interface Program {
  readonly host: "open" | "one node" | "three nodes";
  /** Which token the processes have. An application adds an adopted prefix by itself. */
  readonly access: "admin" | "hidden prefix" | "adopted prefix";
  /** The application comes from the backup of another cluster. */
  readonly isReplacement: boolean;
  /** The queue has a global concurrency, which every lock counts against. */
  readonly isLimited: boolean;
  readonly rounds: readonly Round[];
}

/** A head cache reads 1,000 keys at a time, and a block has 500 job ids. */
const BACKLOG_JOBS = 1_100;

const process = fc.constantFrom(0, 1);
const work: fc.Arbitrary<Work> = fc.oneof(
  {
    weight: 150,
    arbitrary: fc.record({
      process,
      kind: fc.constantFrom(...JOB_KINDS, ...UNIQUE_KINDS, ...OTHER_KINDS, "messages", "deduplicated"),
      count: fc.integer({ min: 1, max: 4 }),
    }),
  },
  {
    weight: 1,
    arbitrary: fc.record({ process, kind: fc.constantFrom("plain", "delayed"), count: fc.constant(BACKLOG_JOBS) }),
  },
);
const works = fc.array(work, { maxLength: 5, size: "max" });
const consumers = fc.constantFrom("running", "busy", "stopped");

const QUEUE_PARTS = ["job/", "wait/", "delayed/", "active/", "child", "completed/", "id", "unique/", "event/", "meta"];
const prefix = fc.oneof(
  { weight: 3, arbitrary: fc.constantFrom("", "bull:", "chat~") },
  { weight: 1, arbitrary: fc.constantFrom(...QUEUE_PARTS).map((part) => `bull:mail~${part}`) },
  { weight: 1, arbitrary: fc.constantFrom("chat~head", "chat~msg:", "lock", "setting:", "redis:") },
);
const action: fc.Arbitrary<Action> = fc.oneof(
  { weight: 4, arbitrary: fc.record({ type: fc.constant("delete"), prefix }) },
  {
    weight: 6,
    arbitrary: fc.record({ type: fc.constantFrom("restore", "import"), backup: fc.nat(2), ifAbsent: fc.boolean() }),
  },
  { weight: 3, arbitrary: fc.record({ type: fc.constantFrom("undo", "fill the disk"), prefix }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constantFrom("revoke", "remove") }) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("put"), key: fc.constantFrom("news~turn", "news~head") }) },
);

export const programs: fc.Arbitrary<Program> = fc.record({
  host: fc.constantFrom("open", "one node", "open", "one node", "three nodes"),
  access: fc.constantFrom("admin", "hidden prefix", "adopted prefix"),
  isReplacement: fc.boolean(),
  isLimited: fc.boolean(),
  rounds: fc.array(
    fc.record({
      consumers,
      beforeBackup: works,
      afterBackup: works,
      consumersAtAction: consumers,
      during: works,
      action,
    }),
    { minLength: 1, maxLength: 3 },
  ),
});
