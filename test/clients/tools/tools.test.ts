// `open` under nodemon, shared with the other processes of a project, and in the bundles of esbuild
// and Rolldown.
import fs from "node:fs";
import path from "node:path";
import { describe, expect, test } from "vitest";
import { variants } from "../../support/long.ts";
import { soon } from "../../support/polling.ts";
import { HAS_PACKAGES, PACKAGES } from "../packages.ts";
import { freePort } from "../../support/ports.ts";
import { elsewhere, project, run, type Server, startServer, useProject } from "./project.ts";
import { buy, type ShopPorts, shopSource } from "./shop.ts";

useProject();

const node = (args: readonly string[], cwd: string): Promise<string> => run(process.execPath, args, cwd);

/** A new folder in the project, with these files. */
function folderWith(files: Readonly<Record<string, string>>): string {
  const folder = fs.mkdtempSync(path.join(project, "application-"));
  for (const [name, text] of Object.entries(files)) {
    fs.mkdirSync(path.dirname(path.join(folder, name)), { recursive: true });
    fs.writeFileSync(path.join(folder, name), text);
  }
  return folder;
}

async function shopPorts(): Promise<ShopPorts> {
  return { shop: await freePort(), port: await freePort(), http: await freePort() };
}

describe.skipIf(!HAS_PACKAGES)("the shop under nodemon", () => {
  async function startNodemon(folder: string): Promise<Server> {
    const program = path.join(PACKAGES, "nodemon/bin/nodemon.js");
    const nodemon = startServer([program, "--verbose", "--no-colors", "shop.mjs"], folder);
    await expect.poll(() => nodemon.printed).toMatch(/watching \d+ file/);
    await expect.poll(() => nodemon.printed).toContain("listening");
    return nodemon;
  }

  /** The files that nodemon names as the causes of its restarts. */
  function causesOf({ printed }: Server): string[] {
    const restarts = printed.matchAll(/restarting due to changes.*\n(?:.*\n)*?\[nodemon\] (\S+)\n/g);
    return [...new Set([...restarts].map(([, file = ""]) => file))];
  }

  test("starts with a new store, and only two of its files can restart it", async () => {
    const ports = await shopPorts();
    const nodemon = await startNodemon(folderWith({ "shop.mjs": shopSource(ports) }));
    // nodemon may be late with a restart, and then ends a shop that listens already.
    await soon(async () => expect(await (await fetch(`http://127.0.0.1:${ports.shop}/`)).text()).toContain("Shop"));
    expect(["data/up/A/format.json", "data/up/cluster.json"]).toEqual(expect.arrayContaining(causesOf(nodemon)));
  });

  test("restarts only for an edit once it has a store, and keeps its orders", async () => {
    const ports = await shopPorts();
    const folder = folderWith({ "shop.mjs": shopSource(ports) });
    await node(["--eval", 'require("holdfast/embedded").open("data", { timeoutMs: 60_000 })'], folder);
    const nodemon = await startNodemon(folder);
    await buy(nodemon, ports, "ann");

    const edited = path.join(project, "edited.mjs"); // an edit in place can be two changes
    fs.writeFileSync(edited, shopSource(ports).replace('"listening"', '"listening again"'));
    fs.renameSync(edited, path.join(folder, "shop.mjs"));
    await expect.poll(() => nodemon.printed).toContain("listening again");
    await buy(nodemon, ports, "bob");
    const holdfast = path.join(project, "node_modules/holdfast/runtime");
    expect(await node([holdfast, "get", "stock:tea"], folder)).toMatch(/\b98\b/);
    expect(causesOf(nodemon)).toEqual(["shop.mjs"]);
  });
});

const OPEN = `import { open } from "holdfast/embedded";
const kv = await open("./data", { shared: true, timeoutMs: 60_000 });`;
const WORKERS = `import cluster from "node:cluster";
if (cluster.isPrimary) for (const _ of [1, 2]) cluster.fork();
else await import("./shop.mjs");`;
const TEST_FILE = `${OPEN}
import { test } from "node:test";
test("takes a tea", () => kv.increment("stock:tea", -1));`;

test.skipIf(!HAS_PACKAGES)(
  "a shared shop runs under node:cluster, beside a seed script and parallel test files",
  async () => {
    const ports = await shopPorts();
    const folder = folderWith({
      "shop.mjs": shopSource(ports).replace('{"timeoutMs"', '{"shared":true,"timeoutMs"'),
      "workers.mjs": WORKERS,
      "seed.mjs": `${OPEN} await kv.put("stock:tea", "10");`,
      "one.test.mjs": TEST_FILE,
      "two.test.mjs": TEST_FILE,
    });
    const shop = startServer(["workers.mjs"], folder);
    await expect.poll(() => shop.printed).toBe("listening\nlistening\n");
    await node(["seed.mjs"], folder);
    await Promise.all([
      node(["--test", "--test-concurrency=2", "one.test.mjs", "two.test.mjs"], folder),
      ...["ann", "bob", "eve"].map((user) => buy(shop, ports, user)),
    ]);
    expect(await node([path.join(project, "node_modules/holdfast/runtime"), "get", "stock:tea"], folder)).toBe(
      "stock:tea -> 5\n",
    );
  },
);

interface Bundling {
  readonly bundler: "esbuild" | "rolldown";
  readonly format: "esm" | "cjs";
  readonly minify: boolean;
  readonly external: readonly string[];
}

/** Returns the bundle's main file, relative to the folder. */
async function bundle(
  folder: string,
  source: string,
  { bundler, format, minify, external }: Bundling,
): Promise<string> {
  const name = format === "esm" ? "main.mjs" : "main.cjs";
  if (bundler === "esbuild") {
    const args = [source, "--platform=node", `--format=${format}`, ...(minify ? ["--minify"] : [])];
    const binary = path.join(PACKAGES, `@esbuild/${process.platform}-${process.arch}/bin/esbuild`);
    const externals = external.map((one) => `--external:${one}`);
    const printed = await run(binary, [...args, ...externals, "--bundle", `--outfile=out/${name}`], folder);
    expect(printed).not.toContain("WARNING");
  } else {
    const output = { format, minify, dir: "out", entryFileNames: name, chunkFileNames: `[name]-[hash]-${name}` };
    const externals = external.map((one) => `/^${one}/`).join();
    const config = `{ input: "${source}", platform: "node", external: [${externals}], output: ${JSON.stringify(output)} }`;
    fs.writeFileSync(path.join(folder, "rolldown.config.cjs"), `module.exports = ${config};`);
    await node([path.join(PACKAGES, "rolldown/bin/cli.mjs"), "--config", "rolldown.config.cjs"], folder);
  }
  return `out/${name}`;
}

const APPLICATION = fs.readFileSync(new URL("application.mjs", import.meta.url), "utf8");
const SOURCES = {
  "import.mjs": APPLICATION,
  "require.cjs": APPLICATION.replaceAll(/^import (.*) from (.*);$/gm, "const $1 = require($2);"),
};
const WORKS = "ann\ntrue CONDITION_FAILED\n";
const WORKS_WITH_HTTP = WORKS + "200\n".repeat(4);
const ADVICE = /^STORE_FAILED the store cannot be loaded: .* external: \["holdfast"\] .* external: \[\/\^holdfast\/\] /;

const EVERY_BUNDLE = (["esbuild", "rolldown"] as const).flatMap((bundler) =>
  (["esm", "cjs"] as const).flatMap((format) =>
    Object.keys(SOURCES).flatMap((source) =>
      [false, true].flatMap((minify) =>
        [[], ["lmdb"], ["holdfast"]].map((external) => ({ bundler, format, source, minify, external })),
      ),
    ),
  ),
);
const SOME_BUNDLES: readonly (Bundling & { readonly source: string })[] = [
  { bundler: "esbuild", format: "esm", source: "import.mjs", minify: true, external: [] },
  { bundler: "esbuild", format: "cjs", source: "import.mjs", minify: false, external: ["lmdb"] },
  { bundler: "rolldown", format: "esm", source: "require.cjs", minify: false, external: [] },
  { bundler: "rolldown", format: "cjs", source: "require.cjs", minify: true, external: ["lmdb"] },
];
/** esbuild cannot turn a `require` of a built-in module into an `import`, as its manual says. */
const needsRequire = ({ bundler, format }: Bundling): boolean => bundler === "esbuild" && format === "esm";

describe.skipIf(!HAS_PACKAGES)("a bundle", () => {
  const bundles = variants(SOME_BUNDLES, EVERY_BUNDLE, 12).filter(
    (one) => !needsRequire(one) || one.source === "import.mjs",
  );

  test.each(bundles)("of $source by $bundler as $format, minify $minify, external $external", async (bundling) => {
    const folder = folderWith(SOURCES);
    const external = [...bundling.external, ...(needsRequire(bundling) ? ["bullmq"] : [])];
    const main = await bundle(folder, bundling.source, { ...bundling, external });
    const start = async (cwd: string, more: object = {}): Promise<string> =>
      await node([main, JSON.stringify({ timeoutMs: 60_000, port: await freePort(), ...more })], cwd);
    expect(await start(folder, { http: await freePort() })).toBe(WORKS_WITH_HTTP);
    if (external.includes("holdfast")) return;

    // It is deployed with only its external packages.
    const deployed = elsewhere();
    fs.cpSync(path.join(folder, "out"), path.join(deployed, "out"), { recursive: true });
    fs.mkdirSync(path.join(deployed, "node_modules"));
    for (const name of external)
      fs.symlinkSync(path.join(project, "node_modules", name), path.join(deployed, "node_modules", name));
    if (!external.includes("lmdb") || needsRequire(bundling)) return expect(await start(deployed)).toMatch(ADVICE);
    expect(await start(deployed)).toBe(WORKS);
    expect(await start(deployed, { http: await freePort() })).toMatch(ADVICE);
  });

  test.each(variants(["rolldown"] as const, ["rolldown", "esbuild"] as const))("of the shop by %s", async (bundler) => {
    const ports = await shopPorts();
    const folder = folderWith({ "shop.mjs": shopSource(ports) });
    const external = bundler === "esbuild" ? ["bullmq"] : [];
    const shop = startServer(
      [await bundle(folder, "shop.mjs", { bundler, format: "esm", minify: true, external })],
      folder,
    );
    await expect.poll(() => shop.printed).toContain("listening");
    await buy(shop, ports, "ann");
  });
});
