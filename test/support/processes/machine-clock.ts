// A clock for tests that measure how long something took. It stops while the whole machine stands
// still, because virtual machines sometimes get no CPU or disk for seconds.
//
// It sleeps for a moment, writes a block to the disk, and starts again. If such a round takes
// unusually long, the extra time is not counted. So the clock is slower on a busy machine, as
// everything else is.
import { type FileHandle, mkdtemp, open, rm } from "node:fs/promises";
import { constants } from "node:fs";
import os from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const PAUSE_MS = 10;
/** A round takes about 12 ms, and up to this much if the test itself keeps all cores busy. */
const ROUND_MS_MAX = 100;
const BLOCK = Buffer.alloc(512);

export class MachineClock {
  readonly #folder: string;
  readonly #file: FileHandle;
  readonly #roundMsMax: number;
  readonly #rounds: Promise<void>;
  #standstillMs = 0;
  #roundAt = performance.now();
  #running = true;

  private constructor(folder: string, file: FileHandle, roundMsMax: number) {
    this.#folder = folder;
    this.#file = file;
    this.#roundMsMax = roundMsMax;
    this.#rounds = this.#run();
  }

  /** @param roundMsMax What a round counts at most */
  static async start(roundMsMax = ROUND_MS_MAX): Promise<MachineClock> {
    const folder = await mkdtemp(path.join(os.tmpdir(), "holdfast-clock-"));
    const { O_CREAT, O_WRONLY, O_DSYNC } = constants;
    const file = await open(path.join(folder, "block"), O_CREAT | O_WRONLY | O_DSYNC);
    return new MachineClock(folder, file, roundMsMax);
  }

  /** Milliseconds since the process began, without those in which the machine was paused. */
  get now(): number {
    const now = performance.now();
    return now - this.#standstillMs - this.#beyondUsual(now);
  }

  async stop(): Promise<void> {
    if (!this.#running) return;
    this.#running = false;
    await this.#rounds;
    await this.#file.close();
    await rm(this.#folder, { recursive: true });
  }

  #beyondUsual(now: number): number {
    return Math.max(0, now - this.#roundAt - this.#roundMsMax);
  }

  async #run(): Promise<void> {
    while (this.#running) {
      await sleep(PAUSE_MS);
      await this.#file.write(BLOCK, 0, BLOCK.length, 0);
      const now = performance.now();
      this.#standstillMs += this.#beyondUsual(now);
      this.#roundAt = now;
    }
  }
}
