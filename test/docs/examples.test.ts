// Runs the examples of the documentation in order. The README starts the cluster for all of them.
//
// Pages are grouped into chapters, so that the compiler starts only once for each. The `sh` blocks
// of a chapter are one script, which must not fail. `curl` fails if the answer is an error. The
// `ts` blocks of a chapter are one program. If an example says what it prints, with `# prints …` or
// `console.log(…); // …`, it must print exactly that.
import { execFile } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { HAS_PACKAGES, PACKAGES } from "../clients/packages.ts";
import { freePort } from "../support/processes/cluster-process.ts";
import { buildProgram } from "../support/processes/node-process.ts";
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
  // The last page stops the cluster.
  operations: inDocs(
    "operations",
    "import-export",
    "zones",
    "failures",
    "monitoring",
    "upgrades",
    "etcd",
    "local-cluster",
  ),
};
/** `console` and `text` show what cannot run here, such as Docker; `json` shows answers. */
const LANGUAGES = ["sh", "ts", "console", "text", "json"];
/** Of a leader and of a standby on the same machine: for clients, and for REST. */
const DEFAULT_PORTS = [
  ["7401", "8001"],
  ["7402", "8002"],
] as const;
const PORTS = /\b(?:500|740|800)[1-9]\b/g;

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

beforeAll(async () => {
  buildProgram();
  folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-docs-"));
  const named = chapters().flatMap(({ blocks }) => blocks.flatMap(({ text }) => text.match(PORTS) ?? []));
  for (const port of new Set([...DEFAULT_PORTS.flat(), ...named])) ports.set(port, String(await freePort()));
  writeCommand("node_server", 'exec "$NODE" "$ROOT/node_server" "$@"');
  const [up, serve] = DEFAULT_PORTS.map(([port, http]) => `--port ${ports.get(port)} --http ${ports.get(http)}`);
  const cases = `case "$1" in up) set -- "$@" ${up} ;; serve) exec "$NODE" "$ROOT/runtime" "$@" ${serve} ;; follow) exec "$NODE" "$ROOT/runtime" "$@" ;; esac`;
  writeCommand("runtime", `${cases}\n${PATIENTLY}`);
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

/** @returns everything that was printed. @throws Error with the same where the command failed */
async function run(command: string, args: readonly string[]): Promise<string> {
  const env = { ...process.env, ROOT, NODE: process.execPath, HOME: folder, HOLDFAST_SKIP_BUILD: "1" };
  try {
    return (await promisify(execFile)(command, args, { cwd: folder, env })).stdout;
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

test("every code block says whether it can run", () => {
  const examples = chapters().flatMap(({ blocks }) => blocks);
  expect(examples.filter(({ language }) => !LANGUAGES.includes(language))).toEqual([]);
});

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
