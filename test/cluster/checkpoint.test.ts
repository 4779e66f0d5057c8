// A checkpoint moves writes from the log to the table (LMDB). This takes 140 MB of data, so it runs
// only under `npm run test:long`. test/storage-node/engine has faster tests of checkpoints.
import { existsSync } from "node:fs";
import path from "node:path";
import { afterEach, expect } from "vitest";
import { connect } from "../../shared/client/client.ts";
import { PATIENT } from "../support/patient.ts";
import { until } from "../support/polling.ts";
import { closeEverything, expectFilled, fill } from "../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../support/processes/cluster-process.ts";
import { longTest } from "../support/long.ts";

const SMALL = 5_000;
/** A node starts a checkpoint after 128 MiB of new data. */
const LARGE = 140;
const LARGE_BYTES = 1_000_000;
const largeValue = (index: number): string => `${index}`.padEnd(LARGE_BYTES, ".");

afterEach(() => closeEverything());

longTest("data that a checkpoint moved to the table can be overwritten, and read after a restart", async () => {
  const cluster = await ClusterProcess.start({ nodes: 1 });
  await fill(cluster, SMALL);
  const kv = await connect(cluster.address, PATIENT);
  for (let index = 0; index < LARGE; index++) await kv.put(`large:${index}`, largeValue(index));
  // A node removes its first log file when the table holds everything in it.
  const firstLog = path.join(cluster.dataOf("A"), "log-0000000001");
  await until("a checkpoint", () => Promise.resolve(existsSync(firstLog) ? undefined : true));
  await fill(cluster, SMALL);

  await cluster.killAll();
  await cluster.startAll();
  await cluster.healthy();
  await expectFilled(cluster, SMALL);
  for (let index = 0; index < LARGE; index++) {
    expect((await kv.get(`large:${index}`))?.text() === largeValue(index), `large:${index}`).toBe(true);
  }
  await kv.close();
});
