// Power cuts. The real engine runs on a simulated disk that loses or tears writes that were not
// synced, which `kill -9` never does.
//
// Some lives end with a failed write instead: the next process still reads the new bytes, and the
// next power cut removes them.
//
// After each cut the engine must open. It must have the first records that were appended, up to
// some point, and all among them that were acknowledged or that an earlier start has found.
// That point is never within one append (T15).
//
// POWER_CUTS sets the number of cuts, and SEED the first seed.
import { copyFile, mkdir } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { openDiskEngine } from "../../../storage-node/engine/disk-engine.ts";
import type { DiskEngine } from "../../../storage-node/engine/disk-engine.ts";
import type { WalRecord } from "../../../storage-node/engine/engine.ts";
import { NotOnDiskError, SimulatedFiles } from "../../support/engine/files.ts";
import { LONG } from "../../support/long.ts";
import { removeDirectory, Reports, SMALL_LIMITS, temporaryDirectory } from "../../support/engine/harness.ts";
import { EngineModel, randomRecord } from "../../support/engine/model.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";

const CUTS = Number(process.env["POWER_CUTS"] ?? (LONG ? 45 : 15));
const CUTS_PER_SEED = 5;

const LIMITS = {
  ...SMALL_LIMITS,
  segmentBytesFirst: 4096,
  segmentBytesMax: 16 * 1024,
  batchBytesMax: 4096,
  walBytesMax: 48 * 1024,
  memtableBytesMax: 16 * 1024,
  transactionOperationsMax: 24,
};

/**
 * The directories of a machine that restarts after each cut, and a copy of the table after its last
 * transaction.
 */
class Machine {
  readonly #root: string;
  #life = 0;
  #snapshot: string | undefined;
  #snapshots = 0;

  constructor(root: string) {
    this.#root = root;
  }

  get directory(): string {
    return join(this.#root, `life-${this.#life}`);
  }

  /** Makes a new directory with the table that survived. */
  async restart(): Promise<void> {
    this.#life++;
    await mkdir(join(this.directory, "table"), { recursive: true });
    if (this.#snapshot) await copyFile(this.#snapshot, join(this.directory, "table", "data.mdb"));
  }

  async tableCommitted(): Promise<void> {
    const copy = join(this.#root, `snapshot-${++this.#snapshots % 2}.mdb`);
    await copyFile(join(this.directory, "table", "data.mdb"), copy);
    this.#snapshot = copy;
  }
}

async function run(seed: number): Promise<{ cuts: number; tailsCut: number; commits: number }> {
  const random = seededRandom(seed);
  const root = await temporaryDirectory();
  const machine = new Machine(root);
  let files = new SimulatedFiles(seed);
  let history: WalRecord[] = [];
  let acknowledged = 0;
  const continued = new WeakSet<WalRecord>();
  const totals = { cuts: 0, tailsCut: 0, commits: 0 };
  await machine.restart();
  try {
    for (let life = 0; life <= CUTS_PER_SEED; life++) {
      const reports = new Reports();
      const where = `seed ${seed}, life ${life}`;
      const cutAt = 3 + Math.floor(random() ** 2 * 400);
      let survivors: SimulatedFiles | undefined;
      const current = files;
      const doesFail = random() < 0.3;
      const cut = (): void => {
        survivors ??= current.cut();
      };
      const open = async (): Promise<DiskEngine> =>
        openDiskEngine({
          directory: machine.directory,
          files: current,
          // Half of the runs write in the background only. Then more is appended during each write.
          limits: { ...LIMITS, ...(seed % 2 === 0 && { blockingBytesMax: 0 }) },
          events: reports.events,
          tableCommitted: async () => {
            if (survivors) return;
            totals.commits++;
            await machine.tableCommitted();
            if (random() < 0.03 && life < CUTS_PER_SEED) cut();
          },
        });
      current.before = (operation, _name, index) => {
        if (index < cutAt || life === CUTS_PER_SEED || survivors) return undefined;
        if (!doesFail) cut();
        return doesFail && operation === "write" ? new NotOnDiskError("the disk has failed") : undefined;
      };
      const engine = await open().catch((error: unknown) => {
        if (error instanceof NotOnDiskError) survivors ??= current.killed();
        if (!survivors) throw error;
        return undefined;
      });
      if (engine) {
        expect(engine.position, where).toBeGreaterThanOrEqual(acknowledged);
        expect(engine.position, where).toBeLessThanOrEqual(history.length);
        history = history.slice(0, engine.position);
        expect(continued.has(history.at(-1)!), `${where}: an append is torn`).toBe(false);
        if (engine.tailCut) totals.tailsCut++;
        await engine.purged(10_000);
        EngineModel.of(history).matches(engine, where, { recovered: true });
        acknowledged = engine.position;
        if (life === CUTS_PER_SEED) {
          await engine.close();
          break;
        }
        while (!survivors) {
          const batch = Array.from({ length: 1 + Math.floor(random() * 6) }, (_, n) =>
            randomRecord(random, history.length + n + 1),
          );
          history.push(...batch);
          for (const record of batch.slice(0, -1)) continued.add(record);
          engine.append(batch);
          // Commits of the table are slow compared with the simulated files. So wait for one at
          // times.
          if (random() < 0.05) await engine.checkpoint();
          await new Promise((resolve) => setImmediate(resolve));
          if (reports.failures.length > 0) survivors ??= current.killed();
        }
        acknowledged = Math.max(acknowledged, reports.durable);
        await engine.crash();
      }
      totals.cuts++;
      const before = machine.directory;
      await machine.restart();
      if (!survivors) throw new Error("the engine stopped without a power cut");
      files = survivors.moved(before, machine.directory);
    }
  } finally {
    await removeDirectory(root);
  }
  return totals;
}

test(`after each of at least ${CUTS} power cuts the engine opens, and has every acknowledged write`, async () => {
  const totals = { cuts: 0, tailsCut: 0, commits: 0 };
  // Few cuts tear a write, and which ones depends on the timing. So continue until one has.
  const isDone = (): boolean => totals.cuts >= CUTS && (totals.tailsCut > 0 || totals.cuts >= 10 * CUTS);
  for (let seed = SEED; !isDone(); seed++) {
    const { cuts, tailsCut, commits } = await run(seed);
    totals.cuts += cuts;
    totals.tailsCut += tailsCut;
    totals.commits += commits;
  }
  console.log(`power cuts from seed ${SEED}: ${JSON.stringify(totals)}`);
  expect(totals.tailsCut, "some cuts tear a write").toBeGreaterThan(0);
  expect(totals.commits, "there are enough checkpoints").toBeGreaterThan(2 * totals.cuts);
}, 1_800_000);
