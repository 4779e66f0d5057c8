// A store of `open` takes shortcuts that a cluster does not have. No program may notice them.
// `PROGRAMS=500` sets the number of programs.
import fc from "fast-check";
import { expect, test, vi } from "vitest";
import { DiskEngine } from "../../../storage-node/engine/disk-engine.ts";
import { LONG, sizedBy } from "../../support/long.ts";
import { startCluster } from "../../support/test-cluster.ts";
import { opened, useDataDirectories } from "./folders.ts";
import { answersOf, programs } from "./programs.ts";

const PROGRAMS = Number(process.env["PROGRAMS"] ?? (LONG ? 100 : 5));

useDataDirectories();

test("random programs give the same answers on open and on a cluster of three nodes", sizedBy("PROGRAMS"), async () => {
  const started = vi.spyOn(DiskEngine.prototype, "onDamage");
  const embedded = await opened();
  const engine = started.mock.contexts[0] as DiskEngine;
  await using cluster = await startCluster({ nodes: 3 });
  await using remote = await cluster.connect();
  let runs = 0;
  const property = fc.asyncProperty(programs, programs, async (...halves) => {
    const prefix = `run ${++runs}:`;
    for (const program of halves) {
      const expected = await answersOf(remote.prefix(prefix), program);
      expect(await answersOf(embedded.prefix(prefix), program)).toEqual(expected);
      await engine.checkpoint(); // so that the second half finds keys in the table
    }
  });
  await fc.assert(property, { numRuns: PROGRAMS });
});
