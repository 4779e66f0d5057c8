// Runs the examples of the documentation, as chapters.ts describes.
//
// Commands that keep running, or name a time or another machine, have a test for their page, here
// or in procedures.test.ts.
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { connect, type KvClient } from "../../shared/client/client.ts";
import { createCollection } from "../../shared/client/collections/collection.ts";
import { ANY } from "../shared/client/collections/users.ts";
import { HAS_PACKAGES } from "../clients/packages.ts";
import { PATIENT } from "../support/patient.ts";
import { freePort } from "../support/ports.ts";
import { blocksOf, inDocs, openWithCluster, runShell, runTypeScript } from "./chapters.ts";
import { type Example, examplesOf, type Terminal } from "./terminal.ts";

const CHAPTERS = {
  readme: ["README.md"],
  client: inDocs(
    "install",
    "embedded",
    "client",
    "keys",
    "transactions",
    "locks",
    "streams",
    "errors",
    "monitoring",
    "testing",
  ),
  adapters: inDocs("schemas", "collections", "queries", "migrations", "watches", "recipes", "adapters"),
  http: inDocs("http"),
  applications: inDocs("applications"),
  operations: [...inDocs("operations", "failures", "upgrades"), "docs/import-export.md#import-keys"],
};
/** `console` and `text` show what cannot run here, such as Docker; `json` shows answers. */
const LANGUAGES = ["sh", "ts", "console", "text", "json"];
const has = (tool: string): boolean => spawnSync(tool, ["--version"]).error === undefined;
const HAS_REDIS = has("redis-server") && has("redis-cli");

let terminal: Terminal;
let folder = "";

beforeAll(async () => {
  terminal = await openWithCluster();
  ({ folder } = terminal);
});

afterAll(() => terminal[Symbol.asyncDispose]());

function chapters(): { readonly chapter: string; readonly blocks: readonly Example[] }[] {
  return Object.entries(CHAPTERS).map(([chapter, pages]) => ({
    chapter,
    blocks: pages.flatMap((page) => blocksOf(page)),
  }));
}

test.for(chapters())("the $chapter examples work, and print what they say", async ({ chapter, blocks }, { skip }) => {
  await runShell(terminal, blocks);
  if (["readme", "adapters"].includes(chapter) && !HAS_PACKAGES) skip("test/clients/install brings the packages");
  await runTypeScript(terminal, chapter, blocks);
});

test.skipIf(!has("jq"))("the backup commands verify a backup, go back in time and undo a delete", async () => {
  const [backup, into = "", follow, status, verify, dryRun, restore, one, undo] = terminal.commandsOf(
    "docs/backup.md",
    9,
  );
  await using kv = await connectToCluster();
  for (const key of ["order:17", "order:18"]) await kv.put(key, "paid");
  const users = createCollection(kv.prefix("undo/"), "users", { schema: ANY });
  await users.prepare();
  await users.insert({ id: "17" });
  expect(await terminal.shell(backup)).toContain("Wrote a full backup");
  await users.delete("17");
  await terminal.shell(`${one} --prefix undo/`);
  expect(await users.get("17")).toEqual({ id: "17" });
  expect(await terminal.shell(into.replace("./data", "./restored 2>&1"))).toContain("It is a new store");
  {
    await using _follower = terminal.start(follow);
    await expect.poll(() => terminal.shell(status)).toContain("Follower");
    expect(await terminal.shell(verify)).toContain("true");
  }
  const before = `--at ${new Date().toISOString()}`;
  const goBack = (command = ""): Promise<string> => terminal.shell(command.replace(/--at "[^"]+"/, before));

  await kv.atomic().put("order:17", "lost").delete("order:18").put("order:19", "new").commit();
  const planned = (await goBack(dryRun)).match(/\w+ order:\d+/g);
  expect(planned?.toSorted()).toEqual(["delete order:19", "restore order:17", "restore order:18"]);
  await goBack(restore);
  expect((await kv.get("order:17"))?.text()).toBe("paid");
  expect(await kv.get("order:19")).toBeNull();

  await kv.atomic().put("order:17", "shipped").delete("order:18").commit();
  await goBack(undo);
  expect((await kv.get("order:17"))?.text()).toBe("shipped");
  expect((await kv.get("order:18"))?.text()).toBe("paid");
});

test.skipIf(!has("openssl"))("the commands switch over, with the certificates of SECURITY.md", async () => {
  await terminal.shell(examplesOf("SECURITY.md").find(({ text }) => text.includes("openssl req"))?.text);
  await terminal.shell("cp token other-token; cp ca.pem other-ca.pem; cp db1.pem me.pem; cp db1.key me.key");
  const read = (name: string): string => fs.readFileSync(path.join(folder, name), "utf8");
  const tls = { ca: read("ca.pem"), cert: read("db1.pem"), key: read("db1.key") };
  const options = { ...PATIENT, token: read("token").trim(), tls };
  const port = await freePort();
  const opened = `await open("second", ${JSON.stringify({ ...options, port })}); console.log("ready");`;
  fs.writeFileSync(path.join(folder, "second.mjs"), `import { open } from "holdfast/embedded";\n${opened}`);
  await using store = terminal.start('"$NODE" second.mjs');
  await expect.poll(() => store.printed()).toContain("ready");
  const address = `127.0.0.1:${port}`;
  await using second = await connect(address, options);

  const [follow, switchover] = terminal
    .commandsOf("docs/second-cluster.md", 2)
    .map((text) => text.replace(/db9\S+/, address));
  await using _follower = terminal.start(follow);
  await expect.poll(async () => (await second.get("holdfast:follow"))?.text()).toMatch(/^\d/);
  expect(await terminal.shell(switchover)).toContain("has every write of this cluster");
  expect((await second.get("apple"))?.text()).toBe("123");
});

test.skipIf(!HAS_REDIS)("the commands import a Redis, and name a key that does not fit", async () => {
  const [dryRun = "", server, load] = terminal.commandsOf("docs/redis.md#move-from-redis", 3);
  const old = (command: string): Promise<string> =>
    terminal.shell(terminal.withOwnPorts(`redis-cli -p 6390 ${command}`));
  fs.mkdirSync(path.join(folder, "folder-with-the-copy"));
  await using _server = terminal.start(server);
  await expect.poll(() => old("set plum 7")).toBe("OK\n");
  await terminal.shell(load);
  expect(await terminal.shell("redis-cli get plum")).toBe("7\n");

  await old("xadd events '*' item tea");
  const refused = terminal.shell(dryRun.replace(/old-host:\d+/, terminal.withOwnPorts("127.0.0.1:6390")));
  await expect(refused).rejects.toThrow(/type stream +db 0 +"events"/);
});

test.skipIf(!HAS_REDIS)("redis-cli publishes to a subscriber, and runs a script", async () => {
  const [subscribe, publish] = terminal.commandsOf("docs/redis.md#pubsub", 2);
  await using subscriber = terminal.start(subscribe);
  await expect.poll(() => terminal.shell(publish)).toBe("1\n");
  await expect.poll(() => subscriber.printed()).toContain("message\nnews\nhello\n");

  await terminal.shell("redis-cli set visits 1");
  expect(await terminal.shell(terminal.commandsOf("docs/redis.md#lua-scripts", 1)[0])).toBe("6\n");
});

test.skipIf(!HAS_REDIS)("the last example writes through the Redis port, and stops the cluster", async () => {
  await runShell(terminal, examplesOf("docs/redis.md"));
  await expect(terminal.shell("holdfast status")).rejects.toThrow(/holdfast status/);
});

test("every code block says whether it can run", () => {
  const examples = chapters().flatMap(({ blocks }) => blocks);
  expect(examples.filter(({ language }) => !LANGUAGES.includes(language))).toEqual([]);
});

function connectToCluster(): Promise<KvClient> {
  return connect(`127.0.0.1:${terminal.withOwnPorts("7401")}`, PATIENT);
}
