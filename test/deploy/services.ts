// Reads which processes each deployment starts, from today's files or those of a release.
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import type { IStatefulSet } from "kubernetes-models/apps/v1/StatefulSet";
import type { IPodTemplateSpec } from "kubernetes-models/v1/PodTemplateSpec";
import { parse, parseAllDocuments } from "yaml";
import { examplesOf, ROOT } from "../docs/terminal.ts";

export const TOOLS = ["systemd", "Compose", "Kubernetes"] as const;
export type Tool = (typeof TOOLS)[number];
export type Kind = "node" | "serve" | "redis" | "follow";

/** The units that keep running. */
export const DAEMON_UNITS = [
  "holdfast-node@.service",
  "holdfast-coordinator.service",
  "holdfast-redis.service",
  "holdfast-follow.service",
] as const;

export interface Service {
  readonly name: string;
  readonly kind: Kind;
  /** For a shell. It begins with `node_server` or `runtime`. */
  readonly command: string;
  /** As `NAME=value`, for a shell. */
  readonly environment: readonly string[];
  /** Of Compose, as `source:target:mode`. */
  readonly volumes?: readonly string[];
  readonly pod?: IPodTemplateSpec;
}

interface ComposeService {
  readonly command?: string;
  readonly environment?: Readonly<Record<string, string>>;
  readonly volumes?: readonly string[];
}

export function deployFile(file: string, release?: string): string {
  if (release === undefined) return fs.readFileSync(path.join(ROOT, "deploy", file), "utf8");
  return execFileSync("git", ["show", `${release}:deploy/${file}`], { cwd: ROOT, encoding: "utf8" });
}

/** The first code block of deploy/README.md that contains this text. */
export function blockWith(marker: string): string {
  return examplesOf("deploy/README.md").find(({ text }) => text.includes(marker))?.text ?? "false";
}

export function composeServices(release?: string): Readonly<Record<string, ComposeService>> {
  const compose: unknown = parse(deployFile("compose.yaml", release), { merge: true });
  return (compose as { readonly services: Record<string, ComposeService> }).services;
}

export function servicesOf(tool: Tool, release?: string): Service[] {
  const found = { systemd: units, Compose: containers, Kubernetes: pods }[tool](release);
  return found.map((service) => {
    const [program, command] = service.command.split(" ");
    return { ...service, kind: program === "node_server" ? "node" : (command as Kind) };
  });
}

function units(release?: string): Omit<Service, "kind">[] {
  return DAEMON_UNITS.map((name) => {
    const text = deployFile(`systemd/${name}`, release).replaceAll("%i", "5001");
    const [, program, rest] = /^ExecStart=\/usr\/bin\/(\S+) (.*)/m.exec(text) ?? [];
    const command = `${program === "holdfast" ? "runtime" : "node_server"} ${rest}`;
    const environment = /^Environment=(.*)/m.exec(text)?.[1]?.split(" ") ?? [];
    return { name, command, environment };
  });
}

function containers(release?: string): Omit<Service, "kind">[] {
  return Object.entries(composeServices(release)).flatMap(([name, { command, environment = {}, volumes = [] }]) => {
    const variables = Object.entries(environment).map(([variable, value]) => `${variable}="${value}"`);
    return command === undefined ? [] : [{ name, command, environment: variables, volumes }];
  });
}

function pods(release?: string): Omit<Service, "kind">[] {
  return parseAllDocuments(deployFile("kubernetes/holdfast.yaml", release), { merge: true }).flatMap((document) => {
    const pod = (document.toJS() as IStatefulSet).spec?.template;
    const container = pod?.spec?.containers[0];
    if (pod === undefined || container === undefined) return [];
    const { name, args = [], env = [] } = container;
    // Any word will do for the pod's name, namespace and zone.
    const environment = env.map((variable) => `${variable.name}=${variable.value ?? "a"}`);
    return [{ name, command: args.join().replace(/^.*exec /s, ""), environment, pod }];
  });
}
