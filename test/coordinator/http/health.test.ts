// The probes. /livez only reports that the process answers. /readyz reports whether it can serve
// clients.
import { afterEach, expect, test } from "vitest";
import { problemOf } from "../../../coordinator/http/error-answers.ts";
import { notReady } from "../../../coordinator/http/health.ts";
import { until } from "../../support/polling.ts";
import { closeAll, RestCluster, type HttpAnswer } from "./rest.ts";
import { pauseTimeInStalls } from "../../support/fake-time.ts";

afterEach(closeAll);

const named = ({ json }: HttpAnswer): Record<string, boolean> =>
  Object.fromEntries((json["checks"] as { name: string; ok: boolean }[]).map(({ name, ok }) => [name, ok]));

test("a coordinator without a cluster is alive and not ready", async () => {
  const { api } = await RestCluster.start(0);
  expect((await api.get("/livez")).json).toEqual({ status: "ok" });
  const ready = await api.get("/readyz");
  expect(ready.json).toMatchObject({ status: 503, code: "NO_CLUSTER" });
  expect(named(ready)).toEqual({ role: false, leader: false });
});

test("an expired certificate has the code NODE_UNREACHABLE, with a title of its own", () => {
  const check = { name: "certificate", ok: false, detail: "it has expired" } as const;
  const { body } = problemOf(notReady(check, [check]), { safe: true });
  expect(body).toMatchObject({ status: 503, code: "NODE_UNREACHABLE", title: expect.stringContaining("certificate") });
  expect(body).not.toHaveProperty("problemTitle");
});

test("a leader is ready while the voters and every slot have a quorum, and otherwise shows which check failed", async () => {
  const cluster = await RestCluster.start(2);
  const { api } = cluster;
  expect((await api.get("/readyz")).json).toEqual({ status: "ok" });
  const verbose = await api.get("/readyz?verbose");
  expect(verbose.status).toBe(200);
  expect(named(verbose)).toEqual({ role: true, leader: true, voters: true, slots: true });
  pauseTimeInStalls(); // after each stall, the leader times the silence anew
  await cluster.nodes[1]?.stop();
  const failed = await until("the loss of the quorum", async () => {
    const ready = await api.get("/readyz");
    return ready.status === 503 && ready;
  });
  expect(failed.json).toMatchObject({ code: "NO_QUORUM" });
  expect(named(failed)).toMatchObject({ role: true, leader: true, slots: false });
  expect((await api.get("/livez")).status).toBe(200);
});
