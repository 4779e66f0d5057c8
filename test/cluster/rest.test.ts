// The HTTP API with real processes: its port, redirects from a standby, a clean stop, and which
// processes load the HTTP library.
import { once } from "node:events";
import fs from "node:fs";
import { connect } from "node:net";
import path from "node:path";
import { text } from "node:stream/consumers";
import { expect, test } from "vitest";
import { LONG, longTest } from "../support/long.ts";
import { PATIENT_FLAGS } from "../support/patient.ts";
import { freePort } from "../support/ports.ts";
import { type NodeProcess, startNode, startProgram } from "../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../support/processes/own-folder.ts";

useOwnFolders();

interface Serving {
  readonly coordinator: NodeProcess;
  readonly http: string;
  readonly role: string;
}

async function serve(name: string, ...more: string[]): Promise<Serving> {
  const port = String(await freePort());
  const args = ["serve", "--port", port, "--cluster-file", `${name}/cluster.json`, ...PATIENT_FLAGS, ...more];
  const coordinator = startProgram("runtime", args, folder);
  const { line } = await coordinator.ready;
  const [, http = "", role = ""] = /^runtime listening on 127\.0\.0\.1:\d+ http=(\d+|off) role=(\w+)$/.exec(line) ?? [];
  return { coordinator, http, role };
}

const url = ({ http }: Serving, target: string): string => `http://127.0.0.1:${http}${target}`;

// up/usual-ports.test.ts has the default port.
test("the ready line shows the given HTTP port, or off; one that is in use ends the start", async () => {
  const given = String(await freePort());
  const first = await serve("first", "--http", given);
  expect([first.http, first.role]).toEqual([given, "new"]);
  expect((await fetch(url(first, "/livez"))).status).toBe(200);
  expect((await serve("second", "--no-http")).http).toBe("off");
  const args = ["serve", "--port", String(await freePort()), "--http", given, "--cluster-file", "third/cluster.json"];
  const { code, stdout, stderr } = await startProgram("runtime", args, folder).ended;
  expect([code, stdout]).toEqual([1, ""]);
  expect(stderr).toContain(`127.0.0.1:${given} is already in use; stop the process`);
});

test("--read-cache 0 disables the cache, and a number over 1024 is a usage error", async () => {
  const wrong = startProgram("runtime", ["serve", "--read-cache", "2000"], folder);
  const { code, stderr } = await wrong.ended;
  expect([code, stderr]).toEqual([2, expect.stringContaining("Expected a whole number from 0 to 1024.")]);
  const node = startNode(["0", "--data-dir", "node"], folder);
  const address = `127.0.0.1:${(await node.ready).port}`;
  const leader = await serve("first", "--http", String(await freePort()), "--read-cache", "0");
  const headers = { "content-type": "application/json" };
  await fetch(url(leader, "/admin/nodes"), { method: "POST", headers, body: JSON.stringify({ id: "A", address }) });
  await fetch(url(leader, "/keys/a"), { method: "PUT", headers, body: JSON.stringify({ value: "1" }) });
  for (let count = 0; count < 4; count++) expect((await fetch(url(leader, "/keys/a"))).status).toBe(200);
  expect(await (await fetch(url(leader, "/metrics"))).text()).toContain("\nkv_read_cache_hits_total 0\n");
});

async function leaderAndStandby(): Promise<{ readonly leader: Serving; readonly standby: Serving }> {
  const node = startNode(["0", "--data-dir", "node"], folder);
  const address = `127.0.0.1:${(await node.ready).port}`;
  const leader = await serve("leader", "--http", String(await freePort()));
  const headers = { "content-type": "application/json" };
  const added = await fetch(url(leader, "/admin/nodes"), {
    method: "POST",
    headers,
    body: JSON.stringify({ id: "A", address }),
  });
  expect(added.status).toBe(200);
  const standby = await serve("standby", "--http", String(await freePort()), "--join", address);
  expect(standby.role).toBe("standby");
  const status = async (): Promise<unknown> => (await fetch(url(leader, "/admin/status"))).json();
  await expect.poll(status).toMatchObject({ standbys: [expect.any(String)] });
  return { leader, standby };
}

test("C11: a standby forwards keys, redirects /admin, and leads after a stepdown; both end on SIGTERM", async () => {
  const { leader, standby } = await leaderAndStandby();
  const headers = { "content-type": "application/json" };
  const redirected = await fetch(url(standby, "/admin/where?key=a%2Fb"), { redirect: "manual" });
  expect([redirected.status, redirected.headers.get("location")]).toEqual([307, url(leader, "/admin/where?key=a%2Fb")]);
  const forwarded = await fetch(url(standby, "/keys/apple"), {
    method: "PUT",
    headers,
    body: '{"value":"123"}',
  });
  expect([forwarded.status, forwarded.url]).toEqual([200, url(standby, "/keys/apple")]);
  expect(((await (await fetch(url(leader, "/keys/apple"))).json()) as { value: string }).value).toBe("123");
  const handedOver = await fetch(url(standby, "/admin/stepdown"), { method: "POST" });
  expect([handedOver.status, handedOver.url]).toEqual([200, url(leader, "/admin/stepdown")]);
  const found = await fetch(url(leader, "/keys/apple"));
  expect([found.status, found.url]).toEqual([200, url(leader, "/keys/apple")]);
  const status = async (): Promise<unknown> => (await fetch(url(standby, "/admin/status"))).json();
  await expect.poll(status).toMatchObject({ standbys: [expect.any(String)] });
  leader.coordinator.child.kill("SIGTERM");
  expect(await leader.coordinator.ended).toMatchObject({ code: 0, signal: null });
  // A rolling restart would otherwise take the old process for the new one.
  if (LONG) expect(await status()).toMatchObject({ standbys: [] });
  standby.coordinator.child.kill("SIGTERM");
  expect(await standby.coordinator.ended).toMatchObject({ code: 0, signal: null });
});

test("on SIGTERM, a leader hands over before it drains its uploads, and then forwards them", async () => {
  const { leader, standby } = await leaderAndStandby();
  const upload = connect(Number(leader.http), "127.0.0.1");
  upload.write("PUT /keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n");
  await once(upload, "readable");
  leader.coordinator.child.kill("SIGTERM");
  await expect.poll(() => fetch(url(standby, "/admin/status"), { redirect: "manual" })).toHaveProperty("status", 200);
  upload.write("1");
  expect(await text(upload)).toContain("200 OK");
  expect(await (await fetch(url(standby, "/keys/a"))).json()).toMatchObject({ value: "1" });
  expect(await leader.coordinator.ended).toMatchObject({ code: 0, signal: null });
});

longTest("only a coordinator that serves HTTP loads the HTTP library", async () => {
  const hook = path.join(folder, "hook.cjs");
  const loaded =
    "process.on('exit', () => process.stderr.write(Object.keys(require.cache).some((file) => file.includes('fastify')) ? 'used' : 'none'));";
  fs.writeFileSync(hook, loaded);
  const spying = ["env", `NODE_OPTIONS=--require=${hook}`];
  const run = async (program: "runtime" | "node_server", args: string[]): Promise<string> => {
    const started = startProgram(program, args, folder, spying);
    void started.ready.then(
      () => started.child.kill("SIGTERM"),
      () => {},
    );
    return (await started.ended).stderr.slice(-4);
  };
  const port = String(await freePort());
  expect(
    await run("runtime", ["serve", "--port", port, "--http", String(await freePort()), "--cluster-file", "a/c.json"]),
  ).toBe("used");
  expect(await run("runtime", ["serve", "--port", port, "--no-http", "--cluster-file", "b/c.json"])).toBe("none");
  expect(await run("runtime", ["get", "apple", "--connect", `127.0.0.1:${port}`])).toBe("none");
  expect(await run("node_server", ["0", "--data-dir", "node"])).toBe("none");
});
