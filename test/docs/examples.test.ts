// Runs the examples of the documentation in order. The README starts the cluster for all of them.
//
// Pages are grouped into chapters, so that the compiler starts only once for each. The `sh` blocks
// of a chapter are one script, which must not fail. `curl` fails if the answer is an error. The
// `ts` blocks of a chapter are one program. If an example says what it prints, with `# prints …` or
// `console.log(…); // …`, it must print exactly that.
//
// Commands that keep running, or name a time or another machine, have a test for their page.
import { execFile, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { connect, type KvClient } from "../../shared/client/client.ts";
import { HAS_PACKAGES, PACKAGES } from "../clients/packages.ts";
import { PATIENT } from "../support/patient.ts";
import { freePort } from "../support/ports.ts";
import { buildProgram } from "../support/processes/node-process.ts";
import { useUsualPorts } from "../support/processes/usual-ports.ts";
import { type CodeBlock, codeBlocks } from "./markdown.ts";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const inDocs = (...names: string[]): string[] => names.map((name) => `docs/${name}.md`);
const CHAPTERS = {
  readme: ["README.md"],
  client: inDocs(
    "install",
    "embedded",
    "client",
    "keys",
    "sorted-keys",
    "transactions",
    "locks",
    "watches",
    "streams",
    "errors",
    "tracing",
    "testing",
  ),
  adapters: inDocs("schemas", "adapters"),
  http: inDocs("http"),
  applications: inDocs("applications"),
  operations: inDocs("operations", "import-export", "zones", "failures", "monitoring", "upgrades", "etcd"),
};
/** `console` and `text` show what cannot run here, such as Docker; `json` shows answers. */
const LANGUAGES = ["sh", "ts", "console", "text", "json"];
/** Of a leader and of a standby on the same machine: for clients, and for REST. */
const DEFAULT_PORTS = [
  ["7401", "8001"],
  ["7402", "8002"],
] as const;
/** Of the Redis port, and of the Redis that move-from-redis.md starts. */
const REDIS_PORTS = ["6379", "6390"];
const PORTS = /\b(?:(?:500|740|800)[1-9]|6379|6390)\b/g;
const has = (tool: string): boolean => spawnSync(tool, ["--version"]).error === undefined;
const HAS_REDIS = has("redis-server") && has("redis-cli");

/** Runs a command again if the cluster did not answer in time: this machine may be very busy. */
const PATIENTLY = `for attempt in 1 2 3 4 5 6 7 8 9 10; do
  status=0
  "$NODE" "$ROOT/runtime" "$@" || status=$?
  case $status in 3|4) sleep 1 ;; *) exit $status ;; esac
done
exit $status`;

let folder = "";
/** Other tests run concurrently, so the examples get free ports. */
const ports = new Map<string, string>();

useUsualPorts();
beforeAll(async () => {
  buildProgram();
  folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-docs-"));
  const named = chapters().flatMap(({ blocks }) => blocks.flatMap(({ text }) => text.match(PORTS) ?? []));
  for (const port of new Set([...DEFAULT_PORTS.flat(), ...REDIS_PORTS, ...named]))
    ports.set(port, String(await freePort()));
  writeCommand("node_server", 'exec "$NODE" "$ROOT/node_server" "$@"');
  const [up, serve] = DEFAULT_PORTS.map(([port, http]) => `--port ${ports.get(port)} --http ${ports.get(http)}`);
  const cases = `case "$1" in up) set -- "$@" ${up} --redis ${ports.get("6379")} ;; serve) exec "$NODE" "$ROOT/runtime" "$@" ${serve} ;; follow) exec "$NODE" "$ROOT/runtime" "$@" ;; esac`;
  writeCommand("runtime", `${cases}\n${PATIENTLY}`);
  fs.mkdirSync(path.join(folder, "bin"));
  writeCommand("bin/redis-cli", `PATH=\${PATH#*:} exec redis-cli -e -p ${ports.get("6379")} "$@"`);
  fs.writeFileSync(path.join(folder, "photo.png"), Buffer.from([137, 80, 78, 71, 0, 255]));
  fs.writeFileSync(path.join(folder, ".curlrc"), "silent\nshow-error\nfail-with-body\nretry = 10\nretry-delay = 1\n");
  fs.mkdirSync(path.join(folder, "node_modules"));
  fs.symlinkSync(ROOT, path.join(folder, "node_modules/holdfast"));
  for (const name of ["node_modules/@opentelemetry", "node_modules/bullmq"])
    fs.symlinkSync(path.join(ROOT, name), path.join(folder, name));
});

afterAll(async () => {
  await run("./runtime", ["down"]);
  fs.rmSync(folder, { recursive: true, force: true });
});

interface Example extends CodeBlock {
  /** `page:line` */
  readonly at: string;
}

function chapters(): { readonly chapter: string; readonly blocks: readonly Example[] }[] {
  return Object.entries(CHAPTERS).map(([chapter, pages]) => ({ chapter, blocks: pages.flatMap(examplesOf) }));
}

function examplesOf(page: string): Example[] {
  const text = fs.readFileSync(path.join(ROOT, page), "utf8");
  return codeBlocks({ path: page, text }).map((block) => ({ ...block, at: `${page}:${block.line}` }));
}

function writeCommand(name: string, script: string): void {
  fs.writeFileSync(path.join(folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
}

const withOwnPorts = (text: string): string => text.replaceAll(PORTS, (port) => ports.get(port) ?? port);
/** The cluster of the examples has ./data. */
const withOwnStore = (text: string): string => text.replaceAll('open("./data"', 'open("./store"');

function inFolder(): { readonly cwd: string; readonly env: NodeJS.ProcessEnv } {
  const PATH = `${folder}/bin:${process.env["PATH"]}`;
  const env = { ...process.env, PATH, ROOT, NODE: process.execPath, HOME: folder, HOLDFAST_SKIP_BUILD: "1" };
  return { cwd: folder, env };
}

/** @returns everything that was printed. @throws Error with the same where the command failed */
async function run(command: string, args: readonly string[]): Promise<string> {
  try {
    return (await promisify(execFile)(command, args, inFolder())).stdout;
  } catch (error) {
    const { message, stdout } = error as Error & { stdout: string };
    throw new Error(message + stdout, { cause: error }); // the compiler reports on standard output
  }
}

test.for(chapters())("the $chapter examples work, and print what they say", async ({ chapter, blocks }, { skip }) => {
  if (chapter === "adapters" && !HAS_PACKAGES) skip("test/clients/install brings the packages");
  await runShell(blocks);
  await runTypeScript(path.join(folder, chapter), blocks);
});

test.skipIf(!has("jq"))("the backup commands verify a backup, go back in time and undo a delete", async () => {
  const [follow, status, verify, dryRun, restore, undo] = commandsOf("backup", 6);
  await using kv = await connectToCluster();
  for (const key of ["order:17", "order:18"]) await kv.put(key, "paid");
  {
    await using _follower = start(follow);
    const files = (): string => fs.readdirSync(path.join(folder, "backups")).join("\n");
    await expect.poll(files).toMatch(/-whole\.ndjson$/m);
    expect(await shell(status)).toContain("Follower");
    expect(await shell(verify)).toContain("true");
  }
  const before = `--at ${new Date().toISOString()}`;
  const goBack = (command = ""): Promise<string> => shell(command.replace(/--at "[^"]+"/, before));

  await kv.atomic().put("order:17", "lost").delete("order:18").put("order:19", "new").commit();
  const planned = (await goBack(dryRun)).match(/\w+ order:\d+/g);
  expect(planned?.toSorted()).toEqual(["delete order:19", "restore order:17", "restore order:18"]);
  await goBack(restore);
  expect((await kv.get("order:17"))?.text()).toBe("paid");
  expect(await kv.get("order:19")).toBeNull();

  await kv.atomic().put("order:17", "shipped").delete("order:18").commit();
  await goBack(undo);
  expect((await kv.get("order:17"))?.text()).toBe("shipped");
  expect((await kv.get("order:18"))?.text()).toBe("paid");
});

test.skipIf(!has("openssl"))("the commands switch over, with the certificates of SECURITY.md", async () => {
  await shell(examplesOf("SECURITY.md").find(({ text }) => text.includes("openssl req"))?.text);
  await shell("cp token other-token; cp ca.pem other-ca.pem; cp db1.pem me.pem; cp db1.key me.key");
  const read = (name: string): string => fs.readFileSync(path.join(folder, name), "utf8");
  const tls = { ca: read("ca.pem"), cert: read("db1.pem"), key: read("db1.key") };
  const options = { ...PATIENT, token: read("token").trim(), tls };
  const port = await freePort();
  const opened = `await open("second", ${JSON.stringify({ ...options, port })}); console.log("ready");`;
  fs.writeFileSync(path.join(folder, "second.mjs"), `import { open } from "holdfast/embedded";\n${opened}`);
  await using store = start('"$NODE" second.mjs');
  await expect.poll(() => store.printed()).toContain("ready");
  const address = `127.0.0.1:${port}`;
  await using second = await connect(address, options);

  const [follow, switchover] = commandsOf("second-cluster", 2).map((text) => text.replace(/db9\S+/, address));
  await using _follower = start(follow);
  await expect.poll(async () => (await second.get("holdfast:follow"))?.text()).toMatch(/^\d/);
  expect(await shell(switchover)).toContain("has every write of this cluster");
  expect((await second.get("apple"))?.text()).toBe("123");
});

test.skipIf(!HAS_REDIS)("the commands import a Redis, and name a key that does not fit", async () => {
  // The last command runs in ../cluster/import-redis/random.test.ts.
  const [dryRun = "", server, load] = commandsOf("move-from-redis", 4);
  const old = (command: string): Promise<string> => shell(withOwnPorts(`redis-cli -p 6390 ${command}`));
  fs.mkdirSync(path.join(folder, "folder-with-the-copy"));
  await using _server = start(server);
  await expect.poll(() => old("set plum 7")).toBe("OK\n");
  await shell(load);
  expect(await shell("redis-cli get plum")).toBe("7\n");

  await old("xadd events '*' item tea");
  const refused = shell(dryRun.replace(/old-host:\d+/, withOwnPorts("127.0.0.1:6390")));
  await expect(refused).rejects.toThrow(/type stream +db 0 +"events"/);
});

test.skipIf(!HAS_REDIS)("redis-cli publishes to a subscriber, and runs a script", async () => {
  const [subscribe, publish] = commandsOf("redis-pubsub", 2);
  await using subscriber = start(subscribe);
  await expect.poll(() => shell(publish)).toBe("1\n");
  await expect.poll(() => subscriber.printed()).toContain("message\nnews\nhello\n");

  await shell("redis-cli set visits 1");
  expect(await shell(commandsOf("redis-scripts", 1)[0])).toBe("6\n");
});

test("the last examples stop the cluster, and delete its data", async () => {
  await runShell(inDocs(...(HAS_REDIS ? ["redis"] : []), "local-cluster").flatMap(examplesOf));
  expect(fs.existsSync(path.join(folder, "data/up"))).toBe(false);
});

test("every code block says whether it can run", () => {
  const examples = chapters().flatMap(({ blocks }) => blocks);
  expect(examples.filter(({ language }) => !LANGUAGES.includes(language))).toEqual([]);
});

/** The commands in all blocks of a page. It takes their number, so that a new one gets a test. */
function commandsOf(name: string, count: number): string[] {
  const text = examplesOf(`docs/${name}.md`).map((block) => withOwnPorts(block.text));
  const commands = text.join("").match(/(?<=^ *\$ ).*|^(?:\.\/runtime|redis-cli) .*/gm) ?? [];
  expect(commands).toHaveLength(count);
  return commands;
}

function shell(script = "false"): Promise<string> {
  return run("bash", ["-eo", "pipefail", "-c", script]);
}

/** Starts a command that keeps running. */
function start(command = "false"): AsyncDisposable & { printed(): string } {
  const script = `exec ${command.replace(/ &$/, "")}`;
  const child = spawn("bash", ["-c", script], { ...inFolder(), stdio: ["ignore", "pipe", "ignore"] });
  const ended = once(child, "close");
  let printed = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => (printed += text));
  return {
    printed: () => printed,
    async [Symbol.asyncDispose]() {
      child.kill();
      await ended;
    },
  };
}

function connectToCluster(): Promise<KvClient> {
  return connect(`127.0.0.1:${ports.get("7401")}`, PATIENT);
}

async function runShell(blocks: readonly Example[]): Promise<void> {
  const commands = blocks.filter(({ language }) => language === "sh");
  const script = withOwnPorts(commands.map(({ text, at }) => `at=${at}\n${text}`).join("\n"));
  const prelude = `set -eEuo pipefail
trap 'echo "failed in the block at $at: $BASH_COMMAND" >&2' ERR
trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT`;
  const printed = await run("bash", ["-c", `${prelude}\n${script}`]);
  for (const [, claimed = ""] of script.matchAll(/# prints (.*)$/gm)) expect(printed).toContain(claimed);
}

async function runTypeScript(at: string, blocks: readonly CodeBlock[]): Promise<void> {
  const examples = blocks
    .filter(({ language }) => language === "ts")
    .map(({ text }) => withOwnStore(withOwnPorts(text)));
  if (examples.length === 0) return;
  fs.mkdirSync(at);
  if (HAS_PACKAGES) fs.symlinkSync(PACKAGES, path.join(at, "node_modules"));
  examples.forEach((example, index) => fs.writeFileSync(path.join(at, `${index}.mts`), program(example)));
  const lines = examples.map((_, index) => `await import("./${index}.mjs");`);
  if (examples.some((example) => example.includes("@opentelemetry/api"))) {
    fs.copyFileSync(path.join(ROOT, "test/docs/spans.ts"), path.join(at, "spans.mts"));
    lines.unshift('import { expectSpan } from "./spans.mjs";');
    lines.push('expectSpan("put");');
  }
  if (examples.some((example) => example.includes(".listen("))) lines.push("process.exit();"); // a server never exits
  fs.writeFileSync(path.join(at, "all.mts"), lines.join("\n"));
  const compilerOptions = {
    strict: true,
    skipLibCheck: true, // the types of unstorage need packages that are not installed
    module: "nodenext",
    target: "es2022",
    lib: ["es2023", "esnext.disposable"],
    types: ["node"],
    typeRoots: [path.join(ROOT, "node_modules/@types")],
  };
  fs.writeFileSync(path.join(at, "tsconfig.json"), JSON.stringify({ compilerOptions }));
  await run(process.execPath, [path.join(ROOT, "node_modules/typescript/bin/tsc"), "-p", at]);
  const printed = await run(process.execPath, [path.join(at, "all.mjs")]);
  const claimed = [...examples.join("\n").matchAll(/console\.log\(.*\); \/\/ (.*)$/gm)].map(([, text]) => text);
  expect(printed.trimEnd().split("\n")).toEqual(claimed);
}

/** An example that does not connect for itself uses `kv`, as docs/client.md says. */
function program(example: string): string {
  if (/\bkv = /.test(example)) return example;
  const connected = `import { connect } from "holdfast";\nconst kv = await connect("127.0.0.1:${ports.get("7401")}");`;
  return `${connected}\n${example}\nawait kv.close();\n`;
}
