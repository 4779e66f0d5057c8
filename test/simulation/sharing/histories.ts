// Random histories of the processes that share a store. After each, the faults end: then every
// process has to get answers, and to end when it has nothing left to do.
import fc from "fast-check";
import { DEADLINE_MS_DEFAULT } from "../../../shared/limits.ts";
import { type Streams, streamsOf } from "../world/random.ts";
import { Application, ROUND_MS_MAX } from "./application.ts";
import { EventLoops } from "./event-loops.ts";
import { Disk, SimulatedDirectory } from "./simulated-directory.ts";

const PROCESSES_MAX = 4;
const FAULT_MS_MAX = 12_000;
const CALLS = ["start", "start", "start", "start", "open", "use", "use", "close", "finish"] as const;
const FAULTS = ["kill", "block", "fill disk", "delete socket", "I/O error", "near limit", "exclusive"] as const;

const STEPS = fc.record({
  action: fc.constantFrom(...CALLS, ...FAULTS),
  /** How the holder ends right afterwards, because most faults only matter during a takeover. */
  takeover: fc.constantFrom(undefined, undefined, undefined, undefined, undefined, "kill", "close", "finish"),
  /** An index of the live processes. Beyond them, it means the one with the lock. */
  process: fc.nat(PROCESSES_MAX),
  /** How many of `open` or `close` are concurrent. */
  calls: fc.constantFrom(1, 1, 4),
  timeoutMs: fc.constantFrom(DEADLINE_MS_DEFAULT, 1, 5_000),
  faultMs: fc.constantFrom(30, 3_000, FAULT_MS_MAX),
  thenMs: fc.oneof(fc.nat(5), fc.nat(150), fc.nat(2_500)),
});

/** The seed draws the durations of claims, starts and closes. */
export const HISTORIES = fc.noBias(
  fc.record({ seed: fc.noShrink(fc.nat()), steps: fc.array(STEPS, { maxLength: 50, size: "max" }) }),
);

type History = typeof HISTORIES extends fc.Arbitrary<infer Value> ? Value : never;
type Step = History["steps"][number];

/** Empty if the election has behaved. */
export async function violationsIn({ seed, steps }: History): Promise<string[]> {
  using loops = new EventLoops();
  const machine = new Machine(loops, streamsOf(seed));
  for (const step of steps) {
    machine.apply(step);
    if (step.takeover) machine.apply({ ...step, action: step.takeover, process: PROCESSES_MAX });
    await machine.run(step.thenMs);
  }
  await machine.recover();
  return machine.disk.violations;
}

class Machine {
  readonly disk = new Disk();
  readonly #loops: EventLoops;
  readonly #streams: Streams;
  readonly #live = new Set<Application>();
  #started = 0;

  constructor(loops: EventLoops, streams: Streams) {
    this.#loops = loops;
    this.#streams = streams;
  }

  run(durationMs: number): Promise<void> {
    return this.#loops.run(durationMs, (ms) => {
      for (const one of this.#live) one.timePasses(ms);
    });
  }

  apply(step: Step): void {
    const { disk } = this;
    const { owner } = disk;
    const chosen = this.#choose(step);
    const { view } = chosen;
    const afterFault = (undo: () => void): void => void this.#loops.timers.after(step.faultMs, undo);
    switch (step.action) {
      case "start":
      case "open":
        for (let call = 0; call < step.calls; call++) chosen.open(step.timeoutMs);
        return;
      case "close":
        for (let call = 0; call < step.calls; call++) chosen.close();
        return;
      case "use":
        for (const one of this.#live) one.use();
        return;
      case "finish":
        return chosen.finish();
      case "kill":
        return view.loop.exit();
      case "block":
        view.loop.pause();
        return afterFault(() => view.loop.resume());
      case "fill disk":
        disk.isFull = true;
        return afterFault(() => (disk.isFull = false));
      case "delete socket":
        if (owner) owner.hasSocket = false;
        return;
      case "I/O error":
        return owner?.view.loop.receive(() => owner.fail());
      case "near limit":
        view.isNearLimit = true;
        return afterFault(() => (view.isNearLimit = false));
      case "exclusive":
        if (owner) return;
        disk.isExclusive = true;
        disk.hasSecret = false;
        return afterFault(() => (disk.isExclusive = false));
    }
  }

  async recover(): Promise<void> {
    await this.run(FAULT_MS_MAX + ROUND_MS_MAX);
    for (const one of this.#live) if (one.view.hasFailed) one.open(ROUND_MS_MAX);
    // Each process that is ending may still take over once.
    await this.run(PROCESSES_MAX * ROUND_MS_MAX);
    for (const one of this.#live) {
      one.expectsAnswers = true;
      one.use();
    }
    await this.run(DEADLINE_MS_DEFAULT);
    const newcomer = this.#start();
    newcomer.expectsAnswers = true;
    newcomer.open(DEADLINE_MS_DEFAULT);
    await this.run(ROUND_MS_MAX);
    for (const one of this.#live) one.finish();
    await this.run(2 * ROUND_MS_MAX);
  }

  #choose({ action, process }: Step): Application {
    const live = [...this.#live];
    if (action === "start" && live.length < PROCESSES_MAX) return this.#start();
    return live[process] ?? live.find(({ view }) => view.hasLock) ?? live[0] ?? this.#start();
  }

  #start(): Application {
    const loop = this.#loops.spawn(String(++this.#started));
    const started = new Application(new SimulatedDirectory(this.disk, loop, this.#streams(loop.name)));
    this.#live.add(started);
    loop.atExit.add(() => this.#live.delete(started));
    return started;
  }
}
