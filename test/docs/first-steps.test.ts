// A new user's way through the README and the first five pages, with the commands of the pages.
// The lines that the architecture page sends by hand run within the README's session.
//
// Only the long tests run npm, because it downloads and builds. They install the last commit.
import { execFile } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import path from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { ownVersion } from "../../shared/process/command-line.ts";
import { HAS_PACKAGES, PACKAGES } from "../clients/packages.ts";
import { longTest } from "../support/long.ts";
import { commandsOf, examplesOf, ROOT, type Running, Terminal } from "./terminal.ts";
import { HAS_SCRIPT, TypedShell } from "./typed-shell.ts";
import { madePatient } from "../support/patient.ts";
import { soon } from "../support/polling.ts";
import { freePort } from "../support/ports.ts";

const README = fs.readFileSync(path.join(ROOT, "README.md"), "utf8");
const BLOCKS = examplesOf("README.md").map(({ text }) => text);
/** The second block installs the package, which a long test does. */
const [SESSION = "", , CONNECTING = "", OPENING = "", ...RECORDS] = BLOCKS;
const APP = OPENING + RECORDS.join("");
const PRINTED = claimsOf(APP);
const FIRST_PAGES = ["install", "embedded", "client", "collections", "grow"];
const GROW = examplesOf("docs/grow.md");
const DIFF = GROW.find(({ text }) => text.startsWith("- "))?.text ?? "";
const WITH_OPEN = DIFF.match(/(?<=^- ).*/gm) ?? [];
const WITH_CONNECT = DIFF.match(/(?<=^\+ ).*/gm) ?? [];

/** What the comments after `console.log` say that a program prints. */
function claimsOf(program: string): string {
  return program.match(/(?<=^console\.log\(.*; \/\/ ).*\n/gm)?.join("") ?? "";
}

/** The README's code spans that match as a whole. */
function commandsInText({ source }: RegExp): string[] {
  return README.match(new RegExp(`(?<=\`)${source}(?=\`)`, "g")) ?? [];
}

/** Sends the lines of the architecture page as `nc` does, and expects the answers that it shows. */
async function sendByHand(terminal: Terminal): Promise<void> {
  const exchanges = examplesOf("docs/internals/architecture.md").filter(({ language }) => language === "console");
  expect(exchanges).not.toEqual([]);
  for (const { text } of exchanges) {
    const [, port = "", request = "", shown] = /^\$ nc 127.0.0.1 (\d+)\n(.*\n)(.*)\n$/.exec(text) ?? [];
    const socket = net.connect(Number(terminal.withOwnPorts(port)), "127.0.0.1");
    socket.write(request);
    const [answer] = (await once(createInterface(socket), "line")) as [string];
    socket.destroy();
    // The id is random, and the version is higher if the put was repeated.
    expect(answer.replace(/(?<="operation":")[^"]+/, "…").replace(/(?<=\[1,|"1\.)\d+/, "1")).toBe(shown);
  }
}

function runApp(terminal: Terminal, program: string): Promise<string> {
  fs.writeFileSync(path.join(terminal.folder, "app.mjs"), madePatient(program));
  return terminal.shell('"$NODE" app.mjs');
}

function withLines(program: string, removed: readonly string[], added: readonly string[]): string {
  for (const line of removed) expect(program).toContain(line);
  return removed.reduce((text, line, index) => text.replace(line, added[index] ?? ""), program);
}

/** Types the commands of a block, and expects the answers that it shows, which omit the ids. */
async function replay(terminal: Terminal, transcript: string): Promise<void> {
  let shown = "";
  for (const command of transcript.match(/(?<=^\$ ).*/gm) ?? [])
    shown += `$ ${command}\n${await terminal.shell(command)}`;
  expect(shown.replaceAll(/"id":"[^"]+"/g, '"id":"…"')).toBe(transcript);
}

test("the first five pages have at most 5,000 words, as wc -w counts them", () => {
  const pages = FIRST_PAGES.map((page) => fs.readFileSync(path.join(ROOT, `docs/${page}.md`), "utf8"));
  expect(pages.join("\n").match(/\S+/g)?.length).toBeLessThanOrEqual(5000);
});

test.skipIf(!HAS_PACKAGES)("the application at their end runs with open, and then on the cluster", async () => {
  await using terminal = await Terminal.open();
  fs.symlinkSync(path.join(PACKAGES, "zod"), path.join(terminal.folder, "node_modules/zod"));
  const port = String(await freePort());
  const [tracker = "", requests = "", messages = ""] = GROW.slice(-3).map(({ text }) => text.replaceAll("3000", port));
  const serve = async (program: string, transcript: string): Promise<void> => {
    fs.writeFileSync(path.join(terminal.folder, "tracker.mjs"), madePatient(program));
    await using server = terminal.start('"$NODE" tracker.mjs 2>&1');
    await soon(() => expect(server.printed()).toBe("ready\n"));
    await replay(terminal, transcript);
    expect(server.printed()).not.toContain("Warning");
  };
  await serve(withLines(tracker, WITH_CONNECT, WITH_OPEN), requests);

  await terminal.shell(terminal.commandsOf("docs/grow.md", 13)[0]);
  await replay(terminal, messages);
  await serve(tracker, requests.replaceAll("Login", "Logo"));
});

test.skipIf(!HAS_SCRIPT)("the README's `up` opens a shell, and `exit` ends the cluster", async () => {
  await using terminal = await Terminal.open();
  const shell = await TypedShell.start(terminal, commandsInText(/\.\/runtime up/)[0] ?? "false");
  await soon(async () => expect(await shell.type("stats")).toContain("Nodes: 3\n"));
  await shell.exit();
  await expect(terminal.shell("./runtime stats")).rejects.toThrow();
});

test.skipIf(!HAS_SCRIPT)("the README's session prints what it shows", async () => {
  await using terminal = await Terminal.open();
  const nodeCommands = commandsInText(/\.\/node_server \d+/).map((command) => terminal.withOwnPorts(command));
  const startNode = async (command?: string): Promise<Running> => {
    const node = terminal.start(command);
    await soon(() => expect(node.printed()).toContain("listening"));
    return node;
  };
  const [, nodeB] = await Promise.all(nodeCommands.map(startNode));
  // The patient timeout would take a minute to find the node down.
  const options = terminal.withOwnPorts("--port 7401 --http 8001 --election-timeout 3000");
  const shell = await TypedShell.start(terminal, `${commandsInText(/\.\/runtime/)[0]} ${options}`);

  const [before = "", after = ""] = terminal.withOwnPorts(SESSION).split(/^# Now kill node B with Ctrl-C.*\n/m);
  await shell.replay(before);
  await sendByHand(terminal);
  await nodeB?.stop("SIGINT");
  await shell.replay(after);
  expect(await runApp(terminal, terminal.withOwnPorts(CONNECTING))).toBe(claimsOf(CONNECTING));

  await startNode(nodeCommands[1]);
  await soon(async () => expect(await shell.type("show")).toMatch(/^ {2}B .*keys=1\)$/m));
  expect(await shell.type(commandsInText(/removenode \w+/)[0] ?? "")).toContain("Node removed: B");
});

test("the README's program with open ends by itself", async () => {
  await using terminal = await Terminal.open();
  expect(await runApp(terminal, OPENING)).toBe(claimsOf(OPENING));
});

test.skipIf(!HAS_PACKAGES)("the README's records grow into a cluster, and go back to open", async () => {
  await using terminal = await Terminal.open();
  fs.symlinkSync(path.join(PACKAGES, "zod"), path.join(terminal.folder, "node_modules/zod"));
  const [grow] = terminal.commandsOf("docs/grow.md", 13);
  const back = terminal.commandsOf("docs/grow.md#the-way-back", 4);
  expect(await runApp(terminal, APP)).toBe(PRINTED);

  expect(await terminal.shell(`${grow} 2>&1`)).toContain("The store is now a cluster, with 3 copies on 3 nodes.");
  await expect.poll(() => terminal.shell("npx holdfast status --json")).toMatch(/"standbys":\[[^\]]/);
  expect(await runApp(terminal, `${withLines(APP, WITH_OPEN, WITH_CONNECT)}await kv.close();`)).toBe(PRINTED);

  await terminal.shell(back.join("\n"));
  const count = 'console.log(await orders.count("byUser", { user: "ann" }));';
  expect(await runApp(terminal, APP + count)).toBe(`${PRINTED}3\n`);
});

test("the README's figures are those of performance.md", () => {
  const figures = README.match(/\b\d+,\d00\b|\b[\d.]+ s in the median/g) ?? [];
  expect(figures).toHaveLength(5);
  const measured = fs.readFileSync(path.join(ROOT, "docs/performance.md"), "utf8");
  const rows = measured
    .match(/^\| (?:(?:put|get), 256 in flight|the leader's process dies, alone.*?) \|.*/gm)
    ?.join("\n");
  for (const figure of figures) expect(rows).toContain(` ${figure}`);
});

longTest("a store in another directory grows where it is", async () => {
  await using terminal = await Terminal.open();
  const [, grow = ""] = terminal.commandsOf("docs/grow.md", 13);
  await runApp(terminal, OPENING.replace("./data", "./shop"));
  await terminal.shell(grow.replace("/var/lib/shop", `${terminal.folder}/shop`));
  expect(fs.lstatSync(path.join(terminal.folder, "data/up")).isSymbolicLink()).toBe(true);
  expect(await terminal.shell("npx holdfast get greeting")).toContain("hello");
});

longTest("a grown store moves to new addresses, with a token and TLS", async () => {
  await using terminal = await Terminal.open();
  const [grow, , node = "", coordinator = ""] = commandsOf("docs/grow.md", 13);
  await runApp(terminal, OPENING);
  await terminal.shell(`${grow}; npx holdfast down; mv data/up/[ABC] .; rm data/up/cluster.json`);
  await terminal.shell(examplesOf("SECURITY.md").find(({ text }) => text.includes("openssl req"))?.text);
  await terminal.shell(
    "mkdir secrets; mv token ca.pem secrets; mv db1.pem secrets/cert.pem; mv db1.key secrets/key.pem",
  );

  // Here, the machines differ by their ports.
  const onLoopback = (command: string): string =>
    terminal
      .withOwnPorts(command.replace(/db(\d)\.example:(\d{3})1/g, "127.0.0.1:$2$1"))
      .replace("0.0.0.0", "127.0.0.1");
  const withSecrets = "env HOLDFAST_SECRETS=secrets";
  for (const [index, id] of ["A", "B", "C"].entries()) {
    const own = node.replace("5001 --data-dir A", `500${index + 1} --data-dir ${id}`);
    const advertised = own.replace("--advertise db1", `--advertise db${index + 1}`);
    const started = terminal.start(onLoopback(`${withSecrets} ${advertised}`));
    await soon(() => expect(started.printed()).toContain("listening"));
  }
  terminal.start(onLoopback(`${withSecrets} ${coordinator.replace("--advertise db1", "--advertise db2")}`));
  const get = onLoopback(`${withSecrets} holdfast get greeting all --connect db2.example:7401`);
  await soon(async () => expect(await terminal.shell(get)).toContain("hello"));
});

test("the pages install the file that npm pack makes", () => {
  const blocks = ["README.md", "docs/install.md", "docs/tutorial.md"].flatMap((page) => examplesOf(page));
  const files = blocks.flatMap(({ text }) => text.match(/[\w.-]+\.tgz/g) ?? []);
  expect(new Set(files)).toEqual(new Set([`holdfast-${ownVersion()}.tgz`]));
});

/** Clones the repository, and runs commands in it with the real npm and the user's own settings. */
async function inClone({ folder }: Terminal, commands: readonly (string | undefined)[]): Promise<string> {
  const script = ["rm -r node_modules", `git clone -q "${ROOT}" holdfast`, "cd holdfast", ...commands].join("\n");
  const env = { ...process.env, HOLDFAST_SKIP_BUILD: "", npm_config_prefix: path.join(folder, "global") };
  return (await promisify(execFile)("bash", ["-ec", script], { cwd: folder, env })).stdout;
}

longTest("the README installs the package, and its program runs", async () => {
  await using terminal = await Terminal.open();
  const [pack, install] = terminal.commandsOf("README.md", 2);
  fs.writeFileSync(path.join(terminal.folder, "app.mjs"), APP);
  expect(await inClone(terminal, [pack, install, "mv ../app.mjs .", "node app.mjs"])).toContain(PRINTED);
});

longTest("install.md installs the package in an application, and globally", async () => {
  await using terminal = await Terminal.open();
  const [pack, install, version, global] = terminal.commandsOf("docs/install.md", 5);
  const init = "(cd ../shop && npm init -y)";
  const commands = [pack, init, install, version, global, "../global/bin/holdfast-node --help"];
  const printed = await inClone(terminal, commands);
  expect(printed.split("\n")).toContain(ownVersion());
  expect(printed).toContain("Usage: holdfast-node ");
});

longTest("install.md installs the package from a git URL", async () => {
  await using terminal = await Terminal.open();
  const [, , version, , fromGit = ""] = terminal.commandsOf("docs/install.md", 5);
  const enter = "mkdir ../shop; cd ../shop; npm init -y";
  const printed = await inClone(terminal, [enter, fromGit.replace("/path/to", terminal.folder), version]);
  expect(printed.split("\n")).toContain(ownVersion());
});
