// The files that make nodemon restart an application. test/clients/tools/ runs nodemon itself.
import fs from "node:fs";
import path from "node:path";
import fc from "fast-check";
import { expect, test } from "vitest";
import { readClusterFile } from "../../../shared/client/connection/cluster-file.ts";
import { EMBEDDED_NODE } from "../../../shared/net/inside.ts";
import { LONG } from "../../support/long.ts";
import { freePort } from "../../support/ports.ts";
import { data, opened, textOf, useDataDirectories } from "./folders.ts";

useDataDirectories();

const inStore = (name: string): string => path.join(data, "up", name);

/** With the time of the last change of any kind, because a watcher also sees a `chmod`. */
function watched(): Record<string, bigint> {
  const names = fs.readdirSync(data, { recursive: true, encoding: "utf8" });
  const changedAt = (name: string): bigint => fs.statSync(path.join(data, name), { bigint: true }).ctimeNs;
  return Object.fromEntries(
    names.filter((name) => /\.(?:[cm]?[jt]s|json)$/.test(name)).map((name) => [name, changedAt(name)]),
  );
}

test("no later open, write or close changes a watched file", async () => {
  await (await opened()).close();
  const before = watched();
  expect(Object.keys(before)).toHaveLength(2);
  const run = fc.record({ hasPort: fc.boolean(), hasHttp: fc.boolean(), key: fc.constantFrom("a", "a~b") });
  const property = fc.asyncProperty(run, async ({ hasPort, hasHttp, key }) => {
    const [port, http] = [hasPort ? await freePort() : undefined, hasHttp ? await freePort() : undefined];
    const kv = await opened(data, { port, http });
    await kv.put(key, "1", { ttlMs: 60_000 });
    await kv.stream("feed").add(key);
    const whileOpen = watched();
    await kv.close();
    expect([whileOpen, watched()]).toEqual([before, before]);
  });
  const examples: [{ hasPort: boolean; hasHttp: boolean; key: "a" }][] = [[{ hasPort: true, hasHttp: true, key: "a" }]];
  await fc.assert(property, { numRuns: LONG ? 15 : 4, examples });
});

test("a damaged port file, and a port that an earlier release has left, are replaced", async () => {
  const first = await opened();
  await first.put("a", "1");
  await first.close();
  const known = readClusterFile(inStore("cluster.json"));
  fs.writeFileSync(inStore("cluster.json"), JSON.stringify({ ...known, addresses: ["127.0.0.1:1", EMBEDDED_NODE] }));
  fs.writeFileSync(inStore("port"), "{");
  expect(readClusterFile(inStore("cluster.json"))?.cluster).toBe(known?.cluster);

  const port = await freePort();
  expect(await textOf(await opened(data, { port }), "a")).toBe("1");
  const addresses = [`127.0.0.1:${port}`, EMBEDDED_NODE];
  expect(readClusterFile(inStore("cluster.json"))).toEqual({ ...known, addresses });
});
