// During a rolling upgrade, a standby forwards the requests of web pages to a leader of the other
// release.
import { afterEach, expect, test } from "vitest";
import { PATIENT_FLAGS } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { closeClusters, ClusterProcess } from "../../support/processes/cluster-process.ts";
import { killNodes, startProgram } from "../../support/processes/node-process.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";

afterEach(async () => {
  await killNodes();
  await closeClusters();
});

test.skipIf(!hasReleases())("a standby forwards to a leader of the previous release, and the reverse", async () => {
  const [oldHttp, newHttp, port] = [await freePort(), await freePort(), await freePort()];
  const cluster = await ClusterProcess.start({ nodes: 1, http: oldHttp, build: buildRelease(PREVIOUS_RELEASE) });
  const ports = ["--port", String(port), "--http", String(newHttp)];
  const args = ["serve", ...ports, "--cluster-file", "standby.json", "--join", cluster.address, ...PATIENT_FLAGS];
  await startProgram("runtime", args, cluster.folder).ready;
  await cluster.standbys(1);
  await expectForwarding(newHttp, cluster.address, "old");
  const put = await fetch(`http://127.0.0.1:${newHttp}/keys/plum`, { method: "PUT", body: "1", redirect: "manual" });
  expect(put.status).toBe(200);
  await cluster.call({ op: "stepdown" });
  await expectForwarding(oldHttp, `127.0.0.1:${port}`, "new");
});

/** @param http The port of the standby. @param stream A new one */
async function expectForwarding(http: number, leader: string, stream: string): Promise<void> {
  /** Reads an answer until it has the text. */
  const expectText = async (text: string, method: string, target: string, body?: object): Promise<void> => {
    const headers = { "sec-fetch-site": "same-origin", ...(body && { "content-type": "application/json" }) };
    const parts = { method, headers, body: body ? JSON.stringify(body) : null, redirect: "manual" } as const;
    const answer = await fetch(`http://127.0.0.1:${http}${target}`, parts);
    let received = "";
    for await (const chunk of answer.body ?? []) if ((received += Buffer.from(chunk).toString()).includes(text)) break;
    expect(received, `${method} ${target}`).toContain(text);
  };
  await soon(() => expectText(`"leader":{"address":"${leader}"`, "GET", "/admin/status"));
  await expectText('"role":"leader"', "GET", "/admin/status");
  await expectText('"version"', "PUT", "/keys/apple", { value: "red" });
  await expectText('"version"', "POST", "/atomic", { changes: [{ op: "put", key: "pear", value: "green" }] });
  await expectText('"value":"green"', "POST", "/batch", { operations: [{ op: "get", key: "pear" }] });
  await expectText('"value":"red"', "GET", "/watch");
  await expectText('"id":1', "POST", `/streams/${stream}`, { item: "tea" });
  await expectText('data: {"item":"tea"}', "GET", `/streams/${stream}?after=0`);
  await expectText('"phase"', "POST", "/admin/repair");
  await expectText("event: state", "GET", "/console/events");
}
