// Slot counts while the background count lags behind the writes. Writes, wipes and purges continue
// during checkpoints.
import { expect, test, vi } from "vitest";
import { type Incarnation, ZERO } from "../../../shared/model/record.ts";
import { BackgroundTask } from "../../../storage-node/engine/background-task.ts";
import { Checkpoint, type CheckpointOptions } from "../../../storage-node/engine/table/checkpoint.ts";
import { RecordWriter, writeBody } from "../../../storage-node/engine/codec.ts";
import { blankControlState, slotState, applyRecord } from "../../../storage-node/engine/control-state.ts";
import { ENGINE_LIMITS } from "../../../storage-node/engine/engine.ts";
import { RegisterStore } from "../../../storage-node/engine/register-store.ts";
import type { GuardedTable } from "../../../storage-node/engine/table/guarded-table.ts";
import { recount, SLOT, value, write } from "../../contract/engine-fixtures.ts";
import { DiskHarness, openTable, removeDirectory, temporaryDirectory } from "../../support/engine/harness.ts";
import { LONG } from "../../support/long.ts";
import { seededRandom } from "../../support/random.ts";
import { followFakeTime } from "../../support/fake-time.ts";

const SLOTS_USED = [7, 8];
const KEYS = 60;

/** Random changes of a store that is not counted unless a step says so. */
class Subject {
  readonly control = blankControlState("i-1" as Incarnation);
  readonly registers: RegisterStore;
  readonly #checkpoint: Checkpoint;
  readonly #pick: (count: number) => number;
  #changes = 0;

  constructor(table: GuardedTable, seed: number) {
    const random = seededRandom(seed);
    this.#pick = (count) => Math.floor(random() * count);
    const purged = (slot: number) => slotState(this.control, slot).purged;
    this.registers = new RegisterStore(table, { summaries: table.readState().summaries, purged, newestInTable: ZERO });
    const options = {
      table,
      registers: this.registers,
      summaries: table.readState().summaries,
      space: { checkpointScale: 1, writeSucceeded: () => undefined },
      limits: { ...ENGINE_LIMITS, transactionOperationsMax: 16 },
      backlog: () => 1,
      now: () => 0,
      committed: () => Promise.resolve(this.change(this.#pick(20))),
    };
    this.#checkpoint = new Checkpoint(options as unknown as CheckpointOptions);
  }

  change(times: number): void {
    for (let n = 0; n < times; n++) this.#changeOnce();
  }

  async checkpoint(): Promise<void> {
    const meta = { control: this.control, applied: 1, batch: 1, position: 1 };
    await this.#checkpoint.run(this.registers.rotate(), meta);
    this.registers.dropImmutable();
  }

  #changeOnce(): void {
    const n = ++this.#changes;
    const slot = SLOTS_USED[this.#pick(SLOTS_USED.length)] as number;
    const key = `key ${this.#pick(KEYS)}`;
    const roll = this.#pick(100);
    if (roll < 2) {
      const role = { type: "role", slots: [slot], role: "incoming", stamp: [1, n], wipe: true } as const;
      applyRecord(this.registers, this.control, role);
    } else if (roll < 5) {
      applyRecord(this.registers, this.control, { type: "purge", slot, upTo: [1, Math.max(0, n - this.#pick(50))] });
    } else if (roll < 10) applyRecord(this.registers, this.control, { type: "remove", slot, keys: [key, "never"] });
    else if (roll < 13) this.registers.count(() => true);
    else if (roll < 15) this.registers.purges.work(() => true);
    else if (roll < 17) this.registers.summary(slot);
    else {
      const writer = new RecordWriter(256);
      const expiresAt = this.#pick(4) === 0 ? 2 ** 41 + n : 0;
      writeBody(writer, { ...value(n, this.#pick(4) === 0 ? null : "v".repeat(this.#pick(30))), expiresAt });
      this.registers.write(slot, key, { bytes: writer.buffer, start: 0, end: writer.length });
    }
  }

  expectRight(where: string): void {
    this.registers.purges.work(() => false);
    expect(
      this.registers.count(() => false),
      where,
    ).toBe(true);
    expect(this.registers.uncounted, where).toBe(0);
    for (const slot of SLOTS_USED) {
      const expected = recount(this.registers.list(slot, undefined, 10 * KEYS), slotState(this.control, slot).purged);
      const { keys, tombstones, bytes } = expected;
      expect(this.registers.counts(slot), where).toMatchObject({ keys, tombstones, bytes });
      expect(this.registers.summary(slot), where).toEqual(expected);
    }
  }
}

test("counts equal a full listing, however far the background was at each checkpoint", async () => {
  for (let seed = 1; seed <= (LONG ? 25 : 8); seed++) {
    const directory = await temporaryDirectory();
    const table = await openTable(directory);
    const subject = new Subject(table, seed);
    for (let round = 0; round < 6; round++) {
      subject.change(100);
      if (round % 2 === 0) subject.expectRight(`seed ${seed}, round ${round}`);
      await subject.checkpoint();
      if (round % 3 === 0) subject.expectRight(`seed ${seed}, after checkpoint ${round}`);
    }
    subject.expectRight(`seed ${seed}, end`);
    await subject.checkpoint();
    expectSameOnDisk(table, `seed ${seed}, on disk`);
    await table.close();
    await removeDirectory(directory);
  }
});

/** A restart begins with the summaries in the table. */
function expectSameOnDisk(table: GuardedTable, where: string): void {
  const reopened = new RegisterStore(table, {
    summaries: table.readState().summaries,
    purged: () => ZERO,
    newestInTable: ZERO,
  });
  for (const slot of SLOTS_USED) {
    const { keys, tombstones, bytes } = recount(reopened.list(slot, undefined, 10 * KEYS), ZERO);
    expect(reopened.counts(slot), where).toMatchObject({ keys, tombstones, bytes });
  }
}

test("a start looks up no key, and the counts follow on request", async () => {
  const harness = await DiskHarness.open();
  const records = Array.from({ length: 100 }, (_, n) => write(`key ${n}`, value(n + 1)));
  await harness.settled(harness.engine.append(records));
  await harness.crash();
  await harness.reopen();
  expect(harness.engine.uncounted).toBe(100);
  await harness.counted();
  expect(harness.engine.uncounted).toBe(0);
  expect(harness.engine.counts(SLOT).keys).toBe(100);
  await harness.dispose();
});

test("a large backlog is counted in a fifth of the time, and at once if a caller waits", async () => {
  followFakeTime();
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "setImmediate", "clearImmediate", "Date"] });
  try {
    let left = 10_000;
    let workedMs = 0;
    const task = {
      restFactor: 4,
      isPending: () => left > 0,
      work: (isOver: () => boolean): boolean => {
        while (left > 0) {
          left--;
          workedMs += 0.5;
          if (isOver()) return false;
        }
        return true;
      },
    };
    const count = new BackgroundTask(
      task,
      () => Date.now() + workedMs,
      () => undefined,
    );
    count.start();
    await vi.advanceTimersByTimeAsync(800);
    expect(workedMs).toBeGreaterThan(150);
    expect(workedMs).toBeLessThan(250);
    const finished = count.finished(10_000);
    await vi.advanceTimersByTimeAsync(5_000);
    await finished;
    expect(left).toBe(0);
  } finally {
    vi.useRealTimers();
  }
});

test("no caller waits for the counts of an engine that closes, or whose table is damaged", async () => {
  const failures: Error[] = [];
  const damage = new Error("damaged");
  let isDamaged = false;
  const task = {
    restFactor: 4,
    isPending: () => true,
    work: (): boolean => {
      if (isDamaged) throw damage;
      return false;
    },
  };
  const start = (): BackgroundTask => {
    const count = new BackgroundTask(
      task,
      () => 0,
      (error) => failures.push(error),
    );
    count.start();
    return count;
  };
  const closed = start();
  const waiting = closed.finished(60_000);
  closed.stop();
  await waiting;
  const damaged = start();
  isDamaged = true;
  await damaged.finished(60_000);
  expect(failures).toEqual([damage]);
});
