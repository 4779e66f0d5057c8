// The routes of the REST API. events.ts has those that stream.
import { ask, eventually, FAR_FUTURE, namesOf, NON_ASCII, PATIENCE_MS, shapeOf, TTL_MS } from "../answers.ts";
import { BYTES } from "../library/client.ts";
import { type Cluster, TOKEN_FILES } from "./cluster.ts";
import { type Extras, metricsOf, offerRoutes, request, send, type Server } from "./http.ts";
import { freePort, start } from "./processes.ts";

type Row = readonly [line: string, body?: unknown, headers?: Record<string, string>];

const WAIT = `timeoutMs=${PATIENCE_MS}`;
const ALL = `consistency=all&${WAIT}`;
const ODD_TEXTS = ["", "-1", "NaN", "null", NON_ASCII];
const ODD_FIELDS = [null, -1, String(TTL_MS), "", true, []];
const expiresAt = FAR_FUTURE.getTime();

const KEYS: readonly Row[] = [
  [`PUT /keys/r:a?${ALL}&ttlMs=${TTL_MS}`, NON_ASCII],
  [`GET /keys/r:a?${ALL}`],
  [`HEAD /keys/r:a?${ALL}`],
  ["GET /keys/r:a", undefined, { "if-none-match": "*" }],
  ["HEAD /keys/r:a", undefined, { "if-none-match": '"1.99999"' }],
  ["GET /keys/r:a", undefined, { accept: "text/plain" }],
  ["GET /keys/r:a", undefined, { accept: "image/png" }],
  ["GET /keys/r:a", undefined, { origin: "http://localhost:1" }],
  ["PUT /keys/r:a", "1", { "if-none-match": "*" }],
  ["PUT /keys/r:a", "1", { "if-match": '"1.99999"' }],
  ["PUT /keys/r:a", "1", { "if-match": "*" }],
  ["PUT /keys/r:a", { value: "2", ifValue: "1", previous: true, consistency: "all", ttlMs: TTL_MS }],
  ["PUT /keys/r:a", { value: "3", keepTtl: true }],
  ["PUT /keys/r:a", { value: { base64: "AP+A" }, expiresAt }],
  ["GET /keys/r:a"],
  ["PUT /keys/r:a", "{", { "content-type": "application/json" }],
  ["PUT /keys/r:a", BYTES],
  ["GET /keys/r:a", undefined, { accept: "application/octet-stream" }],
  ["PUT /keys/r:a", ""],
  [`PUT /keys/r:/${NON_ASCII}%2F%25`, "1"],
  ["GET /keys/%ff"],
  ["GET /keys/"],
  ["PATCH /keys/r:a"],
  ["GET /missing"],
  ["DELETE /keys/r:a", undefined, { "if-match": '"1.99999"' }],
  [`DELETE /keys/r:a?${ALL}`],
  ["DELETE /keys/r:a"],
  ["GET /keys/r:a"],
  ["POST /keys/r:n/increment"],
  [`POST /keys/r:n/increment?${ALL}`, { by: 2, min: 0, max: 5, ttlMs: TTL_MS, consistency: "all" }],
  ["POST /keys/r:n/increment", { by: 9, max: 5 }],
  [`POST /keys/r:n/append?${ALL}`, { value: "x", consistency: "all" }],
  ["POST /keys/r:n/increment", {}],
  [`POST /keys/r:n/expire?${ALL}`, { ttlMs: TTL_MS, previous: true, consistency: "all" }],
  ["POST /keys/r:n/expire", { expiresAt }],
  ["POST /keys/r:n/expire", { expiresAt: FAR_FUTURE.toISOString() }],
  ["POST /keys/r:missing/expire", { ttlMs: null }],
  [
    `POST /atomic?${WAIT}`,
    { checks: [{ key: "r~a", version: null }], changes: ["a", "b", "c"].map((part) => put(`r~${part}`)) },
  ],
  ["POST /atomic", { checks: [{ key: "r~a", version: null }], changes: [{ op: "delete", key: "r~a" }] }],
  ["POST /atomic", { changes: [{ op: "increment", key: "r:n" }] }],
  ["POST /atomic", {}],
  [`POST /batch?${WAIT}`, { operations: [put("r:b"), ...["get", "delete"].map((op) => ({ op, key: `r:${op}` }))] }],
  [
    "POST /batch",
    {
      operations: [
        { op: "get", key: "r~a" },
        { op: "increment", key: "r:n" },
      ],
    },
  ],
  ["POST /batch", { operations: [{ op: "unknown" }] }],
  ["POST /batch", "text"],
  [`GET /keys?prefix=r~&limit=2&values=true&reverse=true&${WAIT}`],
  ["GET /keys?prefix=r~&from=b&to=c"],
  [`GET /count?prefix=r~&from=b&to=d&${WAIT}`],
  ["GET /count"],
  [`POST /streams/s?ttlMs=${TTL_MS}&${WAIT}`, { item: NON_ASCII }],
  ["POST /streams/s", null],
  ["POST /streams/s", "text"],
  ["POST /streams/a~b", {}],
  ["GET /streams/s?after=x"],
  ["GET /streams/s?after=99"],
  ["GET /watch?since=x"],
  ["POST /apps", { app: "blog" }],
  ["POST /apps", { app: "blog" }],
  ["POST /apps", { app: "old", prefix: "old:" }],
  ["POST /apps/blog/tokens", { name: "reports", readOnly: true }],
  ["DELETE /apps/blog/tokens/reports"],
  ["DELETE /apps/old?deleteKeys=true"],
  ["GET /apps/old"],
  ["GET /admin/operations/999"],
  ["DELETE /admin/operations/999"],
  ["DELETE /admin/nodes/Z?force=true"],
  ["PUT /admin/replicas", { replicas: "1" }],
  ["POST /admin/stepdown"],
  ["GET /livez"],
];

/** These answer with measurements. */
const VIEWS: readonly Row[] = [
  ["GET /apps"],
  ["GET /apps/blog"],
  [`GET /usage?prefix=r&limit=1&${WAIT}`],
  ["GET /hotkeys?limit=1"],
  ["GET /admin/status"],
  ["GET /admin/nodes"],
  ["GET /admin/ring"],
  ["GET /admin/where?key=r:b"],
  ["GET /admin/repair"],
  ["GET /admin/operations"],
  ["POST /admin/plan", { change: "setreplica", replicas: 1 }],
  ["GET /readyz?verbose"],
  ["GET /docs"],
  ["GET /"],
];

function put(key: string): object {
  return { op: "put", key, value: "1" };
}

function nameOf([line, body, headers]: Row): string {
  return [line, ...[body, headers].filter((part) => part !== undefined).map((part) => JSON.stringify(part))].join(" ");
}

async function askRow(server: Server, row: Row): Promise<void> {
  const [line, body, headers = {}] = row;
  await ask(nameOf(row), () => request(server, line, { body, headers }));
}

async function viewOf(server: Server, line: string, extras?: Extras): Promise<object> {
  const answer = await request(server, line, extras);
  return { status: answer.status, type: answer.headers["content-type"], body: shapeOf(answer.body) };
}

export async function useRest(cluster: Cluster): Promise<void> {
  await offerRoutes(cluster);
  for (const row of KEYS) await askRow(cluster, row);
  for (const row of VIEWS) await ask(nameOf(row), () => viewOf(cluster, row[0], { body: row[1] }));
  await ask("GET /admin/slowlog", async () =>
    namesOf(Object.keys((await request(cluster, "GET /admin/slowlog")).body as object)),
  );
  await ask("GET /openapi.json", async () => (await request(cluster, "GET /openapi.json")).status);
  await ask("GET /keys with a cursor", async () => {
    const { cursor } = (await request(cluster, "GET /keys?prefix=r~&limit=2")).body as { cursor: string };
    return await request(cluster, `GET /keys?prefix=r~&cursor=${encodeURIComponent(cursor)}`);
  });
  for (const text of ODD_TEXTS) {
    for (const name of ["consistency", "timeoutMs", "ttlMs", "unknown"])
      await askRow(cluster, [`PUT /keys/r:odd?${name}=${text}`, "1"]);
    for (const name of ["limit", "cursor", "values", "reverse", "from"])
      await askRow(cluster, [`GET /keys?prefix=r~&${name}=${text}`]);
  }
  for (const odd of ODD_FIELDS) {
    for (const name of ["value", "ttlMs", "expiresAt", "keepTtl", "ifValue", "unknown"])
      await askRow(cluster, ["PUT /keys/r:odd", { value: "1", [name]: odd }]);
    for (const name of ["by", "max"]) await askRow(cluster, [`POST /keys/r:${name}/increment`, { [name]: odd }]);
  }
  await useTokens(cluster);
}

async function useTokens(cluster: Cluster): Promise<void> {
  const { body } = await request(cluster, "POST /apps/blog/tokens", { body: {} });
  const tokens = { no: "", "a read-only": cluster.readToken, "an application's": (body as { token: string }).token };
  for (const [kind, token] of Object.entries(tokens))
    for (const line of ["PUT /keys/r:b", "GET /keys/r:b", "POST /admin/stepdown", "GET /livez"])
      await ask(`${line} with ${kind} token`, () =>
        request({ url: cluster.url, token }, line, line.startsWith("PUT") ? { body: "2" } : {}),
      );
}

/** Changes the cluster, so it comes after the parts that read and write keys. */
export async function useAdministration(cluster: Cluster): Promise<void> {
  const finished = async (line: string, body?: unknown): Promise<unknown> => {
    // A quick change answers 200, and a slower one 202.
    const response = await send(cluster, line, { body });
    await response.arrayBuffer();
    await eventually(async () => {
      const { operations } = (await request(cluster, "GET /admin/operations")).body as { operations: object[] };
      return operations.every((operation) => "endedAgoMs" in operation);
    });
    return response.ok || response.status;
  };
  await ask("GET /metrics", () => metricsOf(cluster));
  await ask("POST /admin/repair", () => finished("POST /admin/repair?node=A"));
  await ask("PUT /admin/replicas", () => finished("PUT /admin/replicas", { replicas: 1 }));
  const [port, http] = [freePort(), freePort()];
  const node = start("node_server", `${port} --id B --zone east --weight 2 --join ${cluster.address} ${TOKEN_FILES}`);
  await ask("node_server --join", () =>
    eventually(async () => {
      const { nodes } = (await request(cluster, "GET /admin/nodes")).body as { nodes: Record<string, unknown>[] };
      const { id, zone, weight } = nodes[1] ?? {};
      return zone !== undefined && { id, zone, weight };
    }),
  );
  await ask("POST /admin/nodes", () =>
    finished("POST /admin/nodes", { id: "A", address: `127.0.0.1:${port}`, weight: 1 }),
  );
  const place = `--join ${cluster.address} --cluster-file standby/cluster.json`;
  const standby = start("runtime", `serve ${place} --port ${freePort()} --http ${http} ${TOKEN_FILES}`);
  await ask("GET /keys of a standby", () =>
    eventually(async () => {
      const answer = await request({ ...cluster, url: `http://127.0.0.1:${http}` }, "GET /keys?prefix=feed:");
      return answer.status !== 503 && answer; // until it has found the leader
    }),
  );
  await ask("POST /admin/stepdown with a standby", () =>
    eventually(async () => {
      const answer = await request(cluster, "POST /admin/stepdown");
      return answer.status !== 409 && answer;
    }),
  );
  await ask("a node and a leader after SIGTERM", async () => [await standby.stop(), await node.stop()]);
}
