// An operator follows deploy/README.md, while clients write. Each task begins as soon as Kubernetes
// says that all pods are ready, so a pod that is ready too early costs a quorum.
//
// The API server, controller manager and scheduler are real. A script stands in for the kubelet,
// the volumes, DNS and `kubectl exec`. So the probes' initial delay is not tested, and neither is
// replacing the coordinators' StatefulSet.
import fs from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { IPod } from "kubernetes-models/v1/Pod";
import { expect, onTestFailed, test } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { Load } from "../../support/load/load.ts";
import { expectKept } from "../../support/processes/cluster-checks.ts";
import { SEED } from "../../support/seed.ts";
import { list, startControlPlane } from "./control-plane.ts";
import { BROKEN_IMAGE, buildImages, NEW_IMAGE, NEWER_IMAGE, OLD_IMAGE, OLD_RELEASE } from "./images.ts";
import { runKubelet } from "./kubelet.ts";
import { addMachine, addStorageClass, ZONE } from "./machines.ts";
import { blockWith, checkOut, follow, withHoldfast } from "./manual.ts";
import { isReady } from "./network.ts";
import { LOGS } from "./pod.ts";
import { FOLDER, quoted, ROOT, sh } from "./shell.ts";

const SERVICE = "holdfast-coordinator.holdfast.svc";
const UPDATE = "apply holdfast && holdfast status --wait";
const SAMPLE_MS = 200;
const LOG_LINES_SHOWN = 40;

test("no routine operation fails a request or loses a write", async () => {
  onTestFailed(showPods);
  await startRelease();
  const load = await startLoad();
  const task = (name: string, run: () => Promise<void>): Promise<void> => underLoad(load, name, run);
  await task("apply the new manifests", () => update(NEW_IMAGE, 3));
  await task("scrape with the read token", scrapePods);
  await task("connect an application", connectApplication);
  await task("add a node", addNode);
  await task("update to an image that does not start", failToUpdate);
  await task("update", () => update(NEWER_IMAGE, 4));
  await task("drain a machine", () => drainMachineOf("holdfast-node-0"));
  await task("replace a volume", replaceVolume);
  await task("drain another machine", () => drainMachineOf("holdfast-node-2"));
  await task("remove a node", removeNode);
  const { acknowledged, errors, slowestMs } = await load.stop();
  console.log(`${acknowledged} requests were confirmed, the slowest after ${slowestMs} ms. Seed ${SEED}`);
  expect.soft([...errors]).toEqual([]);
  await expectKept(load);
});

async function startRelease(): Promise<void> {
  const images = buildImages();
  await startControlPlane();
  await addStorageClass();
  for (const zone of ["a", "b", "c"]) for (const number of [1, 2, 3]) await addMachine(`${zone}${number}`, zone);
  void runKubelet(images);
  await follow("create namespace");
  // Without the name of the service, so that `connectApplication` can see a renewal take effect.
  await sh(blockWith("subjectAltName").replace(`DNS:${SERVICE},`, ""));
  await sh(
    `git -C ${quoted(ROOT)} show ${OLD_RELEASE}:deploy/kubernetes/holdfast.yaml | kubectl -n holdfast apply -f -`,
  );
  await allReady(3, OLD_IMAGE);
  await expect.poll(() => members()).toEqual(numbered("holdfast-node", 3));
}

async function startLoad(): Promise<Load> {
  const token = fs.readFileSync(path.join(FOLDER, "secrets/holdfast/holdfast-token/token"), "utf8");
  const read = (name: string): Buffer => fs.readFileSync(path.join(FOLDER, `${name}.pem`));
  const tls = { ca: read("ca"), cert: read("cert"), key: read("key") };
  return await Load.start({
    addresses: numbered("holdfast-coordinator", 2).map((pod) => `${pod}.${SERVICE}:7401`),
    connect: (addresses, options) => connect(addresses, { ...options, token, tls }),
    callers: 2,
    thinkMs: 100,
    timeoutMs: 10_000,
    seed: SEED,
  });
}

async function update(image: string, nodes: number): Promise<void> {
  checkOut(image);
  const running = (await pods()).filter(isReady).length;
  const updating = follow(UPDATE);
  expect(await fewestReadyDuring(updating)).toBe(nodes + 1);
  expect(await podSummaries()).toEqual(readyPods(nodes, image));
  expect(await members()).toEqual(numbered("holdfast-node", nodes));
  expect(await strategies()).toBe("RollingUpdate RollingUpdate");
  // One before each pod that runs, one at the end, and the manual's own.
  expect((await updating).stdout.match(/may stop now/g)).toHaveLength(running + 2);
}

async function fewestReadyDuring(work: Promise<unknown>): Promise<number> {
  const ended = work.then(() => true);
  let fewest = Infinity;
  while (!(await Promise.race([ended, sleep(SAMPLE_MS, false)])))
    fewest = Math.min(fewest, (await pods()).filter(isReady).length);
  return fewest;
}

async function failToUpdate(): Promise<void> {
  checkOut(BROKEN_IMAGE);
  await sh("sed -i s/^seconds=600/seconds=45/ deploy/kubernetes/replace-pods");
  await expect(follow(UPDATE)).rejects.toThrow("The update is incomplete");
  const broken = (await pods()).filter(({ spec }) => spec?.containers[0]?.image === BROKEN_IMAGE);
  expect(broken.map(({ metadata }) => metadata?.name)).toEqual(["holdfast-node-0"]);
  expect(await strategies()).toBe("OnDelete OnDelete");
}

async function strategies(): Promise<string> {
  return (await sh("kubectl -n holdfast get statefulsets -o jsonpath='{.items[*].spec.updateStrategy.type}'")).stdout;
}

/** The pods have started without that token. */
async function scrapePods(): Promise<void> {
  const monitor = fs.readFileSync(path.join(FOLDER, "deploy/kubernetes/monitoring.yaml"), "utf8");
  const [, secret, key] = /credentials: \{ name: (\S+), key: (\S+) \}/.exec(monitor) ?? [];
  const token = atob((await sh(`kubectl -n holdfast get secret ${secret} -o jsonpath='{.data.${key}}'`)).stdout);
  const curl = `curl -sS --noproxy '*' --cacert ca.pem --cert cert.pem --key key.pem -H 'Authorization: Bearer ${token}'`;
  for (const { spec } of await pods()) {
    const url = `https://${spec?.hostname}.${spec?.subdomain}.holdfast.svc:8001/metrics`;
    await expect.poll(async () => (await sh(`${curl} ${url}`)).stdout).toContain("kv_build_info");
  }
}

async function connectApplication(): Promise<void> {
  const status = blockWith("exec holdfast-coordinator-0").replace("localhost", SERVICE) + "holdfast status";
  await expect(sh(status)).rejects.toThrow("certificate");
  await follow("subjectAltName");
  await expect.poll(() => sh(status)).toBeDefined();
  await follow("app add");
  await sh(`echo ${quoted(blockWith("kind: Deployment"))} | kubectl apply -f -`);
  await expect.poll(async () => (await withHoldfast("holdfast get shop/greeting")).stdout).toContain("hello");
}

async function addNode(): Promise<void> {
  await follow("--replicas=4");
  await allReady(4, NEW_IMAGE);
  expect(await members()).toEqual(numbered("holdfast-node", 4));
}

async function drainMachineOf(name: string): Promise<void> {
  const machineOf = async (): Promise<string> =>
    (await pods()).find(({ metadata }) => metadata?.name === name)?.spec?.nodeName ?? "";
  const machine = await machineOf();
  await sh(blockWith("kubectl drain").replace("machine-1", machine));
  await allReady(4, NEWER_IMAGE);
  expect(await machineOf()).not.toBe(machine);
  await sh(`kubectl uncordon ${machine}`);
}

async function replaceVolume(): Promise<void> {
  const volumes = (): number => fs.readdirSync(path.join(FOLDER, "volumes")).length;
  const before = volumes();
  await follow("delete pod holdfast-node-1");
  await allReady(4, NEWER_IMAGE);
  expect(volumes()).toBe(before + 1);
}

async function removeNode(): Promise<void> {
  await follow("removenode");
  await allReady(3, NEWER_IMAGE);
  expect(await members()).toEqual(numbered("holdfast-node", 3));
}

async function underLoad(load: Load, name: string, run: () => Promise<void>): Promise<void> {
  const begunAt = performance.now();
  await run();
  await load.progress(50);
  const took = Math.round((performance.now() - begunAt) / 1_000);
  const time = new Date().toISOString();
  console.log(`${time} ${name}: ${took} s. Longest pause ${load.gapMs()} ms`);
}

function numbered(name: string, count: number): string[] {
  return Array.from({ length: count }, (_, number) => `${name}-${number}`);
}

async function pods(): Promise<IPod[]> {
  return await list<IPod>("namespaces/holdfast/pods");
}

async function allReady(nodes: number, image: string): Promise<void> {
  await expect.poll(podSummaries).toEqual(readyPods(nodes, image));
}

async function podSummaries(): Promise<unknown[]> {
  return (await pods()).map((pod) => [pod.metadata?.name, pod.spec?.containers[0]?.image, isReady(pod)]);
}

function readyPods(nodes: number, image: string): unknown[] {
  const names = [...numbered("holdfast-coordinator", 2), ...numbered("holdfast-node", nodes)];
  return names.map((name) => [name, image, true]);
}

/** The nodes that hold slots. */
async function members(): Promise<string[]> {
  const { stdout } = await withHoldfast("holdfast status --json");
  const { nodes } = JSON.parse(stdout) as { readonly nodes: readonly { id: string; slots: number }[] };
  return nodes.flatMap(({ id, slots }) => (slots > 0 ? id : [])).sort();
}

async function showPods(): Promise<void> {
  console.log(
    (await sh(`kubectl get pods,pvc -A -o wide -L ${ZONE}; tail -n ${LOG_LINES_SHOWN} ${quoted(LOGS)}/*`)).stdout,
  );
}
