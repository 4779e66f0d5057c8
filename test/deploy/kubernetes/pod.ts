// The life of one pod with one container: it starts the process, restarts it when it ends, reports
// its status, and stops it when the pod is deleted.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { IContainer } from "kubernetes-models/v1/Container";
import type { IPod } from "kubernetes-models/v1/Pod";
import { entryOf, type Referenced } from "./container.ts";
import { api } from "./control-plane.ts";
import type { Image } from "./images.ts";
import { addPodNetwork, removePodNetwork } from "./network.ts";
import { runProbes } from "./probes.ts";
import { FOLDER, quoted } from "./shell.ts";

const RESTART_PAUSE_MS = 3_000;
export const LOGS = path.join(FOLDER, "logs");

export class RunningPod {
  readonly #pod: IPod;
  readonly #container: IContainer;
  readonly #url: string;
  #child: ChildProcess | undefined;
  #restarts = 0;
  #isStopping = false;
  #isReady: boolean | undefined;

  constructor(pod: IPod) {
    this.#pod = pod;
    this.#container = pod.spec?.containers[0] as IContainer;
    this.#url = `/api/v1/namespaces/${pod.metadata?.namespace}/pods/${pod.metadata?.name}`;
  }

  /** Resolves when the pod is gone. */
  async run(image: Image, referenced: Referenced): Promise<void> {
    const { namespace, name, uid } = this.#pod.metadata ?? {};
    const network = await addPodNetwork();
    const entry = entryOf(this.#pod, image, network, referenced);
    fs.writeFileSync(path.join(FOLDER, `exec-${namespace}-${name}`), `exec ${entry.map(quoted).join(" ")} "$@"\n`);
    await this.#report({ phase: "Running", podIP: network.address });
    const { command = image.command ?? [], args = [] } = this.#container;
    const isWanted = (): boolean => !this.#isStopping;
    for (; isWanted(); this.#restarts++) {
      await this.#runOnce([...entry, ...command, ...args], network.address);
      if (isWanted()) await sleep(RESTART_PAUSE_MS);
    }
    await removePodNetwork(network);
    await api("DELETE", this.#url, { gracePeriodSeconds: 0, preconditions: { uid } });
  }

  stop(): void {
    if (this.#isStopping) return;
    this.#isStopping = true;
    this.#terminate();
  }

  #terminate(): void {
    const child = this.#child;
    child?.kill("SIGTERM");
    setTimeout(() => child?.kill("SIGKILL"), (this.#pod.spec?.terminationGracePeriodSeconds ?? 0) * 1_000).unref();
  }

  async #runOnce([program = "", ...args]: readonly string[], address: string): Promise<void> {
    fs.mkdirSync(LOGS, { recursive: true });
    const log = fs.openSync(path.join(LOGS, this.#pod.metadata?.name ?? ""), "a");
    this.#child = spawn(program, args, { stdio: ["ignore", log, log] });
    fs.closeSync(log);
    const ending = new AbortController();
    const probes = runProbes({
      container: this.#container,
      address,
      ended: ending.signal,
      setReady: (isReady) => this.#setReady(isReady),
      kill: () => this.#terminate(),
    });
    await Promise.all([once(this.#child, "exit").then(() => ending.abort()), probes]);
    await this.#setReady(false);
  }

  async #setReady(isReady: boolean): Promise<void> {
    if (isReady === this.#isReady) return;
    this.#isReady = isReady;
    const status = isReady ? "True" : "False";
    const { name, image = "" } = this.#container;
    await this.#report({
      conditions: [{ type: "Ready", status, lastTransitionTime: new Date().toISOString() }],
      containerStatuses: [
        { name, image, imageID: image, ready: isReady, restartCount: this.#restarts, state: { running: {} } },
      ],
    });
  }

  async #report(status: IPod["status"]): Promise<void> {
    await api("PATCH", `${this.#url}/status`, { status });
  }
}
