// Registers machines, and provisions volumes that stay in their zone, as those of a cloud do.
import type { IPersistentVolumeClaim } from "kubernetes-models/v1/PersistentVolumeClaim";
import { api, list } from "./control-plane.ts";

export const ZONE = "topology.kubernetes.io/zone";
const PROVISIONER = "holdfast.example/folders";

/** The zone of each machine that has one. */
export const zones = new Map<string, string>();

/** @param cpu What its pods may request. With 0, the machine is full. */
export async function addMachine(name: string, zone?: string, cpu = "4"): Promise<void> {
  if (zone !== undefined) zones.set(name, zone);
  const capacity = { cpu, memory: "16Gi", pods: "20" };
  await api("POST", "/api/v1/nodes", {
    metadata: { name, labels: { "kubernetes.io/hostname": name, [ZONE]: zone } },
    status: { capacity, allocatable: capacity, conditions: [{ type: "Ready", status: "True" }] },
  });
}

export async function addStorageClass(): Promise<void> {
  await api("POST", "/apis/storage.k8s.io/v1/storageclasses", {
    metadata: { name: "folders", annotations: { "storageclass.kubernetes.io/is-default-class": "true" } },
    provisioner: PROVISIONER,
    volumeBindingMode: "WaitForFirstConsumer",
  });
}

/** Makes a volume for each claim whose pod has got a machine. @returns All claims */
export async function provisionVolumes(): Promise<IPersistentVolumeClaim[]> {
  const claims = await list<IPersistentVolumeClaim>("persistentvolumeclaims");
  for (const { metadata, spec } of claims) {
    const machine = metadata?.annotations?.["volume.kubernetes.io/selected-node"];
    if (machine === undefined || spec?.volumeName !== undefined) continue;
    const zone = zones.get(machine);
    const terms = [{ matchExpressions: [{ key: ZONE, operator: "In", values: [zone] }] }];
    await api("POST", "/api/v1/persistentvolumes", {
      metadata: { name: `volume-${metadata?.uid}` },
      spec: {
        storageClassName: spec?.storageClassName,
        accessModes: spec?.accessModes,
        capacity: spec?.resources?.requests,
        claimRef: { namespace: metadata?.namespace, name: metadata?.name, uid: metadata?.uid },
        csi: { driver: "folders.holdfast.example", volumeHandle: metadata?.uid },
        ...(zone !== undefined && { nodeAffinity: { required: { nodeSelectorTerms: terms } } }),
      },
    });
  }
  return claims;
}
