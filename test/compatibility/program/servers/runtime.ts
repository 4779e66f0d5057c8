// `./runtime`: single commands and their exit statuses, scripts, backups and a second cluster.
//
// `demo`, `recover` and `--state` are only asked for their help or for a refusal. They need
// minutes, lost nodes or etcd, and have tests of their own.
import { once } from "node:events";
import { readdirSync } from "node:fs";
import net from "node:net";
import { createInterface } from "node:readline";
import { Authority, materialOf } from "../../../support/certificates.ts";
import { ask, eventually, NON_ASCII, PATIENCE_MS, shapeOf } from "../answers.ts";
import { stored } from "../library/client.ts";
import type { Library } from "../library/tracking.ts";
import type { Cluster } from "./cluster.ts";
import { askRun, freePort, linesOf, run, start, useShellCommand } from "./processes.ts";

export async function useRuntime(cluster: Cluster, library: Library): Promise<void> {
  const useFailures = await startFailures(cluster);
  await useSingleCommands(cluster);
  await useBackup(cluster);
  await useSecondCluster(cluster, library);
  await useFailures();
}

async function useSingleCommands({ access, address, token }: Cluster): Promise<void> {
  const env = { HOLDFAST_CONNECT: address, HOLDFAST_TOKEN: token };
  await ask("runtime incr with an option of up", () => run("runtime", "incr --nodes 3 -- --key -1", { env }));
  await ask("runtime get of a missing key", () => run("runtime", "get missing", { env }));
  for (const line of ["--version", "demo --help"]) await askRun("runtime", line, { env });
  await askRun("runtime", "serve --state nonsense --state-password-file token", { env });
  await askRun("runtime", "serve --election-timeout 1", { env });
  await askRun("runtime", "recover --json", { env });
  await askRun("runtime", "up --node-port 65535 --nodes 2", { env });
  await askRun("runtime", `shell --json --stop-on-error ${access}`, { input: "get apple\nget missing\nget apple\n" });
  for (const line of ["verify --json", "verify missing --json", "compact missing --salvage --json"])
    await askRun("runtime", line, { env });
  await ask("runtime watch", async () => {
    const watch = start("runtime", "watch apple --json", { env });
    await eventually(() => watch.output().endsWith("\n"));
    return [linesOf(watch.output())[0], await watch.stop()];
  });
  await ask("runtime without a command", async () => {
    useShellCommand(["quit"]);
    const line = `--join ${address} --cluster-file other/cluster.json --port ${freePort()} --no-http --json`;
    const { status, output } = await run("runtime", line, { env, input: "get apple\nquit\n" });
    return [status, linesOf(output).at(-1)];
  });
}

/**
 * Sends a put to a proxy, which then breaks for good. The command tries again for ten seconds.
 * @returns a function that asks for its end
 */
async function startFailures({ address }: Cluster): Promise<() => Promise<void>> {
  let isBroken = false;
  const proxy = net.createServer((client) => {
    const server = net.connect(Number(address.split(":")[1]), "127.0.0.1");
    for (const socket of [client, server]) socket.on("error", () => {});
    client.on("close", () => server.destroy());
    client.on("data", (bytes) => {
      isBroken ||= bytes.includes("lost-answer");
      if (isBroken) client.destroy();
      else server.write(bytes);
    });
    if (isBroken) client.destroy();
    // The command would repeat the put at any other address that the coordinator names.
    createInterface(server)
      .on("error", () => {})
      .on("line", (line) => client.write(`${line.replace(/127\.0\.0\.1:\d+/g, proxyAddress)}\n`));
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const proxyAddress = `127.0.0.1:${(proxy.address() as net.AddressInfo).port}`;
  const access = `--connect ${proxyAddress} --token-file token --json`;
  const put = start("runtime", `put lost-answer 1 ${access}`);
  await eventually(() => isBroken);
  return async () => {
    await ask("runtime put without an answer", async () => {
      return [await put.ended, (JSON.parse(put.output()) as { outcome?: string }).outcome];
    });
    await ask("runtime get without a cluster", async () => {
      const { ended, output } = start("runtime", `get apple ${access}`);
      return [await ended, linesOf(output())];
    });
    proxy.close();
  };
}

async function useBackup({ access }: Cluster): Promise<void> {
  await ask("runtime follow", async () => {
    const follower = start("runtime", `follow backup --keep 30d ${access}`);
    await eventually(() => readdirSync("backup").some((name) => name.includes("-changes")));
    return await follower.stop();
  });
  await ask("runtime backup", async () => (await run("runtime", `backup nightly --keep 30d ${access}`)).status);
  await askRun("runtime", "restore nightly --into restored");
  const lines = [
    "del apple",
    "restore backup --at now --dry-run --prefix apple",
    "restore backup --at now --prefix apple --if-absent --keys-only",
    "restore backup --at 2001-01-01T00:00:00Z",
    "restore backup --at never",
    "restore missing --at now",
    "get apple",
  ];
  await ask("shell restore", async () => {
    for (const line of lines) useShellCommand(line.split(" "));
    const { status, output } = await run("runtime", `shell --json ${access}`, { input: `${lines.join("\n")}\n` });
    const documents = linesOf(output);
    return [status, documents.map(shapeOf), documents.at(-1)];
  });
}

async function useSecondCluster({ access, token }: Cluster, library: Library): Promise<void> {
  const authority = new Authority();
  const files = authority.issue();
  const [port, tls] = [freePort(), materialOf(files)];
  const second = await library["./embedded"].open("second", { port, token, tls, timeoutMs: PATIENCE_MS });
  const secrets = `--token-file token --tls-ca ${files.ca} --tls-cert ${files.cert} --tls-key ${files.key}`;
  const to = `--to 127.0.0.1:${port} ${secrets.replaceAll("--", "--to-")}`;
  const follower = start("runtime", `follow ${to} ${access}`);
  await ask("runtime follow --to", async () => {
    await eventually(async () => /^\d/.test((await second.get("holdfast:follow"))?.text() ?? ""));
    return await stored(second, NON_ASCII);
  });
  await askRun("runtime", `switchover --json ${to} ${access}`);
  await ask("runtime follow after a switchover", () => follower.stop().then(() => "ended"));
  await askRun("runtime", `get apple --json --connect 127.0.0.1:${port} ${secrets}`);
  await ask("connect with TLS", async () => {
    const kv = await library["."].connect(`127.0.0.1:${port}`, { token, tls, timeoutMs: PATIENCE_MS });
    return [await stored(kv, "apple"), await kv.close()];
  });
  await second.close();
  authority[Symbol.dispose]();
}
