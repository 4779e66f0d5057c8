// Follows deploy-open.md with the code, the Dockerfile and the commands of the page, after the
// installation of install.md. ../deploy/dockerfile.ts stands in for Docker.
//
// The test needs no registry: its package declares no dependencies, and Node.js finds them in a
// parent folder. Only the long variant backs up and restores.
import { once } from "node:events";
import fs from "node:fs";
import { get, type IncomingMessage } from "node:http";
import path from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { connect } from "../../shared/client/client.ts";
import { copyPackages, run } from "../clients/tools/project.ts";
import { useProjects } from "../cluster/up/commands.ts";
import { textOf } from "../coordinator/embedded/folders.ts";
import { type Execution, Image, NODE_USER } from "../deploy/dockerfile.ts";
import { LONG } from "../support/long.ts";
import { PATIENT } from "../support/patient.ts";
import { until } from "../support/polling.ts";
import { folder } from "../support/processes/own-folder.ts";
import { commandsOf, examplesOf, ROOT } from "./terminal.ts";

const PAGE = "docs/deploy-open.md";
const [OPEN = "", DOCKERFILE = "", RELOAD = ""] = examplesOf(PAGE).map(({ text }) => text);
/** The job is active until the HTTP server has closed, and then still needs the store. */
const SERVER = `${OPEN.replace("10_000", String(PATIENT.timeoutMs))}
import { once } from "node:events";
import { createServer } from "node:http";
import { Queue, setDefaultBackendFactory, Worker } from "bullmq";
import { bullmqBackend } from "holdfast/bullmq";

setDefaultBackendFactory(bullmqBackend(kv));
const feed = kv.stream("feed");
const server = createServer(async (request, response) => {
  const reader = feed.read({ after: Number(request.headers["last-event-id"]) });
  response.on("close", () => reader.close());
  for await (const { value } of reader) response.write("data: " + value + "\\n\\n");
}).listen(0, "127.0.0.1");
await once(server, "listening");
async function send() {
  const closed = once(server, "close");
  await feed.add("started");
  await closed;
  await feed.add("sent");
  await kv.increment("mails");
}
const worker = new Worker("mails", send, { connection: {}, lockDuration: 600_000 });
await new Queue("mails", { connection: {} }).add("confirm", {}, { jobId: "only" });
${RELOAD}
console.log(String(server.address().port));`;
const PACKED = [
  "package.json",
  "runtime",
  "node_server",
  "shared/bootstrap",
  "dist/bundle",
  "dist/coordinator/embedded",
];
const isRoot = process.getuid?.() === 0;

useProjects();

/** @returns the application's folder */
async function install(): Promise<string> {
  const [clone, shop] = [path.join(folder, "holdfast"), path.join(folder, "shop")];
  const filter = (file: string): boolean => !file.endsWith(".map");
  for (const file of PACKED) fs.cpSync(path.join(ROOT, file), path.join(clone, file), { recursive: true, filter });
  const manifestFile = path.join(clone, "package.json");
  const manifest = JSON.parse(fs.readFileSync(manifestFile, "utf8")) as { readonly dependencies: object };
  fs.writeFileSync(manifestFile, JSON.stringify({ ...manifest, scripts: {}, dependencies: {}, peerDependencies: {} }));
  copyPackages([...Object.keys(manifest.dependencies), "bullmq"], path.join(ROOT, "node_modules"), folder);
  fs.mkdirSync(shop);
  fs.writeFileSync(path.join(shop, "package.json"), "{}");
  fs.writeFileSync(path.join(shop, "server.mjs"), SERVER);
  const [pack, add] = commandsOf("docs/install.md", 5);
  const offline = `export npm_config_offline=true npm_config_cache=${folder}/cache`;
  await run("sh", ["-ec", [offline, pack, add].join("\n")], clone);
  return shop;
}

/** The image has a cache of its own, because npm would find the package in that of `install`. */
async function build(context: string): Promise<Image> {
  vi.stubEnv("npm_config_offline", "true").stubEnv("npm_config_cache", path.join(folder, "image/cache"));
  onTestFinished(() => void vi.unstubAllEnvs());
  const image = new Image(path.join(folder, "image"));
  await image.build(DOCKERFILE, context, ["node_modules", "data"]);
  fs.mkdirSync(image.moved("/mnt/backups"), { recursive: true });
  for (const own of [folder, image.moved("/mnt/backups")]) fs.chownSync(own, NODE_USER, NODE_USER);
  return image;
}

/** Waits until the server listens. */
function portOf(server: Execution): Promise<number> {
  return new Promise((resolve, reject) => {
    server.child.stdout?.once("data", (line) => resolve(Number(line)));
    server.catch(reject);
  });
}

/** Connects as an `EventSource` does, and stays connected. */
async function nextEvent(port: number, lastId: number): Promise<string> {
  const request = get({ host: "127.0.0.1", port, agent: false, headers: { "last-event-id": lastId } });
  const [response] = (await once(request, "response")) as [IncomingMessage];
  request.on("error", () => {}); // the server cuts it off
  return String(await once(response, "data")).trim();
}

async function stop(execution: Execution, signal: NodeJS.Signals): Promise<void> {
  const { child } = execution;
  child.kill(signal);
  await until("the end of the process", () => (child.exitCode ?? child.signalCode) !== null);
  await execution;
}

test.skipIf(!isRoot)("a shop is deployed as the page says (skipped without root)", async () => {
  const [enter, backup, restore] = commandsOf(PAGE, 3);
  const image = await build(await install());
  const data = image.moved("/var/lib/shop/data");

  const old = image.run();
  expect(await nextEvent(await portOf(old), 0)).toBe("data: started");
  const next = image.run();
  const port = await portOf(next);
  await stop(old, "SIGTERM");
  {
    await using script = await connect(data, PATIENT);
    expect(await textOf(script, "mails")).toBe("1");
  }
  expect(await nextEvent(port, 1)).toBe("data: sent");
  if (!LONG) return;

  await image.run(`${enter}\n${backup}`);
  await stop(next, "SIGINT");

  fs.renameSync(data, `${data}-lost`);
  await image.run(restore);
  expect(await nextEvent(await portOf(image.run()), 1)).toBe("data: sent");
});
