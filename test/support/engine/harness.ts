// Opens, crashes and reopens the two engines in tests.
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Incarnation } from "../../../shared/model/record.ts";
import { type DiskEngine, openDiskEngine } from "../../../storage-node/engine/disk-engine.ts";
import type { DiskEngineOptions } from "../../../storage-node/engine/directory/data-directory.ts";
import { type Engine, ENGINE_LIMITS, type EngineEvents } from "../../../storage-node/engine/engine.ts";
import { checkFiles } from "../../../storage-node/engine/table/files.ts";
import { GuardedTable } from "../../../storage-node/engine/table/guarded-table.ts";
import { MemoryDisk, MemoryEngine } from "./memory-engine.ts";
import type { EngineHarness } from "../../contract/engine.ts";

/** Records the events of an engine, so that tests can wait for them. */
export class Reports {
  readonly positions: number[] = [];
  readonly failures: Error[] = [];
  readonly #waiting: (() => void)[] = [];

  get durable(): number {
    return this.positions.at(-1) ?? 0;
  }

  readonly events: EngineEvents = {
    durable: (position) => {
      this.positions.push(position);
      this.#wake();
    },
    failed: (error) => {
      this.failures.push(error);
      this.#wake();
    },
  };

  /** Waits until the position is durable. @throws Error if the engine fails before that */
  async settled(position: number): Promise<void> {
    while (this.durable < position) {
      if (this.failures[0]) throw this.failures[0];
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
  }

  /** Waits until the engine fails. */
  async failure(): Promise<Error> {
    for (;;) {
      if (this.failures[0]) return this.failures[0];
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
  }

  #wake(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}

export function temporaryDirectory(): Promise<string> {
  return mkdtemp(join(tmpdir(), "holdfast-engine-"));
}

export async function removeDirectory(directory: string): Promise<void> {
  await rm(directory, { recursive: true, force: true });
}

/** A table without an engine. */
export async function openTable(directory: string, mapBytes = 2 ** 30): Promise<GuardedTable> {
  await checkFiles(directory);
  const table = new GuardedTable(directory, () => {});
  table.connect({ ...ENGINE_LIMITS, mapBytes });
  return table;
}

/** Small limits, so that even a short test has several segments and transactions. */
export const SMALL_LIMITS = {
  segmentBytesFirst: 16 * 1024,
  segmentBytesMax: 64 * 1024,
  batchBytesMax: 8 * 1024,
  walBytesMax: 256 * 1024,
  memtableBytesMax: 128 * 1024,
  transactionOperationsMax: 16,
  freeBytesMin: 0,
  filesCheckMs: 20,
  mapBytes: 2 ** 32,
} as const;

export class MemoryHarness implements EngineHarness {
  readonly #disk = new MemoryDisk("i-1" as Incarnation);
  readonly #reports = new Reports();
  #engine = new MemoryEngine(this.#disk, this.#reports.events);

  get engine(): Engine {
    return this.#engine;
  }

  get durable(): number {
    return this.#reports.durable;
  }

  get reports(): readonly number[] {
    return this.#reports.positions;
  }

  async settled(position: number): Promise<void> {
    this.#engine.sync();
    await this.#reports.settled(position);
  }

  purged(): Promise<void> {
    return Promise.resolve();
  }

  counted(): Promise<void> {
    return Promise.resolve();
  }

  compact(): Promise<void> {
    return Promise.resolve();
  }

  close(): Promise<void> {
    return this.#engine.close();
  }

  crash(): Promise<void> {
    this.#engine.syncPartly(Math.floor(this.#engine.unsynced / 2));
    return Promise.resolve();
  }

  reopen(): Promise<void> {
    this.#engine = new MemoryEngine(this.#disk, this.#reports.events);
    return Promise.resolve();
  }

  dispose(): Promise<void> {
    return Promise.resolve();
  }
}

export class DiskHarness implements EngineHarness {
  readonly directory: string;
  readonly reported = new Reports();
  readonly messages: string[] = [];
  readonly #options: Partial<DiskEngineOptions>;
  #engine: DiskEngine | undefined;
  /** An engine never reports what was durable before it opened. */
  #positionAtOpen = 0;

  private constructor(directory: string, options: Partial<DiskEngineOptions>) {
    this.directory = directory;
    this.#options = options;
  }

  /** Opens an engine in a new directory, or in `options.directory`. */
  static async open(options: Partial<DiskEngineOptions> = {}): Promise<DiskHarness> {
    const harness = new DiskHarness(options.directory ?? (await temporaryDirectory()), options);
    await harness.reopen();
    return harness;
  }

  get engine(): DiskEngine {
    if (!this.#engine) throw new Error("the engine is not open");
    return this.#engine;
  }

  get durable(): number {
    return this.reported.durable;
  }

  get reports(): readonly number[] {
    return this.reported.positions;
  }

  async settled(position: number): Promise<void> {
    if (position > this.#positionAtOpen) await this.reported.settled(position);
  }

  counted(): Promise<void> {
    return this.engine.counted(10_000);
  }

  purged(): Promise<void> {
    return this.engine.purged(60_000);
  }

  compact(): Promise<void> {
    return this.engine.checkpoint();
  }

  async close(): Promise<void> {
    await this.#engine?.close();
    this.#engine = undefined;
  }

  async crash(): Promise<void> {
    await this.#engine?.crash();
    this.#engine = undefined;
  }

  async reopen(): Promise<void> {
    this.#engine = await openDiskEngine({
      limits: SMALL_LIMITS,
      ...this.#options,
      directory: this.directory,
      events: this.reported.events,
      log: (message) => this.messages.push(message),
    });
    this.#positionAtOpen = this.#engine.position;
  }

  async dispose(): Promise<void> {
    await this.crash();
    await removeDirectory(this.directory);
  }
}
