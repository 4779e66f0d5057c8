// The event loops of several Node.js processes, on virtual time. Real asynchronous code runs in
// them: one callback at a time, with all promises that it settles. So a timer belongs to the
// running process, stalls and dies with it, and keeps it alive unless it is unreferenced.
import { timeSource } from "../../../shared/process/time-source.ts";
import { Timers } from "../../../shared/timers.ts";
import { Process } from "../world/process.ts";
import { replace } from "../world/virtual-time.ts";

interface Handle {
  unref(): Handle;
  cancel(): void;
}

type Task = readonly [loop: EventLoop, callback: () => void];

export class EventLoop extends Process {
  /** What keeps the process alive. */
  readonly references = new Set<object>();
  readonly beforeExit = new Set<() => void>();
  /** What the kernel does when it ends. */
  readonly atExit = new Set<() => void>();
  readonly #ready: Task[];

  constructor(name: string, timers: Timers, ready: Task[]) {
    super(name, timers);
    this.#ready = ready;
    this.start();
  }

  timer(callback: () => void, delayMs: number, repeats = false): Handle {
    let isCancelled = false;
    const handle: Handle = {
      unref: () => {
        this.references.delete(handle);
        return handle;
      },
      cancel: () => {
        isCancelled = true;
        handle.unref();
      },
    };
    const begin = (): void => this.after(Math.max(1, delayMs), () => isCancelled || this.#ready.push([this, fire]));
    const fire = (): void => {
      if (isCancelled) return;
      if (repeats) begin();
      else handle.unref();
      callback();
    };
    this.references.add(handle);
    begin();
    return handle;
  }

  /** I/O that keeps the process alive. */
  work(durationMs: number): Promise<void> {
    return new Promise((resolve) => void this.timer(resolve, durationMs));
  }

  /** An event of an unreferenced socket. */
  receive(callback: () => void): void {
    this.timer(callback, 1).unref();
  }

  exit(): void {
    this.die();
    for (const cleanUp of this.atExit) cleanUp();
  }
}

/** Until it is disposed, the program's timers and its monotonic clock are virtual. */
export class EventLoops implements Disposable {
  readonly timers = new Timers(0);
  readonly #ready: Task[] = [];
  #running: EventLoop | undefined;
  readonly #restore = replace(timeSource, {
    setTimeout: (callback: () => void, delayMs: number) => this.#running?.timer(callback, delayMs),
    setInterval: (callback: () => void, delayMs: number) => this.#running?.timer(callback, delayMs, true),
    clearTimeout: (handle?: Handle) => handle?.cancel(),
    clearInterval: (handle?: Handle) => handle?.cancel(),
    monotonicMs: () => this.timers.now,
  });

  spawn(name: string): EventLoop {
    return new EventLoop(name, this.timers, this.#ready);
  }

  /** @param passing Called before time passes. */
  async run(durationMs: number, passing: (ms: number) => void): Promise<void> {
    const { timers } = this;
    for (const endAt = timers.now + durationMs; timers.now < endAt;) {
      const nextAt = Math.min(timers.nextAt ?? endAt, endAt);
      passing(nextAt - timers.now);
      timers.advance(nextAt);
      for (const [loop, callback] of this.#ready.splice(0)) if (loop.up) await this.#iterate(loop, callback);
    }
  }

  [Symbol.dispose](): void {
    this.#restore();
  }

  async #iterate(loop: EventLoop, callback: () => void): Promise<void> {
    this.#running = loop;
    callback();
    await promisesSettled();
    if (loop.references.size > 0) return;
    for (const ending of loop.beforeExit) ending();
    await promisesSettled();
    if (loop.references.size === 0) loop.exit();
  }
}

/** A tick that a promise queues runs after all promises, and before any real timer. */
async function promisesSettled(): Promise<void> {
  await Promise.resolve();
  await new Promise((resolve) => process.nextTick(resolve));
}
