// Real processes whose certificates expire and are replaced while they run.
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { get } from "node:https";
import { text } from "node:stream/consumers";
import { connect as connectTls } from "node:tls";
import { expect, onTestFinished, test } from "vitest";
import { connect } from "../../shared/client/client.ts";
import type { TlsMaterial } from "../../shared/net/sockets.ts";
import type { StatusAnswer } from "../../shared/protocol/answers/status.ts";
import { DAY_MS, materialFor, MountedSecret, sign } from "../support/dated-certificates.ts";
import { longTest } from "../support/long.ts";
import { PATIENT, PATIENT_FLAGS } from "../support/patient.ts";
import { freePort } from "../support/ports.ts";
import { killProcess, startProgram } from "../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../support/processes/own-folder.ts";

useOwnFolders();

const METRIC = "kv_certificate_expiry_timestamp_seconds";

async function start(program: "runtime" | "node_server", words: string, secret: MountedSecret, more: string[] = []) {
  const started = startProgram(program, [...words.split(" "), ...secret.flags(), ...more], folder);
  await started.ready;
  return started;
}

async function freePorts() {
  return { port: await freePort(), http: await freePort(), health: await freePort() };
}

async function statusOf(port: number) {
  return (await fetch(`http://127.0.0.1:${port}/readyz`)).status;
}

/** A leader and a node, with the same files. */
const SERVE = ["serve", ...PATIENT_FLAGS].join(" ");

async function startCluster(secret: MountedSecret, name = "main") {
  const [leader, node] = [await freePorts(), await freePorts()];
  const serve = `${SERVE} --port ${leader.port} --http ${leader.http} --health ${leader.health} --cluster-file ${name}.json`;
  const store = `${node.port} --http ${node.http} --health ${node.health} --id A --data-dir ${name} --join ${leader.port}`;
  const [leading, storing] = await Promise.all([start("runtime", serve, secret), start("node_server", store, secret)]);
  await expect.poll(() => Promise.all([leader.health, node.health].map(statusOf))).toEqual([200, 200]);
  return { leader, node, leading, storing, restartNode: () => start("node_server", store, secret) };
}

async function page(port: number, path: string, tls: TlsMaterial) {
  const [answer] = (await once(get({ host: "127.0.0.1", port, path, agent: false, ...tls }), "response")) as [
    IncomingMessage,
  ];
  return await text(answer);
}

/** The certificate that a port shows to a new client, or why the client refuses it. */
async function shownAt(port: number, tls: TlsMaterial) {
  const socket = connectTls({ host: "127.0.0.1", port, ...tls });
  try {
    await once(socket, "secureConnect");
    return socket.getPeerX509Certificate()?.subject;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code;
  } finally {
    socket.destroy();
  }
}

const subjectOf = ({ cert }: { cert: string }) => new X509Certificate(cert).subject;

test("every port gets the certificate of a new CA without a restart, after warnings and broken files", async () => {
  const [oldCa, newCa] = [sign("authority"), sign("authority")];
  const old = sign("leaf", { issuer: oldCa, expiresInMs: 10.5 * DAY_MS });
  const renewed = sign("leaf", { issuer: newCa, expiresInMs: 90.5 * DAY_MS });
  const secret = new MountedSecret(folder, materialFor(old, oldCa));
  const tls = { ...materialFor(old, oldCa) };
  const { leader, node, leading, storing, restartNode } = await startCluster(secret);
  const [standby, redis] = [await freePorts(), await freePorts()];
  const others = await Promise.all([
    start("runtime", `${SERVE} --port ${standby.port} --http ${standby.http} --join ${node.port}`, secret),
    start("runtime", `redis --port ${redis.port} --http ${redis.http} --connect ${leader.port}`, secret),
    start("runtime", `follow backup --connect ${leader.port}`, secret),
  ]);
  const logs = () => [leading, storing, ...others].map(({ said }) => said());
  const timesLogged = (words: string) => logs().map((log) => log.split(words).length - 1);
  const ports = [leader, node, standby, redis].flatMap(({ port, http }) => [port, http]);
  const kv = await connect(`127.0.0.1:${leader.port}`, { ...PATIENT, tls });
  onTestFinished(() => kv.close());
  const redisClient = connectTls({ host: "127.0.0.1", port: redis.port, ...tls }).on("error", () => {});
  onTestFinished(() => void redisClient.destroy());
  const statusText = async () => {
    const words = ["status", "--connect", String(leader.port), ...secret.flags()];
    return (await startProgram("runtime", words, folder).ended).stdout;
  };

  // Ten days are left.
  await expect.poll(() => timesLogged("expires in 10 days")).toEqual([1, 1, 1, 1, 1]);
  const warned = await statusText();
  expect(warned.replaceAll(/\s+/g, " ")).toMatch(/ TLS the certificate of coordinator .*node A expires in 10 days; /);
  // A command stays on one line, for pasting.
  const prose = warned.split("\n").filter((line) => !/^ {4}\S/.test(line));
  expect(prose.filter((line) => /^(?:TLS| )/.test(line) && line.length > 80)).toEqual([]);
  for (const { http } of [leader, node, standby, redis])
    expect(await page(http, "/metrics", tls)).toMatch(new RegExp(`^${METRIC}.*"leaf"} ${old.expiresAt / 1_000}$`, "m"));
  await expect.poll(() => page(leader.http, "/metrics", tls)).toContain(`${METRIC}{holder="node A"`);

  // The key is replaced long before its certificate.
  secret.replace("key", renewed.key, "rename");
  await expect.poll(() => timesLogged("the key does not belong to the certificate")).toEqual([1, 1, 1, 1, 1]);
  for (const port of ports) expect(await shownAt(port, tls)).toBe(subjectOf(old));
  const holders = [...[leader, standby].map(({ port }) => `coordinator 127.0.0.1:${port}`), "node A"];
  await expect
    .poll(async () => (JSON.parse(await page(leader.http, "/admin/status", tls)) as StatusAnswer).certificates)
    .toMatchObject(holders.map((holder) => ({ holder, reloadError: "the key does not belong to the certificate" })));
  for (const { http } of [leader, node, standby, redis])
    expect(await page(http, "/metrics", tls)).toMatch(/^kv_secrets_usable\{.*\} 0$/m);
  const usableOfAll = async () => {
    const metrics = await page(leader.http, "/metrics", tls);
    return holders.map((holder) => metrics.split(`kv_secrets_usable{holder="${holder}"} `)[1]?.[0]);
  };
  await expect.poll(usableOfAll).toEqual(["0", "0", "0"]);
  const { secretProblems } = JSON.parse(await page(leader.http, "/admin/status", tls)) as StatusAnswer;
  expect(secretProblems).toEqual(
    holders.map((holder) => ({ holder, problem: expect.stringContaining(secret.paths.key) })),
  );

  // From now on, no process accepts the old CA.
  secret.swap(materialFor(renewed, newCa));
  await expect.poll(() => timesLogged("reloaded ")).toEqual([1, 1, 1, 1, 1]);
  await expect(page(leader.http, "/livez", { ...tls, ca: newCa.cert })).rejects.toThrow();
  Object.assign(tls, materialFor(renewed, newCa));
  for (const port of ports) expect(await shownAt(port, tls)).toBe(subjectOf(renewed));
  expect(await statusText()).toMatch(/^TLS +the next certificate expires in 90 d \d+ h$/m);
  await expect.poll(usableOfAll).toEqual(["1", "1", "1"]);
  for (const { http } of [node, standby, redis])
    expect(await page(http, "/metrics", tls)).toMatch(/^kv_secrets_usable\{.*\} 1$/m);

  // The old connection is still open. New ones of the leader, the standby, the Redis port and the
  // application use the new files.
  await killProcess(storing, "SIGTERM");
  await restartNode();
  // Writes fail at once until the leader has reconnected.
  await expect.poll(() => kv.put("apple", "red")).toBeDefined();
  await killProcess(leading, "SIGTERM");
  await kv.put("apple", "green");
  const askRedis = async () => {
    redisClient.write("GET apple\r\n");
    return String(await once(redisClient, "data"));
  };
  await expect.poll(askRedis).toBe("$5\r\ngreen\r\n");
  const followers = async () => (JSON.parse(await page(standby.http, "/admin/status", tls)) as StatusAnswer).followers;
  await expect.poll(followers).toHaveLength(1);
});

test("/readyz fails when the certificate expires, and succeeds again when it is renewed", async () => {
  const ca = sign("authority");
  const lasting = materialFor(sign("leaf", { issuer: ca }), ca);
  const secret = new MountedSecret(folder, lasting);
  const { leader, node, leading, storing } = await startCluster(secret);
  const readiness = () => Promise.all([leader.health, node.health].map(statusOf));

  // An expired certificate would be refused, so a busy machine needs a longer lifetime.
  for (let expiresInMs = 4_000; ; expiresInMs *= 2) {
    const brief = sign("leaf", { issuer: ca, expiresInMs });
    const haveIt = () =>
      [leading, storing].every(({ said }) =>
        said().includes(`expire at ${new Date(brief.expiresAt).toISOString().slice(0, 19)}`),
      );
    secret.swap(materialFor(brief, ca));
    await expect.poll(() => haveIt() || Date.now() > brief.expiresAt).toBe(true);
    if (haveIt()) break;
  }
  await expect.poll(readiness).toEqual([503, 503]);
  await expect.poll(() => shownAt(leader.port, lasting)).toBe("CERT_HAS_EXPIRED");
  const problem = await (await fetch(`http://127.0.0.1:${leader.health}/readyz`)).json();
  expect(problem).toMatchObject({ detail: expect.stringMatching(/^certificate: .* has expired \(20/) });
  expect((await fetch(`http://127.0.0.1:${leader.health}/livez`)).status).toBe(200);

  secret.swap(lasting);
  await expect.poll(readiness).toEqual([200, 200]);
  expect(await shownAt(leader.port, lasting)).toBe(subjectOf(lasting));
});

longTest("follow reloads the files for the other cluster, too", async () => {
  const fresh = () => {
    const ca = sign("authority");
    return materialFor(sign("leaf", { issuer: ca }), ca);
  };
  const [ours, rotated] = [fresh(), fresh()];
  const [source, target] = [new MountedSecret(folder, ours), new MountedSecret(folder, fresh())];
  const [from, to] = [await startCluster(source), await startCluster(target, "copy")];
  const words = `follow --connect ${from.leader.port} --to ${to.leader.port}`;
  const follower = await start("runtime", words, source, target.flags("--to-tls"));
  target.swap(rotated);
  for (const { said } of [follower, to.storing]) await expect.poll(said).toContain("reloaded ");
  await killProcess(to.leading, "SIGTERM");
  await start("runtime", `${SERVE} --port ${to.leader.port} --http ${to.leader.http} --cluster-file copy.json`, target);
  const kv = await connect(`127.0.0.1:${from.leader.port}`, { ...PATIENT, tls: ours });
  onTestFinished(() => kv.close());
  await kv.put("apple", "red");
  await expect.poll(() => page(to.leader.http, "/keys/apple", rotated)).toContain('"red"');
});
