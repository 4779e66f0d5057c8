// The promise to programs: what the manual of PREVIOUS_RELEASE teaches works on today's code. Its
// examples, its tutorial and its Conduit run, and all that its reference names exists. breaks.ts
// has the exceptions, each with its line of the changelog.
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { SOFTWARE_VERSION } from "../../../shared/protocol/version.ts";
import { HAS_PACKAGES, PACKAGES } from "../../clients/packages.ts";
import { blocksOf, inDocs, openWithCluster, runShell, runTypeScript } from "../../docs/chapters.ts";
import { installConduit, run } from "../../docs/conduit.ts";
import { readPages } from "../../docs/links.ts";
import { codeBlocks } from "../../docs/markdown.ts";
import { apiPages } from "../../docs/reference/api.ts";
import { commandsPage } from "../../docs/reference/commands.ts";
import { HAS_TYPEDOC } from "../../docs/reference/typedoc.ts";
import { examplesOf, ROOT, Terminal } from "../../docs/terminal.ts";
import { madePatient } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";
import { EDITS, REMOVALS } from "./breaks.ts";

/** They run in this order, and the last one stops the cluster. */
const CHAPTERS = {
  readme: ["README.md"],
  client: inDocs("embedded", "client", "keys", "transactions", "locks", "streams", "errors", "monitoring", "testing"),
  adapters: inDocs("schemas", "collections", "queries", "migrations", "watches", "recipes", "adapters"),
  logins: inDocs("better-auth"),
  http: inDocs("http"),
  applications: inDocs("applications"),
  operations: inDocs("operations", "import-export"),
  redis: inDocs("redis"),
};
const RECORDS = "docs/records.md";
const TUTORIAL = "docs/tutorial.md";
const GROW = "docs/grow.md";
/** One has only fragments, and the other a script for ioredis that never calls our library. */
const NOT_RUN = inDocs("deploy-open", "move-from-redis");
const REFERENCE = "docs/reference";

let manual = "";

function edit(file: string, from: string | RegExp, to: string): void {
  const text = fs.readFileSync(path.join(manual, file), "utf8");
  expect(text, file).toMatch(from);
  fs.writeFileSync(path.join(manual, file), text.replaceAll(from, to));
}

function codeOf(link: string, language: string): string[] {
  return examplesOf(link, manual).flatMap((block) => (block.language === language ? [block.text] : []));
}

async function openProject(files: Readonly<Record<string, string>>): Promise<Terminal> {
  const terminal = await Terminal.open();
  for (const folder of [path.join(PACKAGES, "zod"), path.join(ROOT, "node_modules/csv-parse")])
    fs.symlinkSync(folder, path.join(terminal.folder, "node_modules", path.basename(folder)));
  for (const [name, text] of Object.entries(files)) fs.writeFileSync(path.join(terminal.folder, name), text);
  return terminal;
}

/** The headings of a page, each also with its options, its properties and its variables. */
function namesIn(page: string): string[] {
  return page.split(/^#{2,} /m).flatMap((section) => {
    const heading = section.split("\n", 1)[0];
    const members = section.match(/(?<=^ +)--[\w-]+|(?<=^\| `)\w+/gm) ?? [];
    return [`${heading}`, ...members.map((member) => `${heading} ${member}`)];
  });
}

describe.skipIf(!hasReleases() || !HAS_PACKAGES || !HAS_TYPEDOC)(`the manual of ${PREVIOUS_RELEASE}`, () => {
  beforeAll(() => {
    manual = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-manual-"));
    const archive = path.join(manual, "manual.tar");
    execFileSync("git", ["archive", "--output", archive, PREVIOUS_RELEASE, "README.md", "docs"], { cwd: ROOT });
    execFileSync("tar", ["-xf", archive, "-C", manual]);
    for (const { file, from, to } of EDITS) edit(file, from, to);
  });
  afterAll(() => fs.rmSync(manual, { recursive: true, force: true }));

  test("has no page with examples that this file overlooks", () => {
    const pages = readPages(manual).filter(
      (page) =>
        !/^docs\/(?:reference|examples)\//.test(page.path) &&
        codeBlocks(page).some(({ language }) => ["sh", "ts", "js"].includes(language)),
    );
    const known = [...Object.values(CHAPTERS).flat(), RECORDS, TUTORIAL, GROW, ...NOT_RUN];
    expect(pages.map((page) => page.path).toSorted()).toEqual(known.toSorted());
  });

  describe("on one cluster", () => {
    let terminal: Terminal;
    beforeAll(async () => void (terminal = await openWithCluster()));
    afterAll(() => terminal[Symbol.asyncDispose]());

    test.for(Object.entries(CHAPTERS))("the %s examples work, and print what they say", async ([chapter, pages]) => {
      const blocks = pages.flatMap((page) => blocksOf(page, manual));
      await runShell(terminal, blocks);
      await runTypeScript(terminal, chapter, blocks);
    });
  });

  test("its commands and its script import records", async () => {
    const [schemas = "", start = "", script = ""] = codeOf(RECORDS, "ts");
    const application = madePatient(start).replace("./schemas.ts", "./schemas.mjs"); // Node.js 20 runs no TypeScript
    await using terminal = await openProject({
      "schemas.ts": schemas,
      "schemas.mjs": schemas,
      "app.mjs": `${application}${script}await kv.close();`,
      "membres.txt": "numero|courriel|actif\n1|bob@example.org|OUI\n",
    });
    const row = "17 id, 'ann@exmaple.org' email, true active, '2030-01-02' created_at, null seen_at";
    await terminal.run("sqlite3", ["app.db", `create table users as select ${row}`]);
    await terminal.run(process.execPath, ["app.mjs"]);
    const [correct, load] = codeOf(RECORDS, "sh");
    expect(await terminal.shell(load)).toContain("Checked 2 records, and found 0 problems.");
    expect(await terminal.shell(correct)).toContain("ann@example.org");
  });

  test("its tutorial books a room, refuses an overlap, shows the day and reminds", async () => {
    const [rooms = "", viewers = ""] = codeOf(TUTORIAL, "js");
    const port = await freePort();
    const local = madePatient(rooms).replace("3000", String(port)).replaceAll("localhost", "127.0.0.1");
    await using terminal = await openProject({ "rooms.mjs": local, "viewers.mjs": viewers });
    const program = terminal.start('"$NODE" rooms.mjs 2>&1');
    const day = `http://127.0.0.1:${port}/bookings?day=2026-05-18`;
    const viewer = await soon(() => fetch(day));

    const book = (): Promise<Response> => fetch(`${day}&title=Review&room=Attic&start=9&end=11`, { method: "POST" });
    expect([(await book()).status, (await book()).status]).toEqual([201, 409]);
    let events = "";
    for await (const text of viewer.body!.pipeThrough(new TextDecoderStream()))
      if ((events += text).includes("Review")) break;
    expect(events).toContain("Review");
    await expect.poll(() => program.printed()).toBe("Reminder: Review at 9:00\n");
  });

  test("its application for a grown store adds and lists a ticket", async () => {
    const port = await freePort();
    const program = madePatient(codeOf(GROW, "js").join("")).replace("3000", String(port));
    await using terminal = await openProject({ "app.mjs": program.replaceAll("localhost", "127.0.0.1") });
    await terminal.shell("holdfast up --nodes 1 --detach");
    terminal.start('"$NODE" app.mjs');
    const tickets = `http://127.0.0.1:${port}/tickets`;
    await soon(() => fetch(`${tickets}?title=Leak`, { method: "POST" }));
    expect(await (await fetch(tickets)).json()).toMatchObject({ items: [{ title: "Leak", done: false }] });
  });

  test("its Conduit compiles, and passes its tests without a warning", async () => {
    edit("docs/examples/conduit/package.json", /holdfast-[\d.]+tgz/g, `holdfast-${SOFTWARE_VERSION}.tgz`);
    const copy = await installConduit(manual);
    onTestFinished(() => fs.rmSync(copy, { recursive: true, force: true }));
    const output = await run(copy, "npm", "test");
    expect(output).toMatch(/ pass [1-9]/);
    expect(output).not.toContain("Warning");
  });

  test("names no command, option or export that is gone", async () => {
    const today = new Set([commandsPage(), ...Object.values(await apiPages())].flatMap(namesIn));
    const before = readPages(manual, REFERENCE).flatMap(({ text }) => namesIn(text));
    expect(before).toEqual(expect.arrayContaining(["import --dry-run", "PutOptions ttlMs", "kv.put"]));
    const gone = [...new Set(before)].filter((name) => !today.has(name));
    expect(gone.toSorted()).toEqual(REMOVALS.flatMap(({ names }) => names).toSorted());
  });
});

test("each exception names its line of the changelog", () => {
  const [, newest = ""] = fs.readFileSync(path.join(ROOT, "CHANGELOG.md"), "utf8").split(/^## /m);
  expect(newest.split("\n", 1)).toEqual([SOFTWARE_VERSION]);
  const steps = [...EDITS, ...REMOVALS].map(({ step }) => step);
  expect(steps.filter((step) => !newest.includes(`\n- ${step}`))).toEqual([]);
});
