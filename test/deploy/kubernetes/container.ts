// Turns the specification of a pod into a command line, with its user, environment and volumes.
import fs from "node:fs";
import path from "node:path";
import type { IEnvVar } from "kubernetes-models/v1/EnvVar";
import type { IPersistentVolumeClaim } from "kubernetes-models/v1/PersistentVolumeClaim";
import type { IPod } from "kubernetes-models/v1/Pod";
import type { ISecret } from "kubernetes-models/v1/Secret";
import type { IVolume } from "kubernetes-models/v1/Volume";
import type { Image } from "./images.ts";
import type { PodNetwork } from "./network.ts";
import { FOLDER, ROOT } from "./shell.ts";

/** The objects that a pod refers to. */
export interface Referenced {
  readonly secrets: readonly ISecret[];
  readonly claims: readonly IPersistentVolumeClaim[];
}

/** The user of deploy/Dockerfile. */
const IMAGE_USER = 1000;
const SYSTEM = ["/usr", "/bin", "/lib", "/lib64", "/dev", "/proc", "/etc/hosts", "/etc/nsswitch.conf"];

/** The words that run a command inside the pod. Append the command. */
export function entryOf(pod: IPod, image: Image, network: PodNetwork, referenced: Referenced): string[] {
  const { containers: [container] = [], volumes = [], securityContext } = pod.spec ?? {};
  const root = path.join(FOLDER, "roots", network.name);
  for (const folder of ["etc", "data"]) fs.mkdirSync(path.join(root, folder), { recursive: true });
  fs.writeFileSync(path.join(root, "etc/passwd"), `node:x:${IMAGE_USER}:${IMAGE_USER}::/data:/bin/sh\n`);
  const shared = [...SYSTEM, process.execPath, path.join(ROOT, "node_modules")].filter((file) => fs.existsSync(file));
  const mounts = [...shared.map((file) => `${file}:${file}:ro`), `${image.folder}:/app:ro`];
  for (const { name, mountPath, readOnly } of container?.volumeMounts ?? []) {
    const volume = volumes.find((candidate) => candidate.name === name) as IVolume;
    mounts.push(`${folderOf(volume, pod, referenced)}:${mountPath}:${readOnly ? "ro" : "rw"}`);
  }
  const user = `${securityContext?.runAsUser ?? IMAGE_USER}:${securityContext?.runAsGroup ?? IMAGE_USER}`;
  const env = (container?.env ?? []).map((variable) => `${variable.name}=${valueOf(variable, pod, referenced)}`);
  return [
    ["nsenter", `--net=/run/netns/${network.name}`, "unshare", "--mount"],
    [path.join(import.meta.dirname, "enter-pod"), root, user, ...mounts, "--"],
    ["env", "-i", `PATH=/app:${path.dirname(process.execPath)}:/usr/bin`, "NODE_ENV=production", ...env],
  ].flat();
}

/** Writes the files of secrets that are new or have changed. Running pods see them. */
export function writeSecrets(secrets: readonly ISecret[], pods: readonly IPod[]): void {
  for (const secret of secrets) writeSecret(secret, secretFolder(secret.metadata?.namespace, secret.metadata?.name));
  for (const pod of pods)
    for (const { name, projected } of pod.spec?.volumes ?? [])
      for (const { secret } of projected?.sources ?? []) {
        if (secret?.optional && !secrets.some(({ metadata }) => metadata?.name === secret.name)) continue;
        writeSecret(named(secrets, pod, secret?.name), projectedFolder(pod, name));
      }
}

function writeSecret({ data = {} }: ISecret, folder: string): void {
  fs.mkdirSync(folder, { recursive: true });
  for (const [key, base64] of Object.entries(data)) {
    const file = path.join(folder, key);
    if (!fs.existsSync(file) || fs.readFileSync(file, "base64") !== base64) fs.writeFileSync(file, base64, "base64");
  }
}

function projectedFolder(pod: IPod, volume: string): string {
  return path.join(FOLDER, "projected", pod.metadata?.uid ?? "", volume);
}

function secretFolder(namespace = "", name = ""): string {
  return path.join(FOLDER, "secrets", namespace, name);
}

/** A claim that was deleted and made again has another folder, which is empty. */
function folderOf(
  { name, secret, projected, persistentVolumeClaim }: IVolume,
  pod: IPod,
  { claims }: Referenced,
): string {
  if (secret) return secretFolder(pod.metadata?.namespace, secret.secretName);
  if (projected) return projectedFolder(pod, name);
  const claim = named(claims, pod, persistentVolumeClaim?.claimName);
  const folder = path.join(FOLDER, "volumes", claim.metadata?.uid ?? "");
  fs.mkdirSync(folder, { recursive: true });
  fs.chownSync(folder, 0, pod.spec?.securityContext?.fsGroup ?? 0);
  fs.chmodSync(folder, 0o2775);
  return folder;
}

function valueOf({ name, value, valueFrom }: IEnvVar, pod: IPod, { secrets }: Referenced): string {
  if (valueFrom === undefined) return value ?? "";
  const { secretKeyRef, fieldRef } = valueFrom;
  if (secretKeyRef) return atob(named(secrets, pod, secretKeyRef.name).data?.[secretKeyRef.key] ?? "");
  if (fieldRef?.fieldPath === "metadata.name") return pod.metadata?.name ?? "";
  if (fieldRef?.fieldPath === "metadata.namespace") return pod.metadata?.namespace ?? "";
  const [, label] = /^metadata\.labels\['(.*)'\]$/.exec(fieldRef?.fieldPath ?? "") ?? [];
  if (label === undefined) throw new Error(`the source of the variable ${name} is not supported here`);
  return pod.metadata?.labels?.[label] ?? "";
}

function named<Item extends Pick<IPod, "metadata">>(items: readonly Item[], pod: IPod, name: string | undefined): Item {
  const found = items.find(
    ({ metadata }) => metadata?.name === name && metadata?.namespace === pod.metadata?.namespace,
  );
  if (found === undefined) throw new Error(`${pod.metadata?.name} needs ${name}, which does not exist`);
  return found;
}
