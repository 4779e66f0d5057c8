// Stands in for the kubelets of all machines: it polls the API server, and runs each pod that the
// scheduler has placed. An error in here is an unhandled rejection, which fails the run.
import { setTimeout as sleep } from "node:timers/promises";
import type { IPod } from "kubernetes-models/v1/Pod";
import type { ISecret } from "kubernetes-models/v1/Secret";
import type { IService } from "kubernetes-models/v1/Service";
import { type Referenced, writeSecrets } from "./container.ts";
import { api, list } from "./control-plane.ts";
import { BROKEN_IMAGE, type Image } from "./images.ts";
import { provisionVolumes } from "./machines.ts";
import { publishNames } from "./network.ts";
import { RunningPod } from "./pod.ts";

const POLL_MS = 500;

/** Runs until the process ends. */
export async function runKubelet(images: ReadonlyMap<string, Image>): Promise<never> {
  const running = new Map<string | undefined, RunningPod>();
  for (;;) {
    const pods = await list<IPod>("pods");
    const referenced = { claims: await provisionVolumes(), secrets: await list<ISecret>("secrets") };
    writeSecrets(referenced.secrets, pods);
    publishNames(await list<IService>("services"), pods);
    for (const pod of pods.filter(({ spec }) => spec?.nodeName !== undefined)) {
      if (pod.spec?.containers[0]?.image === BROKEN_IMAGE) {
        await keepPending(pod);
        continue;
      }
      const { uid, deletionTimestamp } = pod.metadata ?? {};
      if (!running.has(uid)) running.set(uid, start(pod, images, referenced));
      if (deletionTimestamp !== undefined) running.get(uid)?.stop();
    }
    await sleep(POLL_MS);
  }
}

async function keepPending({ metadata }: IPod): Promise<void> {
  if (metadata?.deletionTimestamp === undefined) return;
  await api("DELETE", `/api/v1/namespaces/${metadata.namespace}/pods/${metadata.name}`, { gracePeriodSeconds: 0 });
}

function start(pod: IPod, images: ReadonlyMap<string, Image>, referenced: Referenced): RunningPod {
  const name = pod.spec?.containers[0]?.image ?? "";
  const image = images.get(name);
  if (image === undefined) throw new Error(`there is no image ${name}`);
  const started = new RunningPod(pod);
  void started.run(image, referenced);
  return started;
}
