// `--health` is for tools that have no certificate, beside ports that speak TLS.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Authority } from "../support/certificates.ts";
import { freePort } from "../support/ports.ts";
import { buildProgram, killNodes, startNode, startProgram } from "../support/processes/node-process.ts";

const TOKEN = "token-0123456789abcdef";
let folder = "";
let authority: Authority;

beforeAll(() => {
  buildProgram();
  folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-health-"));
  fs.writeFileSync(path.join(folder, "token"), TOKEN);
  authority = new Authority();
});
afterAll(async () => {
  await killNodes();
  authority[Symbol.dispose]();
  fs.rmSync(folder, { recursive: true, force: true });
});

test.each(["a storage node", "a coordinator"])("%s answers health checks, and nothing else", async (kind) => {
  const { ca, cert, key } = authority.issue();
  const [port, health] = [String(await freePort()), await freePort()];
  const guard = ["--token-file", "token", "--tls-ca", ca, "--tls-cert", cert, "--tls-key", key];
  const ports = ["--http", String(await freePort()), "--health", String(health), ...guard];
  const coordinator = ["serve", "--port", port, ...ports];
  await (kind === "a coordinator" ? startProgram("runtime", coordinator, folder) : startNode([port, ...ports], folder))
    .ready;
  const ask = async (target: string, method = "GET"): Promise<number> => {
    const headers = { authorization: `Bearer ${TOKEN}` };
    return (await fetch(`http://127.0.0.1:${health}${target}`, { method, headers })).status;
  };
  expect([await ask("/livez"), await ask("/readyz?verbose")]).toEqual([200, 503]); // there is no cluster yet
  for (const target of ["/metrics", "/admin/status", "/keys/a", "/livez/"]) expect(await ask(target)).toBe(404);
  expect(await ask("/livez", "POST")).toBe(404);
});
