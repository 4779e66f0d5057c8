// `./node_server`: its pages, its options and its exit statuses. This stops the shared cluster.
import { existsSync } from "node:fs";
import { Authority } from "../../../support/certificates.ts";
import { ask, eventually, shapeOf } from "../answers.ts";
import { answersOk, type Cluster } from "./cluster.ts";
import { metricsOf, request } from "./http.ts";
import { askRun, freePort, start } from "./processes.ts";

export async function useNodeServer({ nodeUrl: url, token, servers }: Cluster): Promise<void> {
  const node = { url, token };
  for (const page of ["/livez", "/missing"]) await ask(`node GET ${page}`, () => request(node, `GET ${page}`));
  await ask("node GET /readyz", () => eventually(() => answersOk(`${url}/readyz`)));
  await ask("node GET /admin/status", async () => shapeOf(await request(node, "GET /admin/status")));
  await ask("node GET /metrics", () => metricsOf(node));
  await ask("node GET /metrics without a token", () => request({ url, token: "" }, "GET /metrics"));
  await askRun("node_server", "0 --data-dir a");
  for (const server of servers.toReversed()) await ask("a server after SIGTERM", () => server.stop());

  await ask("node_server with TLS and --restored", async () => {
    const authority = new Authority();
    const { ca, cert, key } = authority.issue();
    const [port, http, health] = [freePort(), freePort(), freePort()];
    const ports = `${port} --host 127.0.0.1 --advertise 127.0.0.1:${port} --http ${http} --health ${health}`;
    const tls = `--tls-ca ${ca} --tls-cert ${cert} --tls-key ${key} --insecure`;
    const restored = start("node_server", `${ports} --data-dir a --restored --log-file a.log ${tls}`);
    await eventually(() => answersOk(`http://127.0.0.1:${health}/livez`));
    await eventually(() => restored.output().includes("\n"));
    authority[Symbol.dispose]();
    return [await restored.stop(), existsSync("a.log")];
  });
  for (const line of ["--version", "0 --data-dir c --restored --accept-old-data"]) await askRun("node_server", line);
}
