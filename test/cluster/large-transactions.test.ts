// A transaction holds two values of 1 MiB and 256 KiB beside them, whatever bytes they have.
import { afterAll, beforeAll, describe, test } from "vitest";
import { fitsOlderLines } from "../../shared/model/value.ts";
import { type Filling, FILLINGS, expectCommitted, largestPairs } from "../support/large-transactions.ts";
import { LONG } from "../support/long.ts";
import { Doors, WRITERS } from "../support/value-paths.ts";

const WORST: Filling = "control characters";
const ALL = Object.keys(FILLINGS) as Filling[];

describe("the largest transaction is committed", () => {
  let doors: Doors;
  beforeAll(async () => {
    doors = await Doors.start({ nodes: 1 });
  });
  afterAll(() => doors.close());

  const writers = Object.entries(WRITERS).filter(([, { takes }]) => takes === "transaction");
  const cases = writers.flatMap(([name, writer], at) =>
    (LONG ? ALL : [WORST, ALL[at % (ALL.length - 1)] as Filling]).map((filling) => ({ name, writer, filling })),
  );
  let partitions = 0;

  test.each(cases)("by $name, with $filling", async ({ name, writer, filling }) => {
    const pairs = largestPairs(`p${++partitions}~`, filling);
    await writer.write(doors, pairs);
    const stored = pairs.map(([key, value]) => {
      const isTakenForBytes = name === "shell atomic" && typeof value === "string" && !fitsOlderLines(value);
      return [key, isTakenForBytes ? Buffer.from(value) : value] as const;
    });
    await expectCommitted(doors.kv, stored);
  });
});
