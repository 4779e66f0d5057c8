// Runs the examples of docs/transactions.md while the leader is killed. They must print the same as
// without a failover.
import fs from "node:fs";
import path from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { afterAll, expect, test } from "vitest";
import { attempt, connect, key, type KvClient } from "../../shared/client/client.ts";
import { PATIENT } from "../support/patient.ts";
import { closeClusters, ClusterProcess } from "../support/processes/cluster-process.ts";
import { codeBlocks } from "./markdown.ts";

const PAGE = fileURLToPath(new URL("../../docs/transactions.md", import.meta.url));

afterAll(() => closeClusters());

interface Example {
  readonly run: (kv: KvClient, holdfast: object, console: Pick<Console, "log">) => Promise<void>;
}

test("a transfer, a unique index, a stock and invoices survive a failover", async () => {
  const blocks = codeBlocks({ path: PAGE, text: fs.readFileSync(PAGE, "utf8") })
    .map(({ text }) => text)
    .filter((text) => !text.includes("import type")); // it needs a compiler: examples.test.ts runs it
  expect(blocks).toHaveLength(5);
  const cluster = await ClusterProcess.start({ nodes: 1, coordinators: 2 });
  const kv = await connect(cluster.addresses, PATIENT);
  const leader = await cluster.leader();
  const printed = blocks.map(async (text, index) => {
    const file = path.join(cluster.folder, `example-${index}.mjs`); // without types, TypeScript is JavaScript
    const body = text.replace(/^import (.*) from "holdfast";$/m, "const $1 = holdfast;");
    fs.writeFileSync(file, `export async function run(kv, holdfast, console) {\n${body}\n}\n`);
    const { run } = (await import(pathToFileURL(file).href)) as Example;
    const lines: string[] = [];
    await run(kv, { attempt, key }, { log: (...words: unknown[]) => lines.push(words.join(" ")) });
    return lines;
  });
  await cluster.killCoordinator(leader);
  expect(await Promise.all(printed)).toEqual([["70"], [], ["user:7"], ["bob OUT_OF_BOUNDS"], ["1,2,3"]]);
  expect(await cluster.leader()).not.toBe(leader);
  expect((await kv.get("balance:bob"))?.text()).toBe("30");
  await kv.close();
});
