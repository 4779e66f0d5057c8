// Starts one process of each kind with the command line, variables and mounts of a deployment. Only
// addresses and paths are replaced. Links stand in for mounts.
import fs from "node:fs";
import path from "node:path";
import { describe, expect, test } from "vitest";
import { ownVersion } from "../../shared/process/command-line.ts";
import { Terminal } from "../docs/terminal.ts";
import { Authority } from "../support/certificates.ts";
import { PATIENT_FLAGS } from "../support/patient.ts";
import { soon, until } from "../support/polling.ts";
import { freePort } from "../support/ports.ts";
import { hasReleases, PREVIOUS_RELEASE } from "../support/processes/release.ts";
import { blockWith, composeServices, deployFile, type Service, servicesOf, type Tool, TOOLS } from "./services.ts";

const TOKEN = "the-token-of-this-cluster";
const NEW_TOKEN = "the-next-token-of-this-cluster";
const READ_TOKEN = "the-token-of-prometheus";
const FILES_OF_SECRETS: Readonly<Record<string, readonly string[]>> = {
  "holdfast-token": ["token"],
  "holdfast-read-token": ["read-token"],
  "holdfast-tls": ["ca.pem", "cert.pem", "key.pem"],
};
const CURL_TLS = "--cacert secrets/ca.pem --cert secrets/cert.pem --key secrets/key.pem";

interface Start {
  readonly port: number;
  readonly httpPort: number;
  /** Further options. */
  readonly more: string;
}

async function writeSecrets(terminal: Terminal, tool: Tool): Promise<void> {
  if (tool === "Compose") {
    const commands = blockWith("chmod 700").match(/(?<=^\$ )(?!docker).*/gm) ?? [];
    await terminal.shell(`${commands.join("\n").replaceAll("deploy/", "")}\necho ${TOKEN} > secrets/holdfast/token`);
    return;
  }
  using authority = new Authority();
  const { ca, cert, key } = authority.issue();
  await terminal.shell(`mkdir secrets; cd secrets; echo ${TOKEN} > token; echo ${READ_TOKEN} > read-token
    cp ${ca} ca.pem; cp ${cert} cert.pem; cp ${key} key.pem`);
}

/** Makes the folder that the service sees as `/`. */
function mount({ folder }: Terminal, { name, volumes, pod }: Pick<Service, "name" | "volumes" | "pod">): string {
  const root = path.join(folder, "roots", name);
  const link = (source: string, target: string): void => {
    fs.mkdirSync(path.dirname(root + target), { recursive: true });
    fs.symlinkSync(path.join(folder, source), root + target);
  };
  if (!volumes && !pod) link("secrets", "/etc/holdfast");
  for (const [source = "", target = ""] of volumes?.map((volume) => volume.split(":")) ?? []) {
    if (!source.startsWith("./secrets")) continue;
    fs.mkdirSync(path.join(folder, source), { recursive: true });
    link(source, target);
  }
  for (const { name: volume, mountPath } of pod?.spec?.containers[0]?.volumeMounts ?? []) {
    const { secret, projected } = pod?.spec?.volumes?.find((candidate) => candidate.name === volume) ?? {};
    const sources = projected?.sources?.map((source) => source.secret) ?? [{ ...secret, name: secret?.secretName }];
    for (const source of sources)
      for (const file of FILES_OF_SECRETS[source?.name ?? ""] ?? [])
        if (!source?.optional || fs.existsSync(path.join(folder, "secrets", file)))
          link(`secrets/${file}`, `${mountPath}/${file}`);
  }
  return root;
}

/**
 * Writes the command `start-<kind>`, which listens on free ports of the loopback interface.
 * @returns the shell commands that set its variables
 */
function writeStart(terminal: Terminal, service: Service, { port, httpPort, more }: Start): string {
  const command = service.command
    .replaceAll(/ --(?:host|advertise|join|connect|health) \S+| --create/g, "")
    .replace(/ \d+ /, ` ${port} `)
    .replace(/--http \d+/, `--http ${httpPort}`);
  const root = mount(terminal, service);
  const inRoot = (text: string): string => text.replaceAll(/(?<=[ ="])\/(?=etc|var|data)/g, `${root}/`);
  const variables = `[ ! -e .env ] || . ./.env; export ${inRoot(service.environment.join(" "))}`;
  terminal.writeCommand(`start-${service.kind}`, `${variables}\nexec "$NODE" "$ROOT"/${inRoot(command)} ${more} 2>&1`);
  return variables;
}

/** @returns the HTTP ports */
async function startAll(terminal: Terminal, tool: Tool, release?: string): Promise<number[]> {
  const leaderPort = await freePort();
  const leader = `127.0.0.1:${leaderPort}`;
  const options = {
    serve: PATIENT_FLAGS.join(" "),
    node: `--join ${leader}`,
    redis: `--connect ${leader}`,
    follow: `--connect ${leader}`,
  };
  const services = servicesOf(tool, release);
  const httpPorts: number[] = [];
  for (const [kind, more] of Object.entries(options)) {
    const service = services.find((candidate) => candidate.kind === kind);
    if (service === undefined) continue;
    const httpPort = await freePort();
    const port = kind === "serve" ? leaderPort : await freePort();
    const variables = writeStart(terminal, service, { port, httpPort, more });
    const running = terminal.start(`./start-${kind}`);
    const ready = { node: /joined the cluster/, follow: /following the cluster/ }[kind] ?? /listening/;
    await until(`the start of ${service.name}`, () => ready.test(running.printed()));
    if (service.command.includes("--http")) httpPorts.push(httpPort);
    if (kind === "node" && release === undefined)
      await soon(() => terminal.shell(`${variables}; "$NODE" "$ROOT/deploy/healthcheck.mjs" ${httpPort} --ready`));
  }
  return httpPorts;
}

/** What Compose's Prometheus finds in its `credentials_file`. */
function tokenOfPrometheus(terminal: Terminal): string {
  const { volumes = [] } = composeServices()["prometheus"] ?? {};
  const root = mount(terminal, { name: "prometheus", volumes });
  expect(fs.existsSync(`${root}/etc/holdfast/token`)).toBe(false);
  const [, file] = /credentials_file: (\S+)/.exec(deployFile("prometheus.yaml")) ?? [];
  return fs.readFileSync(root + file, "utf8").trim();
}

describe.each(TOOLS)("%s", (tool) => {
  function curl(terminal: Terminal, token: string, request: string): Promise<string> {
    const origin = tool === "Compose" ? "http://127.0.0.1" : `${CURL_TLS} https://127.0.0.1`;
    return terminal.shell(`curl -si --noproxy '*' -H "Authorization: Bearer ${token}" ${origin}:${request}`);
  }

  async function expectScrapes(terminal: Terminal, ports: number[], accepted: string, refused: string): Promise<void> {
    for (const port of ports)
      await soon(async () => {
        expect(await curl(terminal, accepted, `${port}/metrics`)).toContain(
          `kv_build_info{version="${ownVersion()}"} 1`,
        );
        expect(await curl(terminal, refused, `${port}/metrics`)).toMatch(/^HTTP\S+ 401/);
      });
  }

  test.skipIf(!hasReleases())("the files of the previous release start today's programs", async () => {
    await using terminal = await Terminal.open();
    await writeSecrets(terminal, tool);
    await expectScrapes(terminal, await startAll(terminal, tool, PREVIOUS_RELEASE), TOKEN, NEW_TOKEN);
  });

  test("Prometheus can only read, and every server sees a new admin token", async () => {
    await using terminal = await Terminal.open();
    await writeSecrets(terminal, tool);
    const ports = await startAll(terminal, tool);
    const readToken = tool === "Compose" ? tokenOfPrometheus(terminal) : READ_TOKEN;
    await expectScrapes(terminal, ports, readToken, NEW_TOKEN);
    expect(await curl(terminal, readToken, `${ports[0]}/keys/apple -X DELETE`)).toMatch(/^HTTP\S+ 403/);

    const file = tool === "Compose" ? "secrets/holdfast/token" : "secrets/token";
    const oldToken = await terminal.shell(`cat ${file}; echo ${NEW_TOKEN} > next; mv next ${file}`);
    await expectScrapes(terminal, ports, NEW_TOKEN, oldToken.trim());
  });
});

// Compose passes --insecure, so a server that started would accept every client.
test.for(servicesOf("Compose"))("with a token only in .env, Compose's $name refuses to start", async (service) => {
  await using terminal = await Terminal.open();
  await terminal.shell(`echo HOLDFAST_TOKEN=${TOKEN} > .env`);
  const more = service.kind === "redis" ? `--connect 127.0.0.1:${await freePort()}` : "";
  writeStart(terminal, service, { port: await freePort(), httpPort: await freePort(), more });
  await expect(terminal.shell(`timeout 60 ./start-${service.kind}`)).rejects.toThrow(
    /a server needs a token; copy the cluster's admin token to \S+\/etc\/holdfast\/token/,
  );
});
