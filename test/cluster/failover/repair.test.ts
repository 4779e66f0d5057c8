// A node that missed thousands of writes is in sync again soon after its restart, because the
// leader keeps hints for it. HOLDFAST_MISSED sets the number of missed writes. The test prints how
// long the node needed.
import { afterEach, expect, test } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { closeEverything } from "../../support/processes/cluster-checks.ts";
import { ClusterProcess } from "../../support/processes/cluster-process.ts";

const MISSED = Number(process.env["HOLDFAST_MISSED"] ?? 3_000);
const AT_ONCE = 500;

afterEach(() => closeEverything());

test(`C9: a node that missed ${MISSED} writes is in sync again after its restart`, async () => {
  const cluster = await ClusterProcess.start();
  const client = await connect(cluster.addresses, PATIENT);
  try {
    await cluster.kill("C");
    for (let start = 0; start < MISSED; start += AT_ONCE) {
      const count = Math.min(AT_ONCE, MISSED - start);
      await Promise.all(
        Array.from({ length: count }, async (_, index) => await client.put(`key ${start + index}`, "x")),
      );
    }
    await cluster.startNode("C");
    const startedAt = process.hrtime.bigint();
    await until("C to be in sync", async () => {
      const node = (await cluster.call({ op: "status" })).nodes.find(({ id }) => id === "C");
      return node?.behindMs === null && node.keys === MISSED ? node : undefined;
    });
    const ms = Number(process.hrtime.bigint() - startedAt) / 1e6;
    process.stdout.write(`in sync ${Math.round(ms)} ms after it answered, ${MISSED} writes missed\n`);
    expect((await cluster.call({ op: "repair" })).keysRepaired).toBe(0);
  } finally {
    await client.close();
  }
});
