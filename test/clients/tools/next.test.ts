// `open` in a site of Next.js. A build takes long, so only one is part of every run.
import fs from "node:fs";
import path from "node:path";
import { beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { longTest, variants } from "../../support/long.ts";
import { HAS_PACKAGES, PACKAGES } from "../packages.ts";
import { freePort } from "../../support/ports.ts";
import { copyPackages, elsewhere, project, run, type Server, startServer, useProject } from "./project.ts";

useProject();

const NEXT = "node_modules/next/dist/bin/next";
const LINE = 'serverExternalPackages: ["holdfast"]';
/** What the error advises if the console's files are missing. */
const CONSOLE_FILES = '"node_modules/holdfast/**", "node_modules/uplot/**"';
const ROUTE = `import { open } from "holdfast/embedded";
export async function POST() {
  const kv = await open(process.env.STORE, { timeoutMs: 60_000, http: Number(process.env.CONSOLE) });
  return Response.json((await kv.increment("visits")).value);
}`;

function configure(settings: string): void {
  fs.rmSync(path.join(project, ".next"), { recursive: true, force: true });
  fs.writeFileSync(path.join(project, "next.config.js"), `module.exports = { ${settings} };`);
}

/** Returns a copy of the standalone folder. */
async function build(settings: string, ...flags: string[]): Promise<string> {
  configure(`output: "standalone", ${settings}`);
  expect(await run(process.execPath, [NEXT, "build", ...flags], project)).not.toMatch(/warning/i);
  const deployed = elsewhere();
  fs.cpSync(path.join(project, ".next/standalone"), deployed, { recursive: true, verbatimSymlinks: true });
  return deployed;
}

/** The same, and for the rest of the test, the project is gone. */
async function deploy(settings: string, ...flags: string[]): Promise<string> {
  const deployed = await build(settings, ...flags);
  fs.renameSync(project, `${project}-away`);
  onTestFinished(() => fs.renameSync(`${project}-away`, project));
  return deployed;
}

interface Site {
  readonly server: Server;
  readonly visits: string;
  readonly console: string;
}

async function serve(folder: string, args: readonly string[] = ["server.js"]): Promise<Site> {
  const [PORT, CONSOLE] = [String(await freePort()), String(await freePort())];
  const server = startServer(args, folder, { PORT, CONSOLE, HOSTNAME: "127.0.0.1", STORE: elsewhere() });
  await expect.poll(() => server.printed).toContain("Ready");
  return { server, visits: `http://127.0.0.1:${PORT}/visits`, console: `http://127.0.0.1:${CONSOLE}/console` };
}

async function expectWorks({ server, visits, console }: Site): Promise<void> {
  const visit = async (): Promise<string> => await (await fetch(visits, { method: "POST" })).text();
  expect([await visit(), await visit()], server.printed).toEqual(["1", "2"]);
  for (const file of ["main.js", "uPlot.esm.js", "uPlot.min.css"])
    expect((await fetch(`${console}/${file}`, { method: "HEAD" })).status, file).toBe(200);
}

async function expectAdvice({ server, visits }: Site, advice = LINE): Promise<void> {
  const answer = await fetch(visits, { method: "POST" });
  expect(answer.status, await answer.text()).toBe(500);
  await expect.poll(() => server.printed).toContain(advice);
}

describe.skipIf(!HAS_PACKAGES)("Next.js", () => {
  beforeAll(() => {
    copyPackages(["next", "react", "react-dom"], PACKAGES, project);
    fs.mkdirSync(path.join(project, "app/visits"), { recursive: true });
    fs.writeFileSync(path.join(project, "app/visits/route.js"), ROUTE);
  });

  test.each(variants(["--turbopack"], ["--turbopack", "--webpack"]))(
    "a standalone build with %s works with the lines that the errors name",
    async (bundler) => {
      const deployed = await deploy(LINE, bundler);
      await expectWorks(await serve(deployed));
      fs.rmSync(path.join(deployed, "node_modules/uplot"), { recursive: true });
      await expectAdvice(await serve(deployed), CONSOLE_FILES);
      fs.rmSync(path.join(deployed, "node_modules/@lmdb"), { recursive: true });
      await expectAdvice(await serve(deployed));
    },
  );

  longTest("a standalone build without that line names it", async () => {
    await expectAdvice(await serve(await deploy("")));
  });

  longTest("a site that opens the store on import builds beside the running one", async () => {
    const route = path.join(project, "app/visits/route.js");
    const store = JSON.stringify(elsewhere());
    const opening = `const kv = await open(${store}, { shared: true, timeoutMs: 60_000 });`;
    fs.writeFileSync(route, ROUTE.replace(/(export.*)\n.*/, `${opening}\n$1`));
    onTestFinished(() => fs.writeFileSync(route, ROUTE));
    const visit = async ({ visits }: Site): Promise<string> => await (await fetch(visits, { method: "POST" })).text();
    const running = await serve(await build(LINE));
    expect(await visit(running)).toBe("1");
    const next = await serve(await deploy(LINE));
    expect([await visit(next), await visit(running)]).toEqual(["2", "3"]);
  });

  longTest("the development server needs no configuration", async () => {
    configure("");
    await expectWorks(await serve(project, [NEXT, "dev", "--hostname", "127.0.0.1"]));
  });
});
