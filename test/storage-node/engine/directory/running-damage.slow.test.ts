// The generator of damage under a running engine: a random history, damage to one or two files, a
// scrub, more writes, and a restart. Nothing that was confirmed is lost, and damage to bytes that
// are in use is reported. `DAMAGES=1000` sets the number of damages.
//
// LMDB maps its two files, so damage can end the process. Its lock file is damaged before the restart.
import fs from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { expect, test } from "vitest";
import { SLOTS } from "../../../../shared/limits.ts";
import { readBatch } from "../../../../storage-node/engine/wal/format.ts";
import { segmentNumber } from "../../../../storage-node/engine/wal/segments.ts";
import { DiskHistory } from "../../../support/engine/disk-history.ts";
import { DiskHarness, SMALL_LIMITS } from "../../../support/engine/harness.ts";
import { LONG, sizedBy } from "../../../support/long.ts";
import { until } from "../../../support/polling.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";

const DAMAGES = Number(process.env["DAMAGES"] ?? (LONG ? 100 : 15));
const LIMITS = { ...SMALL_LIMITS, transactionOperationsMax: 400, checkedAtStartBytesMax: 0, spaceRetryMs: 10 };
const SMALL_FILES = ["format.json", "table/state", "table/scrub", "table/starts"];

function contentOf(file: string): Buffer {
  return fs.existsSync(file) ? fs.readFileSync(file) : Buffer.alloc(0);
}

function batchesEnd(bytes: Buffer, segment: number): number {
  for (let offset = 0; ;) {
    const found = readBatch(bytes, offset, segment);
    if (found.kind !== "batch") return offset;
    offset = found.next;
  }
}

class Trial {
  readonly steps: string[] = [];
  readonly #history: DiskHistory;
  readonly #harness: DiskHarness;
  readonly #bytesMax: number;

  constructor(history: DiskHistory, harness: DiskHarness) {
    this.#history = history;
    this.#harness = harness;
    this.#bytesMax = this.#oneOf([100, 3_000, 150_000]);
  }

  /** @returns the outcome */
  async run(): Promise<string> {
    const harness = this.#harness;
    for (let rounds = this.#history.below(5); rounds > 0; rounds--) await this.#grow();
    await harness.engine.checkpointed();
    await harness.engine.checkpointed(); // the writes beside the first may have made another due
    await until("the next segment", () => this.#isPrepared());
    harness.messages.length = 0;
    const count = this.#oneOf([0, 1, 1, 1, 1, 1, 1, 2, 2, 2]);
    const isInUse = this.#targets(count)
      .map(({ name, isNeeded }) => this.#damage(name) && isNeeded)
      .includes(true);
    const isBusy = this.#history.random() < 0.3;
    harness.engine.scrub();
    if (isBusy) for (let round = 0; round < 3; round++) await this.#write();
    await until("the scrub", () => harness.engine.scrubbedSlots === SLOTS);
    const isFound = harness.messages.some((message) => message.includes("damaged"));
    expect(harness.engine.damage).toBeUndefined();
    if (this.#history.random() < 0.6) await this.#write();
    await this.#restart();
    // A checkpoint may replace the file before the scrub reads it.
    if (isInUse && !isBusy) expect(isFound).toBe(true);
    if (count === 0) expect(isFound).toBe(false);
    return isFound ? "mended" : "harmless";
  }

  async #restart(): Promise<void> {
    const harness = this.#harness;
    await (this.#history.random() < 0.5 ? harness.crash() : harness.close());
    if (this.#history.random() < 0.3) this.#damage(this.#oneOf(["table/lock.mdb", "table/scrub"]));
    await harness.reopen();
    const { engine } = harness;
    const lost = [...this.#history.registers()].filter(
      ([slot, key, record]) => !isDeepStrictEqual(engine.read(slot, key), record),
    );
    expect(lost.map(([, key]) => key)).toEqual([]);
    expect([engine.damage, harness.reported.failures]).toEqual([undefined, []]);
  }

  async #grow(): Promise<void> {
    const harness = this.#harness;
    await this.#write();
    const step = this.#oneOf(["write", "write", "write", "checkpoint", "checkpoint", "restart", "torn write"]);
    this.steps.push(step);
    if (step === "checkpoint") await harness.compact();
    if (step !== "restart" && step !== "torn write") return;
    await harness.engine.checkpointed();
    await harness.crash();
    const last = this.#segments().findLast(({ end }) => end > 0);
    if (step === "torn write" && last)
      fs.writeFileSync(last.file, contentOf(last.file).fill(7, last.end + 8, last.end + 32));
    await harness.reopen();
  }

  async #write(): Promise<void> {
    const history = this.#history;
    for (let batches = 1 + history.below(4); batches > 0; batches--) {
      const size = (): number | null => (history.random() < 0.2 ? null : history.size(this.#bytesMax));
      const records = Array.from({ length: 1 + history.size(30) }, () => history.write(history.below(300), size()));
      await history.apply(this.#harness, records);
    }
  }

  #segments(): { name: string; file: string; number: number; end: number }[] {
    const { directory } = this.#harness;
    return fs.readdirSync(directory).flatMap((name) => {
      const [file, number] = [join(directory, name), segmentNumber(name)];
      return number === undefined ? [] : [{ name, file, number, end: batchesEnd(contentOf(file), number) }];
    });
  }

  /** Until then, the engine renames files. */
  #isPrepared(): boolean {
    const { directory } = this.#harness;
    const names = fs.readdirSync(directory).filter((name) => segmentNumber(name) !== undefined);
    const last = names.sort().at(-1);
    if (last === undefined) return false;
    return readBatch(contentOf(join(directory, last)), 0, segmentNumber(last) as number).kind === "end";
  }

  #targets(count: number): { name: string; isNeeded: boolean }[] {
    const state = contentOf(join(this.#harness.directory, "table/state")).toString();
    const applied = Number(/"applied":(\d+)/.exec(state)?.[1]);
    expect(applied).not.toBeNaN();
    const logs = this.#segments().map(({ name, number }) => ({ name, isNeeded: number > applied }));
    const others = SMALL_FILES.map((name, place) => ({ name, isNeeded: place < 2 }));
    const draw = (): (typeof logs)[number] =>
      this.#oneOf(logs.length > 0 && this.#history.random() < 0.75 ? logs : others);
    return [...new Set(Array.from({ length: count }, draw))];
  }

  /** @returns whether it has changed data, and not only what follows the last batch */
  #damage(name: string): boolean {
    const history = this.#history;
    const file = join(this.#harness.directory, name);
    const before = contentOf(file);
    if (before.length === 0) return false;
    const segment = segmentNumber(name);
    const used = segment === undefined ? before.length : batchesEnd(before, segment);
    const places = [history.below(used), history.below(used), history.below(32), used + history.below(40), 0];
    const at = Math.min(this.#oneOf(places), before.length - 1);
    const kind = this.#oneOf(["flip", "flip", "zero", "truncate", "delete"]);
    this.steps.push(`${kind} ${name} at ${at} of ${used}`);
    const bytes = Buffer.from(before);
    if (kind === "flip") bytes[at]! ^= 1 << history.below(8);
    else bytes.subarray(at, at + 1 + history.size(8_192)).fill(0);
    if (kind === "delete") fs.rmSync(file);
    else if (kind === "truncate") fs.truncateSync(file, at);
    else fs.writeFileSync(file, bytes, { flag: "r+" });
    return !contentOf(file).subarray(0, used).equals(before.subarray(0, used));
  }

  #oneOf<Choice>(choices: readonly Choice[]): Choice {
    return choices[this.#history.below(choices.length)] as Choice;
  }
}

test(`${DAMAGES} random damages under a running engine lose nothing after a scrub`, sizedBy("DAMAGES"), async () => {
  const outcomes: Record<string, number> = {};
  const failures: string[] = [];
  for (let number = 0; number < DAMAGES && failures.length < 10; number++) {
    const harness = await DiskHarness.open({ limits: LIMITS });
    const trial = new Trial(new DiskHistory(seededRandom(SEED * 7_919 + number)), harness);
    const outcome = await trial.run().catch((error: Error) => {
      failures.push(`damage ${number} of seed ${SEED} (${trial.steps.join(", ")}): ${error.message}`);
      return "failed";
    });
    outcomes[outcome] = (outcomes[outcome] ?? 0) + 1;
    await harness.dispose();
  }
  console.log(`${DAMAGES} damages: ${JSON.stringify(outcomes)}`);
  expect(failures).toEqual([]);
});
