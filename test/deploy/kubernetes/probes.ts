// Runs the HTTP probes of a container with the periods, timeouts and thresholds of its manifest.
// It skips `initialDelaySeconds`, which is for DNS caches: there are none here.
import { setTimeout as sleep } from "node:timers/promises";
import type { IContainer } from "kubernetes-models/v1/Container";
import type { IProbe } from "kubernetes-models/v1/Probe";

export interface Probed {
  readonly container: IContainer;
  readonly address: string;
  /** Aborted when the process has ended. */
  readonly ended: AbortSignal;
  readonly setReady: (isReady: boolean) => Promise<void>;
  readonly kill: () => void;
}

/** Resolves after the process has ended. */
export async function runProbes(probed: Probed): Promise<void> {
  const { startupProbe, livenessProbe, readinessProbe } = probed.container;
  for await (const hasStarted of verdicts(startupProbe, probed)) {
    if (hasStarted) break;
    probed.kill();
  }
  const watchLiveness = async (): Promise<void> => {
    for await (const isAlive of verdicts(livenessProbe, probed)) if (!isAlive) probed.kill();
  };
  const watchReadiness = async (): Promise<void> => {
    for await (const isReady of verdicts(readinessProbe, probed)) await probed.setReady(isReady);
  };
  await Promise.all([watchLiveness(), watchReadiness()]);
}

/** Yields each success, and each failure from the threshold on. A missing probe succeeds once. */
async function* verdicts(probe: IProbe | undefined, probed: Probed): AsyncGenerator<boolean> {
  if (probe === undefined) return yield true;
  const { periodSeconds = 10, failureThreshold = 3 } = probe;
  let failures = 0;
  const hasEnded = (): boolean => probed.ended.aborted;
  while (!hasEnded()) {
    failures = (await passes(probe, probed)) ? 0 : failures + 1;
    if (hasEnded()) return;
    if (failures === 0 || failures >= failureThreshold) yield failures === 0;
    await sleep(periodSeconds * 1_000, undefined, { signal: probed.ended }).catch(() => {});
  }
}

async function passes({ httpGet, timeoutSeconds = 1 }: IProbe, { container, address }: Probed): Promise<boolean> {
  const port = container.ports?.find(({ name }) => name === httpGet?.port)?.containerPort ?? httpGet?.port;
  try {
    const signal = AbortSignal.timeout(timeoutSeconds * 1_000);
    const response = await fetch(`http://${address}:${port}${httpGet?.path}`, { signal });
    await response.text();
    return response.ok;
  } catch {
    return false;
  }
}
