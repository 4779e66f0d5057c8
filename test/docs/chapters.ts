// Runs the examples of a manual in order, on one cluster.
//
// Pages are grouped into chapters, so that the compiler starts only once for each. The `sh` blocks
// of a chapter are one script, which must not fail. `curl` fails if the answer is an error. The
// `ts` blocks of a chapter are one program. If an example says what it prints, with `# prints …` or
// `console.log(…); // …`, it must print exactly that.
import fs from "node:fs";
import path from "node:path";
import { expect } from "vitest";
import { HAS_PACKAGES, PACKAGES } from "../clients/packages.ts";
import { madePatient, PATIENT } from "../support/patient.ts";
import { type Example, examplesOf, programOf, ROOT, Terminal } from "./terminal.ts";

/** On these pages, each `ts` block continues the one before. */
const CONTINUOUS = ["README.md", "docs/collections.md", "docs/queries.md"];
/** The package is a link to this clone, which has no Better Auth beside it. */
const FINDS_BETTER_AUTH = new URL("../clients/better-auth/register.mjs", import.meta.url).href;

export const inDocs = (...names: string[]): string[] => names.map((name) => `docs/${name}.md`);

/** @param root The folder with the README and `docs`. */
export function blocksOf(page: string, root = ROOT): Example[] {
  const blocks = examplesOf(page, root);
  if (!CONTINUOUS.includes(page)) return blocks;
  return [...blocks.filter(({ language }) => language !== "ts"), programOf(page, root)];
}

/** A terminal with the cluster and the files that the examples take for granted. */
export async function openWithCluster(): Promise<Terminal> {
  const terminal = await Terminal.open({ redis: true });
  terminal.writeCommand("bin/redis-cli", `PATH=\${PATH#*:} exec redis-cli -e -p ${terminal.withOwnPorts("6379")} "$@"`);
  fs.writeFileSync(path.join(terminal.folder, "photo.png"), Buffer.from([137, 80, 78, 71, 0, 255]));
  fs.writeFileSync(path.join(terminal.folder, ".curlrc"), "silent\nshow-error\nfail-with-body\n");
  // The state after the README's session, which first-steps.test.ts runs.
  await terminal.shell("./runtime up --detach; ./runtime put apple 123");
  return terminal;
}

export async function runShell(terminal: Terminal, blocks: readonly Example[]): Promise<void> {
  const commands = blocks.filter(({ language }) => language === "sh");
  const script = terminal.withOwnPorts(commands.map(({ text, at }) => `at=${at}\n${text}`).join("\n"));
  const prelude = `set -eEuo pipefail
trap 'echo "failed in the block at $at: $BASH_COMMAND" >&2' ERR
trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT`;
  const printed = await terminal.run("bash", ["-c", `${prelude}\n${script}`]);
  for (const [, claimed = ""] of script.matchAll(/# prints (.*)$/gm)) expect(printed).toContain(claimed);
}

export async function runTypeScript(terminal: Terminal, chapter: string, blocks: readonly Example[]): Promise<void> {
  const examples = blocks
    .filter(({ language }) => language === "ts")
    .map(({ text }) => withOwnStore(terminal.withOwnPorts(text)));
  if (examples.length === 0) return;
  const at = path.join(terminal.folder, chapter);
  fs.mkdirSync(at);
  if (HAS_PACKAGES) fs.symlinkSync(PACKAGES, path.join(at, "node_modules"));
  examples.forEach((example, index) => fs.writeFileSync(path.join(at, `${index}.mts`), program(terminal, example)));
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
  const hook = examples.some((example) => example.includes("better-auth")) ? ["--import", FINDS_BETTER_AUTH] : [];
  const printed = await terminal.run(process.execPath, [...hook, path.join(at, "all.mjs")]);
  const claimed = [...examples.join("\n").matchAll(/console\.log\(.*\); \/\/ (.*)$/gm)].map(([, text]) => text);
  expect(printed.trimEnd().split("\n")).toEqual(claimed);
}

/** An example that does not connect for itself uses `kv`, as docs/client.md says. */
function program(terminal: Terminal, example: string): string {
  if (/\bkv = /.test(example)) return madePatient(example);
  const address = terminal.withOwnPorts("127.0.0.1:7401");
  const connected = `import { connect } from "holdfast";\nconst kv = await connect("${address}", ${JSON.stringify(PATIENT)});`;
  return `${connected}\n${example}\nawait kv.close();\n`;
}

/** The cluster of the examples has ./data. */
function withOwnStore(text: string): string {
  return text.replaceAll('open("./data"', 'open("./store"');
}
