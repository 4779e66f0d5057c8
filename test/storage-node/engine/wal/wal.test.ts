// When the log writes its batches, and what closing waits for. The test decides when a write to the
// fake file ends.
import { expect, onTestFinished, test } from "vitest";
import { ENGINE_LIMITS } from "../../../../storage-node/engine/engine.ts";
import { Wal, type WalOptions } from "../../../../storage-node/engine/wal/wal.ts";
import type { Segments } from "../../../../storage-node/engine/wal/segments.ts";
import { DiskSpace } from "../../../../storage-node/engine/directory/disk-space.ts";
import { value, write } from "../../../contract/engine.ts";
import { SimulatedFiles } from "../../../support/engine/files.ts";

const nextIteration = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

class Bench {
  readonly said: string[] = [];
  readonly log: Wal;
  isDiskBusy = false;
  #finish: () => void = () => {};

  constructor(blockingBytesMax: number) {
    const file = {
      write: (): Promise<void> => {
        this.said.push("begun");
        return new Promise((resolve) => (this.#finish = resolve));
      },
      writeBlocking: (): void => void this.said.push("blocking write"),
      close: (): Promise<void> => Promise.resolve(void this.said.push("closed")),
    };
    const segments = { take: () => Promise.resolve({ number: 1, bytes: 2 ** 20, file }) };
    const limits = { ...ENGINE_LIMITS, blockingBytesMax };
    const space = new DiskSpace({
      files: new SimulatedFiles(1),
      directory: "none",
      freeBytesMin: 0,
      retryMs: 1_000,
      log: () => {},
      table: () => ({ free: 0, slack: 0, growth: Infinity, pageSize: 4096, runs: () => [] }),
      bytesNeeded: () => 0,
      whileFull: () => {},
    });
    const options: WalOptions = {
      segments: segments as unknown as Segments,
      space,
      limits,
      number: 0,
      position: 0,
      isDiskBusy: () => this.isDiskBusy,
      durable: ({ position }) => void this.said.push(`durable ${position}`),
      failed: (error) => void this.said.push(error.message),
    };
    this.log = new Wal(options);
    onTestFinished(() => this.finish());
  }

  /** Appends a record, and gives the log time to begin a write. */
  async append(bytes = 1): Promise<void> {
    this.log.append([write("key", value(1, "v".repeat(bytes)))]);
    await this.settle();
  }

  /** Ends the write that is running. */
  async finish(): Promise<void> {
    this.#finish();
    await this.settle();
  }

  async settle(): Promise<void> {
    for (let iterations = 0; iterations < 5; iterations++) await nextIteration();
  }
}

test("the log begins the next write before it reports the last batch as durable", async () => {
  const bench = new Bench(0);
  await bench.append();
  await bench.append();
  await bench.finish();
  expect(bench.said).toEqual(["begun", "begun", "durable 1"]);
});

test("the process blocks on small batches, unless the disk is busy, and not on large ones", async () => {
  const bench = new Bench(1_000);
  await bench.append();
  await bench.append();
  await bench.finish(); // the first batch needs a new segment, so it never blocks
  expect(bench.said.splice(0)).toEqual(["begun", "durable 1", "blocking write", "durable 2"]);
  await bench.append(2_000);
  await bench.append(2_000);
  await bench.finish();
  expect(bench.said.splice(0)).toEqual(["begun", "begun", "durable 3"]);
  await bench.finish();
  bench.isDiskBusy = true;
  await bench.append();
  expect(bench.said).toEqual(["durable 4", "begun"]);
});

test("closing waits for the running write, even after the log was abandoned", async () => {
  const bench = new Bench(0);
  await bench.append();
  bench.log.abandon();
  const closed = bench.log.close();
  await bench.settle();
  expect(bench.said).toEqual(["begun"]);
  await bench.finish();
  await closed;
  expect(bench.said).toEqual(["begun", "closed"]);
});
