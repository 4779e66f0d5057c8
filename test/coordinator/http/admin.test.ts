// The calls under /admin, against a real coordinator and real storage nodes.
import { afterEach, describe, expect, test } from "vitest";
import { always, closeAll, RestCluster, serveFake } from "./rest.ts";
import { SLOTS } from "../../../shared/limits.ts";

afterEach(closeAll);

const LIMIT_MS = 60_000;

describe("topology", () => {
  test(
    "nodes can be added and removed, and the number of copies changed, and each call returns an operation to follow",
    async () => {
      const cluster = await RestCluster.start(0);
      const { api } = cluster;
      expect((await api.get("/admin/status")).json).toMatchObject({ status: 503, code: "NO_CLUSTER" });
      const first = await api.ask("POST", "/admin/nodes", { body: { id: "A", address: await cluster.startNode() } });
      expect([first.status, first.json["phase"], first.headers.get("location")]).toEqual([200, "done", null]);
      const body = { id: "B", address: await cluster.startNode(), weight: 2 };
      const second = await api.ask("POST", "/admin/nodes", { body });
      expect(second.status).toBe(202);
      expect(second.headers.get("location")).toBe(`/admin/operations/${String(second.json["operation"])}`);
      expect(await cluster.follow(second)).toMatchObject({ kind: "addnode", phase: "done", slotsMoved: SLOTS });
      await api.put("/keys/apple", { value: "123", consistency: "all" });
      await cluster.follow(await api.put("/admin/replicas", { replicas: 1 }));
      await cluster.follow(await api.put("/admin/replicas", { replicas: 2 }));
      const status = await api.get("/admin/status");
      expect(status.json).toMatchObject({ role: "leader", rf: 2, copies: 2, underReplicatedSlots: 0 });
      const { json: nodes } = await api.get("/admin/nodes");
      expect((nodes["nodes"] as { id: string; weight: number }[]).map(({ id, weight }) => [id, weight])).toEqual([
        ["A", 1],
        ["B", 2],
      ]);
      const where = await api.get("/admin/where?key=apple");
      expect(where.json["replicas"]).toMatchObject([{ inSync: true }, { inSync: true }]);
      const ring = await api.get("/admin/ring");
      expect(ring.json["slots"]).toHaveLength(SLOTS);
      expect((await api.get("/admin/slowlog")).json).toEqual({ operations: expect.any(Array) });
      expect(await cluster.follow(await api.ask("DELETE", "/admin/nodes/A"))).toMatchObject({ phase: "done" });
      expect((await api.get("/keys/apple")).json["value"]).toBe("123");
      const { json: all } = await api.get("/admin/operations");
      expect((all["operations"] as { kind: string }[]).map(({ kind }) => kind)).toEqual([
        "removenode",
        "setreplica",
        "setreplica",
        "addnode",
      ]);
    },
    LIMIT_MS,
  );

  test(
    "an operation that cannot finish keeps others waiting until DELETE cancels it",
    async () => {
      const cluster = await RestCluster.start(2);
      const { api, nodes } = cluster;
      await nodes[1]?.stop();
      const addition = { id: "C", address: await cluster.startNode() };
      const stuck = await api.ask("DELETE", "/admin/nodes/A");
      expect(stuck.status).toBe(202);
      const queued = await api.ask("POST", "/admin/nodes", { body: addition });
      expect([queued.status, queued.json["phase"]]).toEqual([202, "queued"]);
      for (const answer of [queued, stuck]) {
        const location = answer.headers.get("location") ?? "";
        expect((await api.ask("DELETE", location)).status).toBe(202);
      }
      expect(await cluster.follow(stuck)).toMatchObject({ phase: "cancelled" });
      expect(await cluster.follow(queued)).toMatchObject({ phase: "cancelled" });
    },
    LIMIT_MS,
  );

  test(
    "impossible changes are refused, each with its status and code",
    async () => {
      const cluster = await RestCluster.start(1);
      const { api } = cluster;
      const address = "127.0.0.1:9";
      const refusals: [string, string, object | undefined, number, string][] = [
        ["POST", "/admin/nodes", { id: "A", address }, 409, "NODE_EXISTS"],
        ["POST", "/admin/nodes", { id: "-", address }, 400, "BAD_REQUEST"],
        ["POST", "/admin/nodes", { id: "B", address: "nowhere" }, 400, "BAD_REQUEST"],
        ["POST", "/admin/nodes", { id: "B", address, weight: "2" }, 400, "BAD_REQUEST"],
        ["POST", "/admin/nodes", { id: "B" }, 400, "BAD_REQUEST"],
        ["DELETE", "/admin/nodes/Z", undefined, 404, "NO_SUCH_NODE"],
        ["DELETE", "/admin/nodes/A", undefined, 409, "LAST_COPY"],
        ["DELETE", "/admin/nodes/A?force=yes", undefined, 400, "BAD_REQUEST"],
        ["PUT", "/admin/replicas", { replicas: 0 }, 400, "BAD_REQUEST"],
        ["PUT", "/admin/replicas", { replicas: 2.5 }, 400, "BAD_REQUEST"],
        ["GET", "/admin/operations/999", undefined, 404, "NO_SUCH_OPERATION"],
        ["DELETE", "/admin/operations/999", undefined, 404, "NO_SUCH_OPERATION"],
        ["GET", "/admin/where", undefined, 400, "BAD_REQUEST"],
        ["POST", "/admin/plan", { change: "removenode", id: "Z" }, 404, "NO_SUCH_NODE"],
        ["POST", "/admin/plan", { change: "sell" }, 400, "BAD_REQUEST"],
      ];
      for (const [method, target, body, status, code] of refusals) {
        const answer = await api.ask(method, target, body === undefined ? {} : { body });
        expect(answer.json, `${method} ${target}`).toMatchObject({ status, code, outcome: "failed" });
      }
    },
    LIMIT_MS,
  );

  test(
    "a plan shows what would move, and moves nothing",
    async () => {
      const { api } = await RestCluster.start(2);
      const { json, status } = await api.ask("POST", "/admin/plan", { body: { change: "setreplica", replicas: 1 } });
      expect([status, json["copiesBefore"], json["copiesAfter"]]).toEqual([200, 2, 1]);
      expect((await api.get("/admin/status")).json["rf"]).not.toBe(1);
    },
    LIMIT_MS,
  );
});

describe("C11: a coordinator that does not lead", () => {
  const refusal = {
    status: "error",
    code: "NOT_LEADER",
    message: "another coordinator leads",
    leader: "127.0.0.1:7401",
  };

  test.each([
    ["GET", "/admin/where?key=a%2Fb", undefined],
    ["PUT", "/admin/replicas", { replicas: 1 }],
    ["DELETE", "/admin/nodes/A", undefined],
    ["POST", "/admin/nodes", { id: "A", address: "127.0.0.1:5001" }],
  ])("redirects %s %s to the leader with 307", async (method, target, body) => {
    const api = await serveFake(always({ ...refusal, leaderHttp: "127.0.0.1:8009" }));
    const answer = await api.ask(method, target, body === undefined ? {} : { body });
    expect([answer.status, answer.headers.get("location")]).toEqual([307, `http://127.0.0.1:8009${target}`]);
  });

  test("a redirected request keeps its method and body", async () => {
    const leader = await RestCluster.start(1);
    const standby = await serveFake(always({ ...refusal, leaderHttp: leader.api.server.address }));
    const body = JSON.stringify({ id: "B", address: await leader.startNode() });
    const headers = { "content-type": "application/json" };
    const response = await fetch(`${standby.server.url}/admin/nodes`, { method: "POST", headers, body });
    expect([response.status, response.url]).toEqual([202, `${leader.api.server.url}/admin/nodes`]);
  });

  test("answers 503 with the leader's address if it does not know the leader's HTTP address", async () => {
    const api = await serveFake(always(refusal));
    const answer = await api.get("/admin/status");
    expect(answer.json).toMatchObject({ status: 503, code: "NOT_LEADER", leader: "127.0.0.1:7401", retryable: true });
    expect(answer.headers.get("retry-after")).toBe("1");
  });
});
