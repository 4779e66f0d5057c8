// test/cluster/memory/ has the same load against a real leader.
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { limitPipelining } from "../../../coordinator/http/pipelining.ts";
import { until } from "../../support/polling.ts";

const CLIENTS = 10;
const REQUESTS = 600;

test("the pipelines of many connections are read over several iterations of the event loop", async () => {
  const server = createServer();
  onTestFinished(() => server.close().closeAllConnections());
  limitPipelining(server);
  const counts = { connections: 0, requests: 0, inIteration: 0, most: 0 };
  server.on("connection", () => counts.connections++);
  server.on("request", () => {
    counts.requests++;
    if (counts.inIteration++ === 0) setImmediate(() => (counts.inIteration = 0));
    counts.most = Math.max(counts.most, counts.inIteration);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const clients = Array.from({ length: CLIENTS }, () => connect(port, "127.0.0.1").on("error", () => {}));
  await until("all connections", () => counts.connections === CLIENTS);
  for (const client of clients) client.write("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n".repeat(REQUESTS));
  await until("all requests", () => counts.requests === CLIENTS * REQUESTS);
  expect(counts.most).toBeLessThanOrEqual(3 * REQUESTS);
});

test("each response closes once with its connection, also one that waits behind another", async () => {
  const closed: string[] = [];
  const server = createServer(({ url = "" }, response) => {
    response.on("close", () => closed.push(url));
    if (url === "/ended") response.end();
    else response.write(`${url} has begun`);
  });
  onTestFinished(() => server.close().closeAllConnections());
  limitPipelining(server);
  await once(server.listen(0, "127.0.0.1"), "listening");
  const paths = ["/ended", "/endless", "/waiting"];
  const client = connect((server.address() as AddressInfo).port, "127.0.0.1");
  let text = "";
  client.on("data", (chunk) => (text += chunk.toString()));
  client.write(paths.map((path) => `GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`).join(""));
  await until("the second response", () => text.includes("/endless has begun"));
  client.destroy();
  await until("all responses to close", () => closed.length >= paths.length);
  expect(closed.toSorted()).toEqual(paths);
});
