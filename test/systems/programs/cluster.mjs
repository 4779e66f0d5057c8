// A test cluster whose coordinator is its third voter.
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { tmpdir } from "node:os";
import { startCluster } from "holdfast/testing";
import { command, PATIENT, report } from "./holdfast.mjs";

/** A run that was killed may have left files. */
const earlier = new Set(readdirSync(tmpdir()));
const cluster = await startCluster({ nodes: 2, electionTimeoutMs: PATIENT.timeoutMs });
const kv = await cluster.connect(PATIENT);
await kv.put("apple", "1");

let answering = 0;
const deadline = Date.now() + 2 * PATIENT.timeoutMs;
while (answering < 3) {
  const { output } = await command("runtime", ["status", "--json", "--connect", cluster.addresses[0]]);
  assert(Date.now() < deadline, `the third voter does not answer: ${output}`);
  answering = (JSON.parse(output).voters ?? []).filter(({ answers }) => answers).length;
}
// Without the coordinator's vote, one node is no majority, and no new leader can be elected.
await cluster.stopNode("B");
await cluster.stopLeader();
await cluster.startCoordinator();
const later = await cluster.connect(PATIENT);
await cluster.startNode("B");
const apple = (await later.get("apple")).text();
await cluster.close();
report({ apple, left: readdirSync(tmpdir()).filter((name) => name.startsWith("holdfast-") && !earlier.has(name)) });
