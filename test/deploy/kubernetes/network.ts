// The network of the pods, and its DNS: a bridge without an uplink, and one hosts file.
//
// Each pod gets a network namespace and a new address, so it can use the manifest's ports. The
// address of a deleted pod stays silent, as in a real cluster.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import type { IPod } from "kubernetes-models/v1/Pod";
import type { IService } from "kubernetes-models/v1/Service";
import { FOLDER, sh } from "./shell.ts";

export const BRIDGE_ADDRESS = "10.244.0.1";
const HOSTS = path.join(FOLDER, "hosts");
/** The file is overwritten in place, and keeps its size, so that no reader finds it empty. */
const HOSTS_BYTES = 2_048;

export interface PodNetwork {
  readonly name: string;
  readonly address: string;
}

let networks = 0;

export async function startNetwork(): Promise<void> {
  if (Object.keys(os.networkInterfaces()).length > 0)
    throw new Error("this scenario changes the network and mounts, so only kubernetes.test.ts may start it");
  fs.writeFileSync(HOSTS, "");
  publishNames([], []);
  await sh(`
    mount -t tmpfs run /run
    echo "hosts: files" > nsswitch.conf
    mount --bind nsswitch.conf /etc/nsswitch.conf
    mount --bind hosts /etc/hosts
    ip link set dev lo up
    ip link add name pods address 02:00:00:00:00:01 type bridge
    ip address add ${BRIDGE_ADDRESS}/24 dev pods
    ip link set dev pods up`);
}

export async function addPodNetwork(): Promise<PodNetwork> {
  const name = `pod${++networks}`;
  const address = `10.244.0.${networks + 1}`;
  await sh(`
    ip netns add ${name}
    ip link add name ${name} type veth peer name eth0 netns ${name}
    ip link set dev ${name} master pods up
    ip -n ${name} address add ${address}/24 dev eth0
    ip -n ${name} link set dev eth0 up
    ip -n ${name} link set dev lo up`);
  return { name, address };
}

export async function removePodNetwork({ name }: PodNetwork): Promise<void> {
  await sh(`ip link delete dev ${name}; ip netns delete ${name}`);
}

/** Publishes the names of headless services, and those of their pods. */
export function publishNames(services: readonly IService[], pods: readonly IPod[]): void {
  const lines = ["127.0.0.1 localhost"];
  for (const service of services) {
    const name = `${service.metadata?.name}.${service.metadata?.namespace}.svc`;
    for (const pod of pods.filter((candidate) => isEndpoint(service, candidate))) {
      lines.push(`${pod.status?.podIP} ${name}`);
      if (pod.spec?.subdomain === service.metadata?.name)
        lines.push(`${pod.status?.podIP} ${pod.spec?.hostname}.${name}`);
    }
  }
  fs.writeFileSync(HOSTS, `${lines.join("\n")}\n`.padEnd(HOSTS_BYTES, "\n"), { flag: "r+" });
}

function isEndpoint({ metadata, spec }: IService, pod: IPod): boolean {
  if (spec?.clusterIP !== "None" || metadata?.namespace !== pod.metadata?.namespace) return false;
  const isSelected = Object.entries(spec.selector ?? {}).every(([key, value]) => pod.metadata?.labels?.[key] === value);
  return isSelected && pod.status?.podIP !== undefined && (spec.publishNotReadyAddresses === true || isReady(pod));
}

export function isReady({ metadata, status }: IPod): boolean {
  const ready = status?.conditions?.find(({ type }) => type === "Ready");
  return ready?.status === "True" && metadata?.deletionTimestamp === undefined;
}
