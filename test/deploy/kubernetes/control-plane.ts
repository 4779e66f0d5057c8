// A real etcd, API server, controller manager and scheduler on loopback, and a client for them.
// They run until the namespaces of kubernetes.test.ts end.
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import type { IncomingMessage } from "node:http";
import https from "node:https";
import path from "node:path";
import { text } from "node:stream/consumers";
import { until } from "../../support/polling.ts";
import { EtcdProcess } from "../../support/processes/etcd-process.ts";
import { BRIDGE_ADDRESS, startNetwork } from "./network.ts";
import { FOLDER, KUBECONFIG, sh } from "./shell.ts";

const PORT = 16_443;
const SERVER = `https://127.0.0.1:${PORT}`;
const START_MS_MAX = 300_000;
const TOKEN = randomUUID();

export async function startControlPlane(): Promise<void> {
  await startNetwork();
  const etcd = await EtcdProcess.start(1);
  await sh(`
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=api -addext subjectAltName=IP:127.0.0.1 -keyout api.key -out api.pem
    echo ${TOKEN},admin,admin,system:masters > api-tokens.csv
    kubectl config set-cluster test --server ${SERVER} --certificate-authority api.pem
    kubectl config set-credentials admin --token ${TOKEN}
    kubectl config set-context test --cluster test --user admin
    kubectl config use-context test`);
  start("kube-apiserver", [
    `--etcd-servers=http://${etcd.endpoints[0]}`,
    "--bind-address=127.0.0.1",
    `--secure-port=${PORT}`,
    `--advertise-address=${BRIDGE_ADDRESS}`,
    "--endpoint-reconciler-type=none",
    "--service-cluster-ip-range=10.96.0.0/24",
    "--tls-cert-file=api.pem",
    "--tls-private-key-file=api.key",
    "--token-auth-file=api-tokens.csv",
    `--service-account-issuer=${SERVER}`,
    "--service-account-key-file=api.key",
    "--service-account-signing-key-file=api.key",
    // The machines send no heartbeats, and the pods need no service accounts.
    "--disable-admission-plugins=TaintNodesByCondition,ServiceAccount",
    // On by default since 1.35.
    "--feature-gates=PodTopologyLabelsAdmission=true",
  ]);
  await until("the API server", () => api("GET", "/readyz").catch(() => undefined), START_MS_MAX);
  const common = [`--kubeconfig=${KUBECONFIG}`, "--leader-elect=false", "--bind-address=127.0.0.1"];
  start("kube-controller-manager", [...common, `--secure-port=${PORT + 1}`, "--controllers=*,-nodelifecycle"]);
  start("kube-scheduler", [...common, `--secure-port=${PORT + 2}`]);
}

function start(program: string, args: readonly string[]): void {
  const log = fs.openSync(path.join(FOLDER, `${program}.log`), "a");
  const file = path.join(process.env["HOLDFAST_KUBERNETES"] ?? "", "bin", program);
  spawn(file, args, { cwd: FOLDER, stdio: ["ignore", log, log] }).unref();
}

/** @returns The body of the answer, or undefined if the object is gone or was replaced */
export async function api(method: string, at: string, body?: object): Promise<string | undefined> {
  const sent = body === undefined ? "" : JSON.stringify(body);
  const headers = {
    authorization: `Bearer ${TOKEN}`,
    "content-type": method === "PATCH" ? "application/strategic-merge-patch+json" : "application/json",
    "content-length": Buffer.byteLength(sent),
  };
  const request = https.request(SERVER + at, { method, headers, ca: fs.readFileSync(path.join(FOLDER, "api.pem")) });
  const [response] = (await once(request.end(sent), "response")) as [IncomingMessage];
  const answer = await text(response);
  const { statusCode = 0 } = response;
  if (statusCode === 404 || statusCode === 409) return undefined;
  if (statusCode >= 300) throw new Error(`${method} ${at}: ${answer}`);
  return answer;
}

/** @param resource Such as `pods`, or `namespaces/holdfast/pods` */
export async function list<Item>(resource: string): Promise<Item[]> {
  return (JSON.parse((await api("GET", `/api/v1/${resource}`)) ?? "") as { readonly items: Item[] }).items;
}
