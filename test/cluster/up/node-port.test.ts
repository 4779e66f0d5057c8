// `./runtime up --node-port`, with real processes.
import fs from "node:fs";
import path from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { freePort, freePortRange, listenOn } from "../../support/ports.ts";
import { folder } from "../../support/processes/own-folder.ts";
import { runtime, UP, useProjects } from "./commands.ts";

useProjects();

/** The ports of the nodes that `up --detach` or `show` has named. */
function nodePorts(out: string): number[] {
  return [...out.matchAll(/[A-Z] \(127\.0\.0\.1:(\d+)/g)].map(([, port]) => Number(port));
}

test.each([
  ["--node-port 65536", /'--node-port <port>' argument '65536' is invalid/],
  ["--node-port 65534", /^runtime: with --node-port 65534, node C would get port 65536, but ports end at 65535; /],
  ["--node-port 6001 --http 6002", /^runtime: with --node-port 6001, node B would get port 6002, .* of --http; /],
])("`up --detach %s` is refused before it writes anything", async (line, words) => {
  const { err, status } = await runtime(["up", "--detach", ...line.split(" ")]);
  expect(err).toMatch(words);
  expect(status).toBe(2);
  expect(fs.readdirSync(folder)).toEqual([]);
});

test("if the port of one node is taken, no node starts", async () => {
  const first = await freePortRange(3);
  const stranger = await listenOn(first + 1);
  onTestFinished(() => void stranger?.close());
  const { err, status } = await runtime(["up", "--node-port", String(first), "--port", String(await freePort())]);
  expect(err).toMatch(new RegExp(`^runtime: node B cannot listen on port ${first + 1}, .* another --node-port\n$`));
  expect(status).toBe(1);
  expect(fs.existsSync(path.join(folder, "data/up/A"))).toBe(false);
});

test("the ports are kept, a new node follows them, and nodes move to other ones with their data", async () => {
  const first = await freePortRange(3);
  const up = [...UP, "--no-http", "--port", String(await freePort())];
  const begun = await runtime([...up, "--nodes", "1", "--node-port", String(first)], { input: "put k v\nexit\n" });
  expect(begun.status).toBe(0);
  const grown = await runtime([...up, "--nodes", "2"], { input: "show\nexit\n" });
  expect(nodePorts(grown.out)).toEqual([first, first + 1]);
  const fewer = await runtime([...up, "--nodes", "1"], { input: "exit\n" });
  expect(fewer.err).toContain("--nodes 1 is ignored: the cluster has 2 nodes.");
  // A gets the address that B had.
  const moved = await runtime([...up, "--node-port", String(first + 1), "--detach"]);
  expect(nodePorts(moved.out)).toEqual([first + 1, first + 2]);
  expect(moved.err).toBe("");
  const again = await runtime([...up, "--node-port", String(first)], { input: "get k all\n" });
  expect(again.err).toContain(`To use --node-port ${first}, first ./runtime down.`);
  expect(again.out).toBe("k -> v\n");
});

test("new and moved nodes join, although the first election times out", async () => {
  const first = await freePortRange(5);
  const up = [...UP, "--no-http", "--port", String(await freePort())];
  await runtime([...up, "--nodes", "2", "--node-port", String(first)], { input: "put k v\nexit\n" });
  const env = { NODE_OPTIONS: `--import=${new URL("slow-vote.mjs", import.meta.url).href}` };
  const moved = await runtime([...up, "--nodes", "3", "--node-port", String(first + 2), "--detach"], { env });
  expect(moved).toMatchObject({ status: 0, err: "" });
  expect(fs.readFileSync(path.join(folder, "data/up/logs/coordinator.log"), "utf8")).toContain('"role":"waiting"');
  const { out } = await runtime(["shell"], { input: "show\nget k all\n" });
  expect(nodePorts(out)).toEqual([first + 2, first + 3, first + 4]);
  expect(out).toContain("k -> v\n");
});
