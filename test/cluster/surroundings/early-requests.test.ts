// A coordinator opens its HTTP port before it has learned the applications from the nodes.
import { expect, test } from "vitest";
import { DEADLINE_MS_MAX } from "../../../shared/limits.ts";
import { PATIENT_FLAGS } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { freePortRange } from "../../support/ports.ts";
import { killProcess, type NodeProcess, startNode, startProgram } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";

useOwnFolders();

test("a coordinator that has just started makes an application's REST request wait", async () => {
  const port = await freePortRange(3);
  const [nodePort, http] = [String(port + 1), String(port + 2)];
  const serve = (): NodeProcess =>
    startProgram("runtime", ["serve", "--port", String(port), "--http", http, ...PATIENT_FLAGS], folder);
  const run = async (command: string): Promise<string> => {
    const ended = await startProgram("runtime", `${command} --connect 127.0.0.1:${port}`.split(" "), folder).ended;
    expect(ended.code, ended.stderr).toBe(0);
    return ended.stdout.trim();
  };
  const first = [startNode([nodePort], folder), serve()];
  await Promise.all(first.map(({ ready }) => ready));
  await run(`addnode A ${nodePort}`);
  const headers = { authorization: `Bearer ${await run("app add shop")}`, connection: "close" };
  for (const started of first.toReversed()) await killProcess(started, "SIGTERM");

  serve();
  const put = (timeoutMs: number): Promise<Response> =>
    fetch(`http://127.0.0.1:${http}/keys/apple?timeoutMs=${timeoutMs}`, { method: "PUT", body: "1", headers });
  expect(await (await soon(() => put(1))).json()).toMatchObject({ status: 503, code: "NO_LEADER" });
  const waiting = put(DEADLINE_MS_MAX);
  startNode([nodePort], folder);
  const answer = await waiting;
  expect(answer.status, await answer.text()).toBe(200);
});
