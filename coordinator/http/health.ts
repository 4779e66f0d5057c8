// The liveness and readiness probes:
//
//   /livez    This process answers. It does not check the cluster: a restart would not help it.
//   /readyz   Clients can use this coordinator. Also true for a standby, which forwards.
//             False while its certificate has expired, because no new client can connect.

import { majority } from "../../shared/model/cluster-state.ts";
import { shownAddresses } from "../../shared/model/embedded-address.ts";
import { KvError, type ErrorCode } from "../../shared/errors.ts";
import type { TlsFiles } from "../../shared/net/tls-files.ts";
import { wallClockMs } from "../../shared/process/clock.ts";
import type { ClientHelloAnswer } from "../../shared/protocol/client-messages.ts";
import type { RingAnswer } from "../../shared/protocol/answers/placement.ts";
import type { StatusAnswer } from "../../shared/protocol/answers/status.ts";
import { HELLO } from "../../shared/protocol/version.ts";
import type { Backend } from "./backend.ts";
import type { Route } from "./routes.ts";

export interface Check {
  readonly name: "certificate" | "role" | "leader" | "voters" | "slots";
  readonly ok: boolean;
  readonly detail: string;
}

const CODES: Readonly<Record<Check["name"], ErrorCode>> = {
  certificate: "NODE_UNREACHABLE", // what clients get
  role: "NO_CLUSTER",
  leader: "NO_LEADER",
  voters: "NO_QUORUM",
  slots: "NO_QUORUM",
};

export function notReady({ name, detail }: Check, all: readonly Check[]): KvError {
  // The usual title of NODE_UNREACHABLE describes a different failure.
  const title = name === "certificate" && { problemTitle: "the TLS certificate has expired, or is not valid yet" };
  return new KvError(CODES[name], `${name}: ${detail}`, { checks: all, ...title });
}

export function healthRoutes(backend: Backend, tlsFiles: TlsFiles | undefined): Route[] {
  return [
    {
      method: "GET",
      path: "/livez",
      name: "livez",
      summary: "Liveness: whether this process responds",
      answers: { 200: { description: "alive", json: "Health" } },
      handle: async () => ({ status: "ok" }),
    },
    {
      method: "GET",
      path: "/readyz",
      name: "readyz",
      summary: "Readiness: whether clients can use this coordinator",
      query: { verbose: { type: "string", description: "show the checks; needs no value" } },
      answers: { 200: { description: "ready", json: "Health" } },
      refusals: [503],
      handle: async (request) => {
        const found = [...(tlsFiles ? [tlsFiles.check(wallClockMs())] : []), ...(await checks(backend))];
        const failed = found.find(({ ok }) => !ok);
        if (failed) throw notReady(failed, found);
        const { verbose } = request.query as { readonly verbose?: string };
        return { status: "ok", ...(verbose !== undefined && { checks: found }) };
      },
    },
  ];
}

/** Each check depends on the ones before it, and is omitted if it cannot run. */
async function checks(backend: Backend): Promise<Check[]> {
  const hello = await backend.call<"hello">(HELLO);
  const first = [roleCheck(hello), leaderCheck(hello)];
  if (hello.role !== "leader") return first;
  const [status, ring] = await Promise.all([
    backend.call<"status">({ op: "status" }),
    backend.call<"ring">({ op: "ring" }),
  ]);
  return [...first, votersCheck(status), slotsCheck(status, ring)];
}

function roleCheck({ role }: ClientHelloAnswer): Check {
  if (role === "new") return { name: "role", ok: false, detail: "no node was added yet" };
  return { name: "role", ok: true, detail: role };
}

function leaderCheck({ leader, epoch }: ClientHelloAnswer): Check {
  if (leader === undefined) return { name: "leader", ok: false, detail: "no leader is known" };
  return { name: "leader", ok: true, detail: `${shownAddresses(leader)}, epoch ${epoch}` };
}

/** An etcd outage delays topology changes, but does not affect clients. */
function votersCheck({ voters, stateAt }: StatusAnswer): Check {
  if (stateAt) return { name: "voters", ok: true, detail: `${stateAt.place}: ${stateAt.problem ?? "it answers"}` };
  const answering = voters.filter(({ answers }) => answers).length;
  const needed = majority(voters.length);
  return {
    name: "voters",
    ok: answering >= needed,
    detail: `${answering} of ${voters.length} answer, ${needed} needed`,
  };
}

/**
 * Stricter than `keys unavailable` of the diagnosis. That leaves out a slot with one of two copies,
 * which the leader can move by itself, but whose writes fail until it has.
 */
function slotsCheck({ nodes }: StatusAnswer, { members, slots }: RingAnswer): Check {
  const down = new Set(nodes.filter(({ state }) => state === "down").map(({ id }) => id));
  const answering = members.map(({ id }) => !down.has(id));
  const without = slots.filter(
    (replicas) => replicas.filter((place) => answering[place]).length < majority(replicas.length),
  );
  const detail = without.length === 0 ? "every slot has a quorum" : `${without.length} slots have no quorum`;
  return { name: "slots", ok: without.length === 0, detail };
}
