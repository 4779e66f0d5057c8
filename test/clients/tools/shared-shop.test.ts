// The tutorial's shop on a shared store, beside the other processes that a real project has.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { freePort } from "../../support/ports.ts";
import { HAS_PACKAGES } from "../packages.ts";
import { project, run, startServer, useProject } from "./project.ts";
import { buy, shopSource } from "./shop.ts";

useProject();

const OPEN = `import { open } from "holdfast/embedded";
const kv = await open("./data", { shared: true, timeoutMs: 60_000 });`;
const WORKERS = `import cluster from "node:cluster";
if (cluster.isPrimary) for (const _ of [1, 2]) cluster.fork();
else await import("./shop.mjs");`;
const TEST_FILE = `${OPEN}
import { test } from "node:test";
test("takes a tea", () => kv.increment("stock:tea", -1));`;

test.skipIf(!HAS_PACKAGES)("runs under node:cluster, beside a seed script and parallel test files", async () => {
  const ports = { shop: await freePort(), port: await freePort(), http: await freePort() };
  const files = {
    "shop.mjs": shopSource(ports).replace('{"timeoutMs"', '{"shared":true,"timeoutMs"'),
    "workers.mjs": WORKERS,
    "seed.mjs": `${OPEN} await kv.put("stock:tea", "10");`,
    "one.test.mjs": TEST_FILE,
    "two.test.mjs": TEST_FILE,
  };
  for (const [name, text] of Object.entries(files)) fs.writeFileSync(path.join(project, name), text);
  const node = (...args: string[]): Promise<string> => run(process.execPath, args, project);
  const shop = startServer(["workers.mjs"], project);
  await expect.poll(() => shop.printed).toBe("listening\nlistening\n");
  await node("seed.mjs");
  await Promise.all([
    node("--test", "--test-concurrency=2", "one.test.mjs", "two.test.mjs"),
    ...["ann", "bob", "eve"].map((user) => buy(shop, ports, user)),
  ]);
  expect(await node("node_modules/holdfast/runtime", "get", "stock:tea")).toBe("stock:tea -> 5\n");
});
