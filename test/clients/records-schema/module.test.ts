// The real command loads modules of an application, which do what such modules do.
import fs from "node:fs";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Terminal } from "../../docs/terminal.ts";
import { longTest } from "../../support/long.ts";
import { until } from "../../support/polling.ts";
import { type Ended, killNodes, killProcess, startProgram } from "../../support/processes/node-process.ts";
import { HAS_PACKAGES, PACKAGES } from "../packages.ts";

const USER = "z.object({ id: z.string(), role: z.string().default('guest') })";
const SCHEMA = `import { z } from "zod"; export const User = ${USER};`;
const withStore = (open: string): string => `${SCHEMA}
  import { open } from "holdfast/embedded";
  export const kv = await ${open};
  export const db = { people: kv.collection("users", { schema: User }) };`;
const THROWS = 'console.log("running"); throw new Error("SECRET is not set");';
const QUEUE = `${withStore('open("./data", { shared: true })')}
  import { Queue, setDefaultBackendFactory, Worker } from "bullmq";
  import { bullmqBackend } from "holdfast/bullmq";
  setDefaultBackendFactory(bullmqBackend(kv));
  const mails = new Queue("mails", { connection: {} });`;
const FILES = {
  "first.mjs": `${withStore('open("./data")')}
    await db.people.prepare(); await kv.putJson("users::record:1", { id: "1" }); await kv.close();`,
  "tsconfig.json": '{ "compilerOptions": { "paths": { "@/*": ["./*"] } } }',
  "roles.ts": 'export enum Role { Guest = "guest" }',
  "typed.ts": `import { Role } from "@/roles"; import "./roles.js"; ${SCHEMA.replace("'guest'", "Role.Guest as string")}`,
  "common.cjs": `const { z } = require("zod"); module.exports = { User: ${USER} };`,
  "default.mjs": `import { z } from "zod"; export default ${USER};`,
  "noisy.mjs": `${withStore('open("./data", { shared: true })')}
    import { stdout } from "node:process";
    const print = () => [console.log("a"), process.stdout.write("b"), stdout.write("c")];
    print(); setInterval(print, 1);
    process.env.HOLDFAST_TOKEN = "of-the-module";`,
  "elsewhere.ts": withStore('open(":memory:").then((kv) => kv.prefix("other/"))'),
  "exclusive.ts": withStore('open("./data")'),
  "next.ts": `import "server-only"; import "./guarded.mjs"; import "./mail"; import "./icon"; ${SCHEMA} <number>1;`,
  "guarded.mjs": 'import "server-only";',
  "mail.tsx": 'const props = {}; export const mail = <><p {...props} key="a">hi</p></>;',
  "icon.jsx": "export const Icon = () => <svg />;",
  "server/tsconfig.json": '{ "extends": "@tsconfig/node20/tsconfig.json" }',
  "server/schema.ts": SCHEMA,
  "mixed.ts": 'import "@/roles"; export * from "@/server/schema";',
  "bundled.mjs": `__dirname; ${SCHEMA}`,
  "env.mjs": `${SCHEMA} z.object({ PATH: z.string() }).parse(import.meta.env);`,
  "with-env.ts": `import "./env.mjs"; ${SCHEMA}`,
  "asserts.mjs": `${SCHEMA} if (typeof require === "undefined") throw new Error("this file needs a bundler");`,
  "throws.mjs": THROWS,
  "throws.cjs": THROWS,
  "imports-it.ts": 'import "./throws.mjs";',
  "queue.mjs": `${QUEUE} await mails.add("welcome", {}); await mails.close(); await kv.close();`,
  "worker.mjs": `${QUEUE}
    const worker = new Worker("mails", null, { connection: {}, autorun: false });
    await worker.waitUntilReady();
    new Worker("mails", async () => {}, { connection: {} });
    await worker.getNextJob("token", { block: false });
    console.log(await mails.getJobCounts("waiting"));`,
  "throws.ts": 'throw new Error("SECRET is not set");',
  "exits.ts": "process.exit(0);",
  "hangs.mjs": "await new Promise(() => {});",
  "signals.mjs": `process.on("SIGINT", () => {});
    export const User = { "~standard": { version: 1, validate: () => { console.log("running"); for (;;); } } };`,
};

describe.skipIf(!HAS_PACKAGES)("--schema", () => {
  let terminal: Terminal;
  const start = (option: string) =>
    startProgram("runtime", ["records", "users", "get", "1", "--schema", option], terminal.folder);
  const get = (option: string): Promise<Ended> => start(option).ended;

  beforeAll(async () => {
    terminal = await Terminal.open();
    fs.symlinkSync(path.join(PACKAGES, "zod"), path.join(terminal.folder, "node_modules/zod"));
    fs.mkdirSync(path.join(terminal.folder, "server"));
    for (const [name, text] of Object.entries(FILES)) fs.writeFileSync(path.join(terminal.folder, name), text);
    await terminal.run(process.execPath, ["first.mjs"]);
  });
  afterAll(async () => {
    await killNodes();
    await terminal[Symbol.asyncDispose]();
  });

  test.for([
    "typed.ts#User",
    "common.cjs#User",
    "default.mjs#default",
    "noisy.mjs",
    "elsewhere.ts#db.people",
    "next.ts#User",
    "server/schema.ts#User",
    "mixed.ts#User",
    "bundled.mjs#User",
    "env.mjs#User",
    "with-env.ts#User",
    "asserts.mjs#User",
  ])("%s gives only its schema", async (option) => {
    const { code, stdout, stderr } = await get(option);
    expect([code, stdout], stderr).toEqual([0, '{"id":"1","role":"guest"}\n']);
  });

  test.for([
    ["missing.ts", 2, /there is no file missing.ts/],
    ["typed.ts", 2, /exports no collection users.* #User\b/s],
    ["elsewhere.ts#kv", 2, /#User, #db.people|#db.people, #User/],
    ["exclusive.ts", 2, /module.*shared: true/s],
    ["throws.ts", 2, /throws.ts failed to load: SECRET is not set/],
    ["exits.ts", 4, /has ended the command/],
  ] as const)("%s is refused", async ([option, code, cause]) => {
    expect(await get(option)).toMatchObject({ code, stdout: "", stderr: expect.stringMatching(cause) as string });
  });

  test.for(["throws.mjs", "throws.cjs", "imports-it.ts"])("%s fails with its own error", async (option) => {
    expect((await get(option)).stderr).toMatch(/^(?:running\n){1,2}.*failed to load: SECRET is not set/);
  });

  test("a worker that the module starts takes no job", async () => {
    await terminal.run(process.execPath, ["queue.mjs"]);
    expect(await get("worker.mjs")).toMatchObject({ code: 0, stderr: expect.stringContaining("waiting: 1") as string });
  });

  test("Ctrl-C ends the command, although the module handles it", async () => {
    const command = start("signals.mjs#User");
    await until("the schema runs", () => command.said().includes("running"));
    expect((await killProcess(command, "SIGINT")).signal).toBe("SIGINT");
  });

  test("a shell, which may share its process with a server, loads no module", async () => {
    await expect(terminal.shell("echo records users check --schema throws.ts | holdfast shell")).rejects.toThrow(
      "only works in a single command",
    );
  });

  longTest("a module that never loads ends the command", async () => {
    expect((await get("hangs.mjs")).stderr).toContain("has not loaded after 60 s");
  });
});
