// During a rolling upgrade, a standby forwards the requests of web pages to a leader of the other
// release.
import { afterEach, expect, test } from "vitest";
import { soon } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { closeClusters, ClusterProcess } from "../../support/processes/cluster-process.ts";
import { killNodes, startProgram } from "../../support/processes/node-process.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";

afterEach(async () => {
  await killNodes();
  await closeClusters();
});

test.skipIf(!hasReleases()).each(["standby", "leader"])("with a %s of the previous release", async (older) => {
  const buildOf = (role: string) => (role === older ? buildRelease(PREVIOUS_RELEASE) : undefined);
  const cluster = await ClusterProcess.start({ nodes: 1, http: await freePort(), build: buildOf("leader") });
  const [port, http] = [String(await freePort()), String(await freePort())];
  const args = ["serve", "--port", port, "--http", http, "--cluster-file", "standby.json", "--join", cluster.address];
  await startProgram("runtime", args, cluster.folder, [], buildOf("standby")).ready;
  /** Reads an answer until it has the text. */
  const expectText = async (text: string, method: string, target: string, body?: object): Promise<void> => {
    const headers = { "sec-fetch-site": "same-origin", ...(body && { "content-type": "application/json" }) };
    const parts = { method, headers, body: body ? JSON.stringify(body) : null, redirect: "manual" } as const;
    const answer = await fetch(`http://127.0.0.1:${http}${target}`, parts);
    let received = "";
    for await (const chunk of answer.body ?? []) if ((received += Buffer.from(chunk).toString()).includes(text)) break;
    expect(received, `${method} ${target}`).toContain(text);
  };
  await soon(() => expectText('"role":"leader"', "GET", "/admin/status"));
  await expectText('"version"', "PUT", "/keys/apple", { value: "red" });
  await expectText('"version"', "POST", "/atomic", { changes: [{ op: "put", key: "pear", value: "green" }] });
  await expectText('"value":"green"', "POST", "/batch", { operations: [{ op: "get", key: "pear" }] });
  await expectText('"value":"red"', "GET", "/watch");
  await expectText('"id":1', "POST", "/streams/feed", { item: "tea" });
  await expectText('data: {"item":"tea"}', "GET", "/streams/feed?after=0");
  await expectText('"phase"', "POST", "/admin/repair");
  await expectText("event: state", "GET", "/console/events");
});
