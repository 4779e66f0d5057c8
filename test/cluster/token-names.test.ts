// An operator's token or Redis user that begins like an application's token is still the operator's.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { open } from "../../coordinator/embedded/embedded.ts";
import { startCluster } from "../support/test-cluster.ts";
import { connect } from "../../shared/client/client.ts";
import { NO_SECURITY } from "../../shared/net/security.ts";
import { servePort } from "../coordinator/redis/apps/shared-port.ts";
import { ask } from "../coordinator/redis/talk.ts";
import { PATIENT, PATIENT_FLAGS } from "../support/patient.ts";
import { soon } from "../support/polling.ts";
import { freePort } from "../support/ports.ts";
import { startProgram } from "../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../support/processes/own-folder.ts";

const DIGITS = "0123456789abcdef";
const UNLIKE = ["holdfast-app-production-1", `holdfast-app-${DIGITS.repeat(4)}`];
/** Only the token file tells these from a damaged token of an application. */
const ALIKE = [`holdfast-app-${DIGITS.repeat(2)}`, `my-holdfast-app-${DIGITS}`];
const TOKENS = [...ALIKE, ...UNLIKE];

useOwnFolders();

test("such an admin token starts every server, and opens every port", async () => {
  fs.writeFileSync(path.join(folder, "token"), TOKENS.join("\n"), { mode: 0o600 });
  const [node = 0, port = 0, http = 0, redis = 0] = await Promise.all([1, 2, 3, 4].map(() => freePort()));
  const address = `127.0.0.1:${port}`;
  const start = (program: "runtime" | "node_server", ...args: (string | number)[]) =>
    startProgram(program, [...args.map(String), "--token-file", "token"], folder);
  await start("node_server", node, "--id", "A", "--data-dir", "A").ready;
  await start("runtime", "serve", "--port", port, "--http", http, "--cluster-file", "cluster.json", ...PATIENT_FLAGS)
    .ready;
  const added = await start("runtime", "addnode", "A", `127.0.0.1:${node}`, "--connect", address).ended;
  expect(added.code, added.stderr).toBe(0);
  await start("runtime", "redis", "--port", redis, "--no-http", "--connect", address).ready;

  for (const token of TOKENS) {
    await using kv = await connect(address, { ...PATIENT, token });
    await kv.put("apple", token);
    expect((await kv.get("apple", { consistency: "one" }))?.text()).toBe(token);
    const answer = await fetch(`http://127.0.0.1:${http}/keys/apple`, {
      headers: { authorization: `Bearer ${token}` },
    });
    expect(await answer.json()).toMatchObject({ value: token });
    expect(await ask(redis, `AUTH holdfast-app ${token}`, "GET apple")).toEqual(["+OK", token]);
  }
  const follower = start("runtime", "follow", "backup", "--connect", address);
  await soon(() => expect(follower.said()).toContain("the copy is whole"));
});

test("such an admin token opens the port of an embedded store", async () => {
  const port = await freePort();
  await using store = await open(path.join(folder, "store"), { ...PATIENT, port, token: TOKENS.join("\n") });
  await store.put("apple", "red");
  for (const token of TOKENS) {
    await using kv = await connect(`127.0.0.1:${port}`, { ...PATIENT, token });
    expect((await kv.get("apple"))?.text()).toBe("red");
  }
});

test("a Redis port without tokens takes such a user or password", async () => {
  await using cluster = await startCluster();
  await using port = await servePort(cluster, { security: NO_SECURITY });
  for (const name of ["holdfast-app", "holdfast-app-12", ...UNLIKE])
    for (const login of [`AUTH ${name} secret`, `AUTH ${name}`])
      expect(await ask(port.number, login, "SET a 1"), login).toEqual(["+OK", "+OK"]);
});
