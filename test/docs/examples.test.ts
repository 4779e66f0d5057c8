// Runs the examples of the documentation in order, on one cluster.
//
// Pages are grouped into chapters, so that the compiler starts only once for each. The `sh` blocks
// of a chapter are one script, which must not fail. `curl` fails if the answer is an error. The
// `ts` blocks of a chapter are one program. If an example says what it prints, with `# prints …` or
// `console.log(…); // …`, it must print exactly that.
//
// Commands that keep running, or name a time or another machine, have a test for their page, here
// or in procedures.test.ts.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { connect, type KvClient } from "../../shared/client/client.ts";
import { createCollection } from "../../shared/client/collections/collection.ts";
import { ANY } from "../shared/client/collections/users.ts";
import { HAS_PACKAGES, PACKAGES } from "../clients/packages.ts";
import { madePatient, PATIENT } from "../support/patient.ts";
import { freePort } from "../support/ports.ts";
import type { CodeBlock } from "./markdown.ts";
import { type Example, examplesOf, programOf, ROOT, Terminal } from "./terminal.ts";

const inDocs = (...names: string[]): string[] => names.map((name) => `docs/${name}.md`);
const CHAPTERS = {
  readme: ["README.md"],
  client: inDocs(
    "install",
    "embedded",
    "client",
    "keys",
    "transactions",
    "locks",
    "streams",
    "errors",
    "monitoring",
    "testing",
  ),
  adapters: inDocs("schemas", "collections", "queries", "migrations", "watches", "recipes", "adapters"),
  http: inDocs("http"),
  applications: inDocs("applications"),
  operations: inDocs("operations", "import-export", "failures", "disks", "upgrades", "old-releases"),
};
/** On these pages, each `ts` block continues the one before. */
const CONTINUOUS = ["README.md", "docs/collections.md", "docs/queries.md"];
/** `console` and `text` show what cannot run here, such as Docker; `json` shows answers. */
const LANGUAGES = ["sh", "ts", "console", "text", "json"];
const has = (tool: string): boolean => spawnSync(tool, ["--version"]).error === undefined;
const HAS_REDIS = has("redis-server") && has("redis-cli");

let terminal: Terminal;
let folder = "";

beforeAll(async () => {
  terminal = await Terminal.open({ redis: true });
  ({ folder } = terminal);
  terminal.writeCommand("bin/redis-cli", `PATH=\${PATH#*:} exec redis-cli -e -p ${terminal.withOwnPorts("6379")} "$@"`);
  fs.writeFileSync(path.join(folder, "photo.png"), Buffer.from([137, 80, 78, 71, 0, 255]));
  fs.writeFileSync(path.join(folder, ".curlrc"), "silent\nshow-error\nfail-with-body\n");
  // The state after the README's session, which first-steps.test.ts runs.
  await terminal.shell("./runtime up --detach; ./runtime put apple 123");
});

afterAll(() => terminal[Symbol.asyncDispose]());

function chapters(): { readonly chapter: string; readonly blocks: readonly Example[] }[] {
  return Object.entries(CHAPTERS).map(([chapter, pages]) => ({ chapter, blocks: pages.flatMap(blocksOf) }));
}

function blocksOf(page: string): Example[] {
  const blocks = examplesOf(page);
  return CONTINUOUS.includes(page) ? [...blocks.filter(({ language }) => language !== "ts"), programOf(page)] : blocks;
}

/** The cluster of the examples has ./data. */
const withOwnStore = (text: string): string => text.replaceAll('open("./data"', 'open("./store"');

test.for(chapters())("the $chapter examples work, and print what they say", async ({ chapter, blocks }, { skip }) => {
  await runShell(blocks);
  if (["readme", "adapters"].includes(chapter) && !HAS_PACKAGES) skip("test/clients/install brings the packages");
  await runTypeScript(path.join(folder, chapter), blocks);
});

test.skipIf(!has("jq"))("the backup commands verify a backup, go back in time and undo a delete", async () => {
  const [backup, into = "", follow, status, verify, dryRun, restore, one, undo] = terminal.commandsOf(
    "docs/backup.md",
    9,
  );
  await using kv = await connectToCluster();
  for (const key of ["order:17", "order:18"]) await kv.put(key, "paid");
  const users = createCollection(kv.prefix("undo/"), "users", { schema: ANY });
  await users.prepare();
  await users.insert({ id: "17" });
  expect(await terminal.shell(backup)).toContain("Wrote a full backup");
  await users.delete("17");
  await terminal.shell(`${one} --prefix undo/`);
  expect(await users.get("17")).toEqual({ id: "17" });
  expect(await terminal.shell(into.replace("./data", "./restored 2>&1"))).toContain("It is a new store");
  {
    await using _follower = terminal.start(follow);
    await expect.poll(() => terminal.shell(status)).toContain("Follower");
    expect(await terminal.shell(verify)).toContain("true");
  }
  const before = `--at ${new Date().toISOString()}`;
  const goBack = (command = ""): Promise<string> => terminal.shell(command.replace(/--at "[^"]+"/, before));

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
  await terminal.shell(examplesOf("SECURITY.md").find(({ text }) => text.includes("openssl req"))?.text);
  await terminal.shell("cp token other-token; cp ca.pem other-ca.pem; cp db1.pem me.pem; cp db1.key me.key");
  const read = (name: string): string => fs.readFileSync(path.join(folder, name), "utf8");
  const tls = { ca: read("ca.pem"), cert: read("db1.pem"), key: read("db1.key") };
  const options = { ...PATIENT, token: read("token").trim(), tls };
  const port = await freePort();
  const opened = `await open("second", ${JSON.stringify({ ...options, port })}); console.log("ready");`;
  fs.writeFileSync(path.join(folder, "second.mjs"), `import { open } from "holdfast/embedded";\n${opened}`);
  await using store = terminal.start('"$NODE" second.mjs');
  await expect.poll(() => store.printed()).toContain("ready");
  const address = `127.0.0.1:${port}`;
  await using second = await connect(address, options);

  const [follow, switchover] = terminal
    .commandsOf("docs/second-cluster.md", 2)
    .map((text) => text.replace(/db9\S+/, address));
  await using _follower = terminal.start(follow);
  await expect.poll(async () => (await second.get("holdfast:follow"))?.text()).toMatch(/^\d/);
  expect(await terminal.shell(switchover)).toContain("has every write of this cluster");
  expect((await second.get("apple"))?.text()).toBe("123");
});

test.skipIf(!HAS_REDIS)("the commands import a Redis, and name a key that does not fit", async () => {
  // The last command runs in ../cluster/import-redis/random.test.ts.
  const [dryRun = "", server, load] = terminal.commandsOf("docs/move-from-redis.md", 4);
  const old = (command: string): Promise<string> =>
    terminal.shell(terminal.withOwnPorts(`redis-cli -p 6390 ${command}`));
  fs.mkdirSync(path.join(folder, "folder-with-the-copy"));
  await using _server = terminal.start(server);
  await expect.poll(() => old("set plum 7")).toBe("OK\n");
  await terminal.shell(load);
  expect(await terminal.shell("redis-cli get plum")).toBe("7\n");

  await old("xadd events '*' item tea");
  const refused = terminal.shell(dryRun.replace(/old-host:\d+/, terminal.withOwnPorts("127.0.0.1:6390")));
  await expect(refused).rejects.toThrow(/type stream +db 0 +"events"/);
});

test.skipIf(!HAS_REDIS)("redis-cli publishes to a subscriber, and runs a script", async () => {
  const [subscribe, publish] = terminal.commandsOf("docs/redis.md#pubsub", 2);
  await using subscriber = terminal.start(subscribe);
  await expect.poll(() => terminal.shell(publish)).toBe("1\n");
  await expect.poll(() => subscriber.printed()).toContain("message\nnews\nhello\n");

  await terminal.shell("redis-cli set visits 1");
  expect(await terminal.shell(terminal.commandsOf("docs/redis.md#lua-scripts", 1)[0])).toBe("6\n");
});

test.skipIf(!HAS_REDIS)("the last example writes through the Redis port, and stops the cluster", async () => {
  await runShell(examplesOf("docs/redis.md"));
  await expect(terminal.shell("holdfast status")).rejects.toThrow(/holdfast status/);
});

test("every code block says whether it can run", () => {
  const examples = chapters().flatMap(({ blocks }) => blocks);
  expect(examples.filter(({ language }) => !LANGUAGES.includes(language))).toEqual([]);
});

function connectToCluster(): Promise<KvClient> {
  return connect(`127.0.0.1:${terminal.withOwnPorts("7401")}`, PATIENT);
}

async function runShell(blocks: readonly Example[]): Promise<void> {
  const commands = blocks.filter(({ language }) => language === "sh");
  const script = terminal.withOwnPorts(commands.map(({ text, at }) => `at=${at}\n${text}`).join("\n"));
  const prelude = `set -eEuo pipefail
trap 'echo "failed in the block at $at: $BASH_COMMAND" >&2' ERR
trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT`;
  const printed = await terminal.run("bash", ["-c", `${prelude}\n${script}`]);
  for (const [, claimed = ""] of script.matchAll(/# prints (.*)$/gm)) expect(printed).toContain(claimed);
}

async function runTypeScript(at: string, blocks: readonly CodeBlock[]): Promise<void> {
  const examples = blocks
    .filter(({ language }) => language === "ts")
    .map(({ text }) => withOwnStore(terminal.withOwnPorts(text)));
  if (examples.length === 0) return;
  fs.mkdirSync(at);
  if (HAS_PACKAGES) fs.symlinkSync(PACKAGES, path.join(at, "node_modules"));
  examples.forEach((example, index) => fs.writeFileSync(path.join(at, `${index}.mts`), program(example)));
  const lines = examples.map((_, index) => `await import("./${index}.mjs");`);
  // No example may warn. A warning is a line of output that none claims.
  lines.unshift('process.on("warning", (warning) => /holdfast: /.test(String(warning)) && console.log(warning));');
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
  await terminal.run(process.execPath, [path.join(ROOT, "node_modules/typescript/bin/tsc"), "-p", at]);
  const printed = await terminal.run(process.execPath, [path.join(at, "all.mjs")]);
  const claimed = [...examples.join("\n").matchAll(/console\.log\(.*\); \/\/ (.*)$/gm)].map(([, text]) => text);
  expect(printed.trimEnd().split("\n")).toEqual(claimed);
}

/** An example that does not connect for itself uses `kv`, as docs/client.md says. */
function program(example: string): string {
  if (/\bkv = /.test(example)) return madePatient(example);
  const address = terminal.withOwnPorts("127.0.0.1:7401");
  const connected = `import { connect } from "holdfast";\nconst kv = await connect("${address}", ${JSON.stringify(PATIENT)});`;
  return `${connected}\n${example}\nawait kv.close();\n`;
}
