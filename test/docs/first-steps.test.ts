// A new user's way through the README and the first five pages, with the commands of the pages.
//
// Only the long tests run npm, because it downloads and builds. They install the last commit.
import { execFile } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { ownVersion } from "../../shared/process/command-line.ts";
import { HAS_PACKAGES, PACKAGES } from "../clients/packages.ts";
import { longTest } from "../support/long.ts";
import { examplesOf, programOf, ROOT, Terminal } from "./terminal.ts";
import { madePatient } from "../support/patient.ts";
import { soon } from "../support/polling.ts";
import { freePort } from "../support/ports.ts";

const FIRST_LINES = examplesOf("README.md")[0]?.text ?? "";
const APP = programOf("README.md").text;
const PRINTED = "hello\ncoffee\n";
const FIRST_PAGES = ["install", "embedded", "client", "collections", "grow"];
const GROW = examplesOf("docs/grow.md");
const DIFF = GROW.find(({ text }) => text.startsWith("- "))?.text ?? "";
const WITH_OPEN = DIFF.match(/(?<=^- ).*/gm) ?? [];
const WITH_CONNECT = DIFF.match(/(?<=^\+ ).*/gm) ?? [];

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

  await terminal.shell(terminal.commandsOf("docs/grow.md", 11)[0]);
  await replay(terminal, messages);
  await serve(tracker, requests.replaceAll("Login", "Logo"));
});

test("the README begins with a program of four lines, which ends by itself", async () => {
  await using terminal = await Terminal.open();
  expect(FIRST_LINES.trimEnd().split("\n")).toHaveLength(4);
  expect(await runApp(terminal, FIRST_LINES)).toBe("hello\n");
});

test.skipIf(!HAS_PACKAGES)("the README's program grows into a cluster, and goes back to open", async () => {
  await using terminal = await Terminal.open();
  fs.symlinkSync(path.join(PACKAGES, "zod"), path.join(terminal.folder, "node_modules/zod"));
  const [, , up, read] = terminal.commandsOf("README.md", 4);
  const [grow, , ...back] = terminal.commandsOf("docs/grow.md", 11).slice(0, 6);
  expect(up).toBe(grow);
  expect(await runApp(terminal, APP)).toBe(PRINTED);

  expect(await terminal.shell(`${grow} 2>&1`)).toContain("The store is now a cluster, with 3 copies on 3 nodes.");
  expect(await terminal.shell(read)).toContain('1 {"sold":"tea"}');
  await expect.poll(() => terminal.shell("npx holdfast status --json")).toMatch(/"standbys":\[[^\]]/);
  expect(await runApp(terminal, withLines(APP, WITH_OPEN, WITH_CONNECT))).toBe(PRINTED);

  await terminal.shell(back.join("\n"));
  const counts = 'console.log(await mails.count(), await orders.count("byUser", { user: "eve" }));';
  expect(await runApp(terminal, APP.replace("await mails.close();", `${counts} $&`))).toBe(`${PRINTED}3 3\n`);
});

longTest("a store in another directory grows where it is", async () => {
  await using terminal = await Terminal.open();
  const [, grow = ""] = terminal.commandsOf("docs/grow.md", 11);
  await runApp(terminal, FIRST_LINES.replace("./data", "./shop"));
  await terminal.shell(grow.replace("/var/lib/shop", `${terminal.folder}/shop`));
  expect(fs.lstatSync(path.join(terminal.folder, "data/up")).isSymbolicLink()).toBe(true);
  expect(await terminal.shell("npx holdfast get greeting")).toContain("hello");
});

test("the pages install the file that npm pack makes", () => {
  const blocks = ["README.md", "docs/install.md", "docs/tutorial.md"].flatMap(examplesOf);
  const files = blocks.flatMap(({ text }) => text.match(/[\w.-]+\.tgz/g) ?? []);
  expect(new Set(files)).toEqual(new Set([`holdfast-${ownVersion()}.tgz`]));
});

/** Clones the repository, and runs commands in it with the real npm and the user's own settings. */
async function inClone({ folder }: Terminal, commands: readonly (string | undefined)[]): Promise<string> {
  const script = ["rm -r node_modules", `git clone -q "${ROOT}" holdfast`, "cd holdfast", ...commands].join("\n");
  const env = { ...process.env, HOLDFAST_SKIP_BUILD: "", npm_config_prefix: path.join(folder, "global") };
  return (await promisify(execFile)("bash", ["-ec", script], { cwd: folder, env })).stdout;
}

const IN_APPLICATION = "mkdir ../shop; cd ../shop; npm init -y";

longTest("the README installs the package, and its program runs", async () => {
  await using terminal = await Terminal.open();
  const [pack, install] = terminal.commandsOf("README.md", 4);
  fs.writeFileSync(path.join(terminal.folder, "app.mjs"), APP);
  expect(await inClone(terminal, [pack, install, "mv ../app.mjs .", "node app.mjs"])).toContain(PRINTED);
});

longTest("install.md installs the package in an application, and globally", async () => {
  await using terminal = await Terminal.open();
  const [pack, install, version, global] = terminal.commandsOf("docs/install.md", 5);
  const commands = [
    IN_APPLICATION,
    "cd ../holdfast",
    pack,
    "cd ../shop",
    install,
    version,
    global,
    "../global/bin/holdfast-node --help",
  ];
  const printed = await inClone(terminal, commands);
  expect(printed.split("\n")).toContain(ownVersion());
  expect(printed).toContain("Usage: holdfast-node ");
});

longTest("install.md installs the package from a git URL", async () => {
  await using terminal = await Terminal.open();
  const [, , version, , fromGit = ""] = terminal.commandsOf("docs/install.md", 5);
  const printed = await inClone(terminal, [IN_APPLICATION, fromGit.replace("/path/to", terminal.folder), version]);
  expect(printed.split("\n")).toContain(ownVersion());
});
