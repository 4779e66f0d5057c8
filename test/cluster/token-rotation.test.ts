// "Rotate a token" of SECURITY.md, on three machines with TLS and under steady calls.
import fs from "node:fs";
import path from "node:path";
import { connect as connectTls } from "node:tls";
import { expect, onTestFinished, test } from "vitest";
import { connect, type KvClient } from "../../shared/client/client.ts";
import { tokenHello } from "../../shared/net/auth.ts";
import { Authority } from "../support/certificates.ts";
import { redisCounter, restCounter, SteadyCalls } from "../support/load/steady-calls.ts";
import { PATIENT, PATIENT_FLAGS } from "../support/patient.ts";
import { soon, until } from "../support/polling.ts";
import { freePort } from "../support/ports.ts";
import { Machines, TOKEN as OLD } from "../support/processes/machines.ts";
import { startProgram } from "../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../support/processes/own-folder.ts";

const NEW = "the-token-after-the-rotation";
const READER = "the-token-of-the-monitoring";

useOwnFolders();

/** Replaces a file, and waits until each process has logged that. */
async function edit(name: string, tokens: readonly string[], logs: () => readonly string[]): Promise<void> {
  const file = path.join(folder, name);
  const reloads = (): number[] => logs().map((log) => log.split(`reloaded ${file}:`).length);
  const expected = reloads().map((count) => count + 1);
  fs.writeFileSync(`${file}.next`, tokens.join("\n"), { mode: 0o600 });
  fs.renameSync(`${file}.next`, file);
  await soon(() => expect(reloads()).toEqual(expected));
}

/** Opens a connection, and leaves it open after the expected answer. */
async function talk({ tls }: Machines, port: number, input: string, answer: string) {
  const socket = connectTls({ host: "127.0.0.1", port, ...tls }).on("error", () => {});
  onTestFinished(() => void socket.destroy());
  let output = "";
  socket.on("data", (chunk) => (output += String(chunk)));
  const ask = async (text: string, expected: string): Promise<void> => {
    socket.write(text);
    await soon(() => expect(output, text).toContain(expected));
  };
  await ask(input, answer);
  return { socket, input, ask };
}

type Talk = Awaited<ReturnType<typeof talk>>;

function httpHead(line: string, token: string, ...headers: string[]): string {
  return [`${line} HTTP/1.1`, "Host: localhost", `Authorization: Bearer ${token}`, ...headers, "", ""].join("\r\n");
}

/** Each kind of lasting connection, at the leader's machine and at the standby's. */
function lastingConnections(machines: Machines, token: string, verdict: "accepted" | "refused"): Promise<Talk[]> {
  const [tcp, http, redis] =
    verdict === "accepted" ? ['"status":"ok"', "200 OK", "+OK"] : ["UNAUTHORIZED", "401 Unauthorized", "NOAUTH"];
  const hello = `${JSON.stringify(tokenHello(token))}\n`;
  // Without keep-alive, a connection is open exactly as long as its stream.
  const streams = ["/watch?prefix=quiet", "/streams/quiet", "/console/events"].map((url) =>
    httpHead(`GET ${url}`, token, "Accept: text/event-stream", "Connection: close"),
  );
  return Promise.all([
    ...([1, 2] as const).flatMap((machine) => [
      talk(machines, machines.portOf("node", machine), hello, tcp),
      talk(machines, machines.portOf("coordinator", machine), hello, tcp),
      ...streams.map((head) => talk(machines, machines.portOf("http", machine), head, http)),
    ]),
    ...["GET quiet", "SUBSCRIBE news"].map((command) =>
      talk(machines, machines.portOf("redis"), `AUTH ${token}\r\n${command}\r\n`, redis),
    ),
  ]);
}

function stillOpen(connections: readonly Talk[]): string[] {
  return connections.filter(({ socket }) => !socket.closed).map(({ input }) => input);
}

/** A second cluster with a token file of its own, and a follower that copies to it. */
async function startCopy(machines: Machines) {
  const [port, file] = [await freePort(), path.join(folder, "other-token")];
  fs.writeFileSync(file, `other-${OLD}`, { mode: 0o600 });
  const serve = `serve --port ${port} --no-http --cluster-file other/cluster.json`.split(" ");
  const node = `${await freePort()} --data-dir other/node --join ${port}`.split(" ");
  const leading = startProgram("runtime", [...serve, ...PATIENT_FLAGS, "--token-file", file], folder);
  const storing = startProgram("node_server", [...node, "--token-file", file], folder);
  await until("the other cluster", () => storing.said().includes("joined the cluster"));
  await machines.startClient(`follow --to ${port} --to-token-file ${file}`);
  return { address: `127.0.0.1:${port}`, logs: () => [leading.said(), storing.said(), ...machines.logs.slice(-1)] };
}

test("a rotation needs no restart, causes no election, fails no call, and locks the old token out", async () => {
  using authority = new Authority();
  const machines = await Machines.startWithSecrets(folder, authority);
  await Promise.all([machines.startRedis(), machines.startClient("follow backup")]);
  const copy = await startCopy(machines);
  const setTokens = (...tokens: string[]): Promise<unknown> => {
    const others = tokens.map((token) => `other-${token}`);
    return Promise.all([edit("token", tokens, () => machines.logs), edit("other-token", others, copy.logs)]);
  };
  const { tls, coordinators } = machines;
  const { epoch } = await machines.status();
  await using early = await connect(coordinators, { ...PATIENT, token: OLD, tls });
  let kv: KvClient = early;
  const rest = { tls, token: OLD, port: machines.portOf("http", 2) };
  const redis = { tls, token: OLD, port: machines.portOf("redis") };
  await using calls = new SteadyCalls({
    get: { call: () => kv.get("library") },
    increment: { call: () => kv.increment("library"), applied: async () => Number((await kv.get("library"))?.text()) },
    "REST at the standby": restCounter(rest),
    Redis: redisCounter(redis),
  });

  // The directory has had no read-token so far.
  await Promise.all([setTokens(OLD, NEW), edit("read-token", [READER], () => machines.logs)]);
  const readers = await lastingConnections(machines, READER, "accepted");

  await setTokens(NEW, OLD);
  await using renewed = await connect(coordinators, { ...PATIENT, token: NEW, tls });
  [kv, rest.token, redis.token] = [renewed, NEW, NEW];
  expect((await calls.report()).errors).toEqual([]);
  const current = await lastingConnections(machines, NEW, "accepted");
  const loggedInAgain = await talk(machines, redis.port, `AUTH ${OLD}\r\nAUTH ${NEW}\r\n`, "+OK\r\n".repeat(2));
  const upload = httpHead("PUT /keys/late", OLD, "Content-Length: 1", "Expect: 100-continue");
  const uploading = await talk(machines, machines.portOf("http"), upload, "100 Continue");
  const outdated = [...(await lastingConnections(machines, OLD, "accepted")), uploading];
  const keptAlive = await talk(machines, rest.port, httpHead("GET /keys/rest", OLD), "200 OK");

  await setTokens(NEW);
  uploading.socket.write("1");
  await soon(() => expect(stillOpen(outdated)).toEqual([]));
  await keptAlive.ask(keptAlive.input, "401 Unauthorized");
  await lastingConnections(machines, OLD, "refused");
  await expect(early.get("library")).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  await expect(early.put("late", "1")).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  expect(await kv.get("late")).toBeFalsy();
  await loggedInAgain.ask("INCR w\r\n", ":1\r\n");

  expect(stillOpen(readers)).toHaveLength(readers.length);
  fs.rmSync(path.join(folder, "read-token"));
  await soon(() => expect(stillOpen(readers)).toEqual([]));
  expect(stillOpen(current)).toHaveLength(current.length);
  expect(await calls.stop()).toEqual([]);
  expect(await machines.status("--wait")).toMatchObject({ epoch, followers: [{}, {}] });
  // Only servers have been connected to the other cluster, and none has lost its connection.
  expect(copy.logs().join()).not.toContain("its token was removed");
  for (const token of [OLD, NEW, READER]) expect([...machines.logs, ...copy.logs()].join()).not.toContain(token);

  // New connections of the standby, the Redis port and the followers have the new token, too.
  await machines.stop(3, "node");
  await machines.start(3, "node");
  await machines.wait();
  await machines.stop(1, "coordinator");
  await loggedInAgain.ask("INCRBY w 41\r\n", ":42\r\n");
  await using other = await connect(copy.address, { ...PATIENT, token: `other-${NEW}` });
  await until("the copy", async () => (await other.get("w"))?.text() === "42");
  await soon(async () => expect((await machines.status()).followers).toHaveLength(2));
});

test("status --wait names a node that has missed a rotation, although its old connections work", async () => {
  using authority = new Authority();
  const machines = await Machines.startWithSecrets(folder, authority);
  fs.writeFileSync(path.join(folder, "forgotten"), OLD, { mode: 0o600 });
  await machines.stop(3, "node");
  await machines.start(3, "node", "--token-file", "forgotten");
  await machines.wait();
  const reloading = (): string[] => machines.logs.filter((log) => log !== machines.logOf(3, "node"));
  for (const tokens of [[OLD, NEW], [NEW, OLD], [NEW]]) await edit("token", tokens, reloading);
  expect((await machines.status()).nodes.map(({ state }) => state)).toEqual(["up", "up", "up"]);
  await soon(() => expect(machines.status("--wait", "1")).rejects.toThrow("node db3 refuses this token"));
});
