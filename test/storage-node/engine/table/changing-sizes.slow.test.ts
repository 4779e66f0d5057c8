// A large value needs consecutive pages, and LMDB never moves one. So the file could grow for ever
// while its free pages are scattered.
import { statSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { value, write } from "../../../contract/engine-fixtures.ts";
import { DiskHarness } from "../../../support/engine/harness.ts";
import { LONG } from "../../../support/long.ts";
import { seededRandom } from "../../../support/random.ts";
import { SEED } from "../../../support/seed.ts";

const PAIRS = 50;
const CHECKPOINTS = LONG ? 240 : 80;
const WRITTEN_PAIRS = 10;
const BYTES_MAX = 300_000;

test("the table stays below three times its data while values grow and shrink", async () => {
  const random = seededRandom(SEED);
  const harness = await DiskHarness.open({ limits: { freeBytesMin: 0, mapBytes: 2 ** 32 } });
  onTestFinished(() => harness.dispose());
  let version = 0;
  for (let checkpoint = 0; checkpoint < CHECKPOINTS; checkpoint++) {
    // The two values of a pair always add up to the same size.
    const records = Array.from({ length: WRITTEN_PAIRS }).flatMap(() => {
      const [pair, bytes] = [Math.floor(random() * PAIRS), Math.floor(BYTES_MAX ** random())];
      const sizes = random() < 0.5 ? [bytes, BYTES_MAX - bytes] : [BYTES_MAX - bytes, bytes];
      return sizes.map((size, half) => write(`${pair} ${half}`, value(++version, "x".repeat(size))));
    });
    await harness.settled(harness.engine.append(records));
    await harness.compact();
  }
  const { size } = statSync(join(harness.directory, "table", "data.mdb"));
  expect(size / (PAIRS * BYTES_MAX)).toBeGreaterThan(1);
  expect(size / (PAIRS * BYTES_MAX)).toBeLessThan(3);
});
