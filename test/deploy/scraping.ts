// Whether a deployment's configuration of Prometheus reaches the HTTP port of a service.
import { parse } from "yaml";
import { blockWith, deployFile, type Service, type Tool } from "./services.ts";

interface PodMonitor {
  readonly selector: { readonly matchLabels: Readonly<Record<string, string>> };
  readonly podMetricsEndpoints: readonly { readonly port: string }[];
}

/** Where deploy/README.md runs each unit. */
const MACHINES = { node: ["db1", "db2", "db3"], serve: ["db1", "db2"], redis: ["app1"] };

export function isScraped(tool: Tool, { name, kind, command, pod }: Service): boolean {
  const [, port] = /--http (\d+)/.exec(command) ?? [];
  if (port === undefined || kind === "follow") return false;
  if (tool === "Compose") return deployFile("prometheus.yaml").includes(`"${name}:${port}"`);
  if (tool === "systemd")
    return MACHINES[kind].every((machine) => blockWith("job_name").includes(`"${machine}.example:${port}"`));

  const { spec } = parse(deployFile("kubernetes/monitoring.yaml")) as { readonly spec: PodMonitor };
  const labels = Object.entries(spec.selector.matchLabels);
  const declared = pod?.spec?.containers[0]?.ports?.find(({ containerPort }) => containerPort === Number(port));
  return (
    labels.every(([label, value]) => pod?.metadata?.labels?.[label] === value) &&
    spec.podMetricsEndpoints.some((endpoint) => endpoint.port === declared?.name)
  );
}
