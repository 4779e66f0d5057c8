// Where the real scheduler puts the storage pods. No pod runs here.
import type { IPod } from "kubernetes-models/v1/Pod";
import { afterEach, beforeAll, beforeEach, expect, test } from "vitest";
import { list, startControlPlane } from "./control-plane.ts";
import { NEW_IMAGE } from "./images.ts";
import { addMachine, addStorageClass, provisionVolumes, zones } from "./machines.ts";
import { checkOut, follow } from "./manual.ts";
import { sh } from "./shell.ts";

const APPLY = "deploy/kubernetes/apply holdfast";

beforeAll(async () => {
  await startControlPlane();
  await addStorageClass();
  await follow("create namespace");
});

beforeEach(() => checkOut(NEW_IMAGE));

afterEach(async () => {
  await sh(`
    kubectl -n holdfast delete statefulsets --all --cascade=orphan
    kubectl -n holdfast delete pods --all --force
    kubectl -n holdfast delete pvc,nodes --all`);
  zones.clear();
});

/** For each storage pod its zone, `none` on a machine without one, or why it has no machine. */
async function places(): Promise<string[]> {
  await provisionVolumes();
  const pods = await list<IPod>("pods?labelSelector=app.kubernetes.io/component=node");
  return pods.map(placeOf).sort();
}

function placeOf({ spec, status }: IPod): string {
  if (spec?.nodeName !== undefined) return zones.get(spec.nodeName) ?? "none";
  return status?.conditions?.[0]?.message?.includes("topology spread") ? "waits for a zone" : "pending";
}

async function addMachinesWithZoneCFull(): Promise<void> {
  for (const name of ["a1", "a2", "b1"]) await addMachine(name, name[0]);
  await addMachine("c1", "c", "0");
}

async function restartPods(): Promise<void> {
  await sh("kubectl -n holdfast delete pods --all --force");
}

test("machines without zones get all pods", async () => {
  for (const name of ["one", "two", "three"]) await addMachine(name);
  expect(await follow(APPLY)).toMatchObject({ stderr: "" });
  await expect.poll(places).toEqual(["none", "none", "none"]);
});

test("machines in a single zone get all pods", async () => {
  for (const name of ["a1", "a2", "a3"]) await addMachine(name, "a");
  expect(await follow(APPLY)).toMatchObject({ stderr: "" });
  await expect.poll(places).toEqual(["a", "a", "a"]);
});

test("three zones get one pod each, and six pods stay six when the file is applied again", async () => {
  for (const name of ["a1", "a2", "a3", "b1", "b2", "c1", "c2"]) await addMachine(name, name[0]);
  await follow(APPLY);
  await expect.poll(places).toEqual(["a", "b", "c"]);
  await sh("kubectl -n holdfast scale statefulset holdfast-node --replicas=6");
  await expect.poll(places).toEqual(["a", "a", "b", "b", "c", "c"]);
  expect(await follow(APPLY)).toMatchObject({ stderr: "" });
  await restartPods();
  await expect.poll(places).toEqual(["a", "a", "b", "b", "c", "c"]);
});

test("while one zone is full, its pod waits instead of sharing another", async () => {
  await addMachinesWithZoneCFull();
  await follow(APPLY);
  await expect.poll(places).toEqual(["a", "b", "waits for a zone"]);
  await addMachine("c2", "c");
  await expect.poll(places).toEqual(["a", "b", "c"]);
});

test("pods that already share a zone are reported, and can still restart", async () => {
  await addMachinesWithZoneCFull();
  await sh("kubectl -n holdfast apply -f deploy/kubernetes/holdfast.yaml");
  await expect.poll(places).toEqual(["a", "a", "b"]);
  expect((await follow(APPLY)).stderr).toMatch(/not spread evenly.* 2 in a,/);
  await restartPods();
  await expect.poll(places).toEqual(["a", "a", "b"]);
});

test("the rule does not change, and so restarts no pod, while one is not ready", async () => {
  for (const name of ["a1", "b1", "c1"]) await addMachine(name, name[0]);
  await sh("kubectl -n holdfast apply -f deploy/kubernetes/holdfast.yaml");
  await expect.poll(places).toEqual(["a", "b", "c"]);
  expect((await follow(APPLY)).stderr).toContain("stays ScheduleAnyway");
  expect((await sh("kubectl -n holdfast get statefulset holdfast-node -o json")).stdout).not.toContain("DoNotSchedule");
});

test("a zone with only tainted machines keeps no pod waiting, and the shared zone is reported", async () => {
  for (const name of ["a1", "a2", "b1", "c1"]) await addMachine(name, name[0]);
  await sh("kubectl taint node c1 gpu=true:NoSchedule");
  expect((await follow(APPLY)).stderr).toContain("will share a zone");
  await expect.poll(places).toEqual(["a", "a", "b"]);
  await restartPods();
  await expect.poll(places).toEqual(["a", "a", "b"]);
});

test("four pods stay four after their StatefulSet was deleted, also with a reformatted file", async () => {
  for (const name of ["one", "two", "three", "four"]) await addMachine(name);
  await follow(APPLY);
  await sh("kubectl -n holdfast scale statefulset holdfast-node --replicas=4");
  await expect.poll(places).toEqual(["none", "none", "none", "none"]);
  await sh(`
    kubectl -n holdfast delete statefulset holdfast-node --cascade=orphan
    sed -i 's/ # set by apply/  # set by apply/' deploy/kubernetes/holdfast.yaml`);
  await follow(APPLY);
  expect((await sh("kubectl -n holdfast get statefulset holdfast-node -o jsonpath={.spec.replicas}")).stdout).toBe("4");
});

test("an option, or a file without its marks, is refused", async () => {
  await expect(sh(`${APPLY} --dry-run=server`)).rejects.toThrow("takes no options");
  await sh("sed -i 's/# set by apply//' deploy/kubernetes/holdfast.yaml");
  await expect(sh(APPLY)).rejects.toThrow("nothing was applied");
  expect((await sh("kubectl -n holdfast get statefulsets -o name")).stdout).toBe("");
});
