// The /admin routes: cluster status, topology changes, repair and leader stepdown.
//
// A topology change is asynchronous. It gets a 202 with the operation to poll as soon as it is
// stored in the cluster state. It survives a failover, and ends as done, failed or cancelled.

import type { FastifyReply, FastifyRequest } from "fastify";
import { KvError } from "../../shared/errors.ts";
import type { TopologyChange } from "../../shared/protocol/client-messages.ts";
import type { OperationStatus } from "../../shared/protocol/answers/rebalance.ts";
import type { NodeId } from "../../shared/model/record.ts";
import { type Backend, fieldsOf, type RawAnswer } from "./backend.ts";
import type { AnswerForm, Route } from "./routes.ts";
import { ADD_NODE_BODY, PLAN_BODY, REMOVE_QUERY, REPAIR_QUERY, REPLICAS_BODY } from "./schemas.ts";
import { KEY } from "../../shared/protocol/answers/schema.ts";

const OPERATIONS = "/admin/operations";

const REPAIR = "/admin/repair";

/** 200 if there was nothing to do, as for the first node of a cluster. Otherwise 202. */
const begunAs = (json: "Operation" | "Repair"): Readonly<Record<number, AnswerForm>> => ({
  200: { description: "already done", json },
  202: { description: "started; poll Location for its progress", json, headers: ["Location"] },
});

export function adminRoutes(backend: Backend): Route[] {
  return [
    ...viewRoutes(backend),
    ...changeRoutes(backend),
    ...operationRoutes(backend),
    ...repairRoutes(backend),
    plain(backend, "stepdown", {
      method: "POST",
      name: "stepDown",
      summary: "Transfer the leadership to a standby",
      answers: { 200: { description: "the new leader", json: "HandedOver" } },
      refusals: [409, 503, 504],
    }),
  ];
}

/** A route without arguments that returns the coordinator's reply unchanged. */
function plain(
  backend: Backend,
  op: "status" | "nodes" | "ring" | "slowlog" | "ops" | "stepdown",
  rest: Pick<Route, "summary" | "answers"> & Partial<Route>,
): Route {
  const handle = async (request: FastifyRequest): Promise<object> =>
    fieldsOf(await backend.for(request).call<typeof op>({ op }));
  return { method: "GET", path: `/admin/${op}`, name: op, refusals: [503], handle, ...rest };
}

function viewRoutes(backend: Backend): Route[] {
  return [
    plain(backend, "status", {
      summary: "The cluster: leader, voters, nodes, operations",
      answers: { 200: { description: "as the leader sees it", json: "Status" } },
    }),
    plain(backend, "nodes", {
      summary: "The storage nodes",
      answers: { 200: { description: "each node", json: "Nodes" } },
    }),
    plain(backend, "ring", {
      summary: "Which nodes hold which slot",
      answers: { 200: { description: "the slot table", json: "Ring" } },
    }),
    plain(backend, "slowlog", {
      summary: "Operations that took at least 100 ms, and what they waited for",
      answers: { 200: { description: "the latest 128, newest first", json: "SlowLog" } },
    }),
    {
      method: "GET",
      path: "/admin/where",
      name: "where",
      summary: "Slot and replicas of a key, and what each of them holds",
      query: { key: KEY },
      answers: { 200: { description: "one entry per replica", json: "Where" } },
      refusals: [400, 503],
      handle: async (request) => {
        const { key } = request.query as { readonly key?: string };
        if (key === undefined) throw new KvError("BAD_REQUEST", "key: this parameter is required, as ?key=…");
        return fieldsOf(await backend.for(request).call<"where">({ op: "where", key }));
      },
    },
  ];
}

function changeRoutes(backend: Backend): Route[] {
  const begin = async (reply: FastifyReply, body: ChangeBody): Promise<object> => {
    const { done, ...operation } = fieldsOf(
      await backend.for(reply.request).call<TopologyChange["op"]>(changeOf(body)),
    );
    return done === true ? operation : accepted(reply, `${OPERATIONS}/${String(operation["operation"])}`, operation);
  };
  return [
    {
      method: "POST",
      path: "/admin/nodes",
      name: "addNode",
      summary: "Add a storage node and move its share of the slots to it",
      body: { schema: ADD_NODE_BODY },
      answers: begunAs("Operation"),
      refusals: [400, 409, 415, 429, 503],
      handle: ({ body }, reply) => begin(reply, { change: "addnode", ...(body as NodeBody) }),
    },
    {
      method: "DELETE",
      path: "/admin/nodes/{id}",
      name: "removeNode",
      summary: "Drain a node's slots to other nodes, then remove it; also works for a dead node",
      query: REMOVE_QUERY,
      answers: begunAs("Operation"),
      refusals: [400, 404, 409, 429, 503],
      handle: (request, reply) =>
        begin(reply, { change: "removenode", id: idOf(request), ...(request.query as object) }),
    },
    {
      method: "PUT",
      path: "/admin/replicas",
      name: "setReplicas",
      summary: "Change the replication factor",
      body: { schema: REPLICAS_BODY },
      answers: begunAs("Operation"),
      refusals: [400, 409, 415, 429, 503],
      handle: ({ body }, reply) => begin(reply, { change: "setreplica", ...(body as { readonly replicas: number }) }),
    },
    {
      method: "POST",
      path: "/admin/plan",
      name: "plan",
      summary: "Dry run: what a topology change would move",
      body: { schema: PLAN_BODY },
      answers: { 200: { description: "slots, keys and bytes for each node", json: "Plan" } },
      refusals: [400, 404, 409, 415, 503],
      handle: async (request) =>
        fieldsOf(await backend.for(request).call<"plan">({ op: "plan", change: changeOf(request.body as ChangeBody) })),
    },
  ];
}

function operationRoutes(backend: Backend): Route[] {
  const find = async (request: FastifyRequest): Promise<OperationStatus> => {
    const id = idOf(request);
    const { operations } = await backend.for(request).call<"ops">({ op: "ops" });
    const found = operations.find(({ operation }) => operation === id);
    if (!found)
      throw new KvError(
        "NO_SUCH_OPERATION",
        `no operation ${id.slice(0, 64)} is running, or has ended recently under this leader`,
      );
    return found;
  };
  return [
    plain(backend, "ops", {
      path: OPERATIONS,
      name: "listOperations",
      summary: "Topology operations: running, queued and recently ended",
      answers: { 200: { description: "each operation", json: "Operations" } },
    }),
    {
      method: "GET",
      path: `${OPERATIONS}/{id}`,
      name: "getOperation",
      summary: "Progress of an operation",
      answers: { 200: { description: "the operation", json: "Operation" } },
      refusals: [404, 503],
      handle: async (request) => await find(request),
    },
    {
      method: "DELETE",
      path: `${OPERATIONS}/{id}`,
      name: "cancelOperation",
      summary: "Cancel an operation safely; slots that have moved are not moved back",
      answers: { 202: { description: "cancelling; poll it until it ends", json: "Operation", headers: ["Location"] } },
      refusals: [404, 503],
      handle: async (request, reply) => {
        await backend.for(request).call<"cancel">({ op: "cancel", operation: idOf(request) });
        return accepted(reply, `${OPERATIONS}/${idOf(request)}`, await find(request));
      },
    },
  ];
}

interface NodeBody {
  readonly id: string;
  readonly address: string;
  readonly weight?: number;
}

type ChangeBody =
  | ({ readonly change: "addnode" } & NodeBody)
  | { readonly change: "removenode"; readonly id: string; readonly force?: boolean }
  | { readonly change: "setreplica"; readonly replicas: number };

function changeOf(body: ChangeBody): TopologyChange {
  if (body.change === "setreplica") return { op: body.change, rf: body.replicas };
  const { change: op, id, ...options } = body;
  return { op, node: id as NodeId, ...options } as TopologyChange;
}

function accepted<Body>(reply: FastifyReply, location: string, body: Body): Body {
  void reply.code(202).header("location", location);
  return body;
}

function idOf(request: FastifyRequest): string {
  return (request.params as { readonly id: string }).id;
}

// A repair gets a 202 as soon as it starts, and its progress is polled at the same path. Unlike a
// topology change, it does not survive a failover.

/** Progress of the latest repair. The counts are those of RepairAnswer. */
interface RepairStatus extends RawAnswer {
  readonly phase: "running" | "done" | "failed";
  /** If only this node's replicas are repaired. */
  readonly node?: NodeId;
  readonly reason?: string;
}

function repairRoutes(backend: Backend): Route[] {
  let latest: RepairStatus | undefined;
  return [
    {
      method: "POST",
      path: REPAIR,
      name: "repair",
      summary: "Run anti-entropy repair now, on all replicas or on one node's",
      query: REPAIR_QUERY,
      isProxied: true,
      answers: begunAs("Repair"),
      refusals: [400, 404, 429, 503],
      handle: async (request, reply) => {
        const first = await beginRepair(
          backend.for(request),
          request.query as RepairQuery,
          (status) => (latest = status),
        );
        return first.phase === "done" ? first : accepted(reply, REPAIR, first);
      },
    },
    {
      method: "GET",
      path: REPAIR,
      name: "getRepair",
      summary: "Progress of the latest repair that was started with POST",
      isProxied: true,
      answers: { 200: { description: "the repair", json: "Repair" } },
      refusals: [404, 503],
      handle: async () => {
        await backend.call<"ops">({ op: "ops" }); // fails if this coordinator does not lead
        if (!latest) throw new KvError("NO_SUCH_OPERATION", `no repair was requested from this leader: POST ${REPAIR}`);
        return latest;
      },
    },
  ];
}

type RepairQuery = Pick<RepairStatus, "node">;

/** Resolves with the first answer. @throws KvError if it is refused */
function beginRepair(
  backend: Backend,
  about: RepairQuery,
  onProgress: (status: RepairStatus) => void,
): Promise<RepairStatus> {
  let last: RepairStatus | undefined;
  return new Promise((resolve, reject) => {
    backend.follow({ op: "repair", ...about }, (line) => {
      if (line instanceof KvError) {
        if (last === undefined) return reject(line);
        last = { ...last, phase: "failed", reason: line.message };
      } else {
        const { done, ...counts } = fieldsOf(line);
        last = { ...about, phase: done === true ? "done" : "running", ...counts };
      }
      onProgress(last);
      resolve(last);
    });
  });
}
