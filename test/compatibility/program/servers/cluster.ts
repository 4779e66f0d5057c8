// The cluster that most of the program shares: a storage node and a coordinator, with tokens.
import { writeFileSync } from "node:fs";
import { ask, eventually, shapeOf } from "../answers.ts";
import { freePort, linesOf, run, type Running, start } from "./processes.ts";

export interface Cluster {
  readonly address: string;
  readonly url: string;
  readonly nodeUrl: string;
  readonly token: string;
  readonly readToken: string;
  /** The options with which a command reaches it. */
  readonly access: string;
  readonly servers: readonly Running[];
}

export const TOKEN_FILES = "--token-file token --read-token-file read-token";

export async function answersOk(url: string, token = ""): Promise<boolean> {
  const response = await fetch(url, { headers: token ? { authorization: `Bearer ${token}` } : {} });
  await response.arrayBuffer();
  return response.ok;
}

export async function startCluster(): Promise<Cluster> {
  const [token, readToken] = ["admin-".repeat(8), "reader-".repeat(8)];
  writeFileSync("token", token, { mode: 0o600 });
  writeFileSync("read-token", readToken, { mode: 0o600 });
  const [node, nodeHttp, port] = [freePort(), freePort(), freePort()];
  const [http, health] = [freePort(), freePort()];
  const [address, url] = [`127.0.0.1:${port}`, `http://127.0.0.1:${http}`];
  const nodeUrl = `http://127.0.0.1:${nodeHttp}`;
  const servers = [start("node_server", `${node} --id A --data-dir a --http ${nodeHttp} ${TOKEN_FILES}`)];
  await eventually(() => answersOk(`${nodeUrl}/livez`));
  const place = `--join 127.0.0.1:${node} --create --cluster-file first/cluster.json`;
  const ports = `--host 127.0.0.1 --port ${port} --advertise ${address} --http ${http} --health ${health}`;
  servers.push(start("runtime", `serve ${place} ${ports} --replace-after 0 --read-cache 8 ${TOKEN_FILES}`));
  await eventually(() => answersOk(`${url}/livez`));
  const access = `--connect ${address} --token-file token`;
  await ask("shell addnode", async () => {
    const { status, output } = await run("runtime", `addnode A ${node} --weight 1 --json ${access}`);
    return [status, shapeOf(linesOf(output).at(-1))];
  });
  await eventually(() => answersOk(`${url}/keys`, token));
  await ask("serve", () => eventually(() => answersOk(`http://127.0.0.1:${health}/readyz`)));
  return { address, url, nodeUrl, token, readToken, access, servers };
}
