// The oracle of the ageing tests: with constant live data, nothing may grow.
//
// The first quarter of a life fills the store, its caches and a grace period with tombstones. So
// the last quarter is compared with the second. All minutes are those in which the store runs.

const GROWTH_MAX = 1.25;
/** The grace period of ten minutes, and the time until the next purge. */
const TOMBSTONE_MINUTES_MAX = 25;
/** If the grace period passes between two runs, it only takes a few starts to notice that. */
const TOMBSTONE_RUNS_MAX = 5;
/** For a small store with the real limits, however long its crash loop is. */
const CRASH_LOOP_MAX: CrashLoop = { bytes: 64 * 1024 * 1024, logFiles: 20 };
const DAY_MS = 24 * 3_600_000;

/** What life.mjs does. */
export interface Plan {
  readonly seed: number;
  /** A multiple of 16. */
  readonly minutes: number;
  /** Default: it uses `open`. */
  readonly nodes?: number;
  /** Whether it closes the store after each minute. */
  readonly isShortLived?: boolean;
  /** With `isShortLived`: how many processes in a row end without `close`, in each quarter. */
  readonly shortRuns?: number;
  /** How far the date jumps: between short runs, or else between quarters. */
  readonly jumpMs?: number;
  /** The size of a burst in each quarter. */
  readonly burstJobs?: number;
  /** The `--keep` of a follower. Default: there is none. */
  readonly keepMs?: number;
  /** Where `open` listens for the follower. */
  readonly port?: number;
}

/** The most that a run of a crash loop has left on the disk. */
export interface CrashLoop {
  readonly bytes: number;
  readonly logFiles: number;
}

/** The work of one minute, and the state at its end. Of several nodes, the highest counts. */
export interface Sample {
  readonly operations: number;
  readonly cpuMs: number;
  /** CPU time for a constant piece of work, which shows how fast the machine was. */
  readonly referenceMs: number;
  readonly deletes: number;
  readonly tombstones: number;
  /** Keys that expired a minute ago or earlier, and are not deleted yet. */
  readonly overdueKeys: number;
  readonly diskBytes: number;
  /** After a garbage collection, with buffers, and without the loaded code. Not in every sample. */
  readonly heapBytes?: number;
  readonly descriptors: number;
  readonly backupBytes: number;
  /** Of the oldest file. */
  readonly backupAgeMs: number;
  readonly crashes?: CrashLoop;
}

type Figure = Exclude<keyof Sample, "crashes">;
type Measure = (samples: readonly Sample[]) => number;

function peak(name: Figure): Measure {
  return (samples) => Math.max(...samples.map((sample) => sample[name] ?? 0));
}

function sum(name: Figure): Measure {
  return (samples) => samples.reduce((total, sample) => total + (sample[name] ?? 0), 0);
}

const CPU = "µs of CPU per operation";
const REFERENCE = "µs of CPU for the reference";

const MEASURES: Readonly<Record<string, Measure>> = {
  "bytes on disk": peak("diskBytes"),
  "bytes of heap": peak("heapBytes"),
  descriptors: peak("descriptors"),
  [CPU]: (samples) => (1_000 * sum("cpuMs")(samples)) / sum("operations")(samples),
  [REFERENCE]: (samples) => (1_000 * sum("referenceMs")(samples)) / samples.length,
  tombstones: peak("tombstones"),
  "bytes of backup": peak("backupBytes"),
};

/** Each measure in the four quarters. */
export function byQuarter(samples: readonly Sample[]): Record<string, number[]> {
  const length = samples.length / 4;
  const quarters = [0, 1, 2, 3].map((index) => samples.slice(index * length, (index + 1) * length));
  const rows = Object.entries(MEASURES).map(([name, measure]) => [name, quarters.map(measure).map(Math.round)]);
  return Object.fromEntries(rows) as Record<string, number[]>;
}

/** Empty if the store has not aged. Of each kind, it has only the first. */
export function signsOfAge(plan: Plan, samples: readonly Sample[]): string[] {
  const { [REFERENCE]: [, before = 1, , after = 1] = [], ...measured } = byQuarter(samples);
  // The same work takes up to twice the CPU time while the machine is busy.
  const slowdown = Math.max(1, after / before);
  const grown = Object.entries(measured).flatMap(([name, [, second = 0, , last = 0]]) => {
    const growthMax = name === CPU ? GROWTH_MAX * slowdown : GROWTH_MAX;
    return last > growthMax * second ? `${name}: ${second} in the second quarter, ${last} in the last` : [];
  });
  const first = (problemOf: (sample: Sample, minute: number) => string | false): string[] =>
    samples.flatMap((sample, minute) => problemOf(sample, minute + 1) || []).slice(0, 1);
  const window = plan.isShortLived ? TOMBSTONE_RUNS_MAX : TOMBSTONE_MINUTES_MAX;
  // A merge may wait for a day, and keeps the last backup from before the limit.
  const backupAgeMsMax = (plan.keepMs ?? 0) + DAY_MS + (plan.jumpMs ?? 0);
  return [
    ...grown,
    ...first(({ tombstones }, minute) => {
      const deletes = sum("deletes")(samples.slice(Math.max(0, minute - window), minute));
      const text = `minute ${minute}: ${tombstones} tombstones, but ${deletes} deletes in the last ${window} minutes`;
      return tombstones > deletes && text;
    }),
    ...first(({ overdueKeys }, minute) => overdueKeys > 0 && `minute ${minute}: ${overdueKeys} keys expire late`),
    ...first(({ crashes: { bytes, logFiles } = { bytes: 0, logFiles: 0 } }, minute) => {
      const text = `minute ${minute}: a crash loop has left ${bytes} bytes, and ${logFiles} files of the log`;
      return (bytes > CRASH_LOOP_MAX.bytes || logFiles > CRASH_LOOP_MAX.logFiles) && text;
    }),
    ...first(({ backupAgeMs }, minute) => {
      const text = `minute ${minute}: the backup has a file that is ${Math.floor(backupAgeMs / DAY_MS)} days old`;
      return backupAgeMs > backupAgeMsMax && text;
    }),
  ];
}
