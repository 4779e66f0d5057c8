// What users get: the package as `npm pack` makes it, unpacked in a project of its own, where
// nothing is built and nothing of the sources is.
import { execFileSync, spawnSync } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "rolldown";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { HAS_PACKAGES, PACKAGES } from "../../clients/packages.ts";
import { ask } from "../../coordinator/redis/talk.ts";
import { brokenLinks, readPages } from "../../docs/links.ts";
import { programOf } from "../../docs/terminal.ts";
import { variants } from "../../support/long.ts";
import { madePatient, PATIENT_FLAGS } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import {
  buildProgram,
  killNodes,
  killProcess,
  programEnv,
  startProgram,
} from "../../support/processes/node-process.ts";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));

let project = "";
let installed = "";

beforeAll(() => {
  buildProgram();
  run(process.execPath, ["shared/bootstrap/scripts.mjs", "package"], ROOT);
  project = mkdtempSync(path.join(os.tmpdir(), "holdfast-package-"));
  installed = install("holdfast", ROOT);
  install("holdfast-client", path.join(ROOT, "dist", "client"));
  linkPackages();
  writeFileSync(path.join(project, "package.json"), '{ "name": "application", "type": "module", "private": true }');
});

afterAll(() => rmSync(project, { recursive: true, force: true }));

/** Unpacks what `npm pack` makes of a folder, as npm would. */
function install(name: string, from: string): string {
  const packed = run("npm", ["pack", "--json", "--ignore-scripts", "--pack-destination", project], from);
  const [{ filename }] = JSON.parse(packed) as [{ filename: string }];
  const folder = path.join(project, "node_modules", name);
  mkdirSync(folder, { recursive: true });
  run("tar", ["-xzf", filename, "-C", folder, "--strip-components=1"], project);
  return folder;
}

/**
 * What the package depends on, as an installation would have it; the compiler beside it, for types.
 */
function linkPackages(): void {
  const from = path.join(ROOT, "node_modules");
  for (const name of [...Object.keys(manifest().dependencies), "@types/node"]) {
    const link = path.join(project, "node_modules", name);
    mkdirSync(path.dirname(link), { recursive: true });
    symlinkSync(path.join(from, name), link);
  }
}

interface Manifest {
  readonly dependencies: Readonly<Record<string, string>>;
  readonly bin: Readonly<Record<string, string>>;
  readonly exports: Readonly<Record<string, unknown>>;
  readonly scripts?: Readonly<Record<string, string>>;
  readonly overrides?: unknown;
}

/** An entry of package-lock.json. */
interface LockedPackage {
  readonly dev?: true;
  readonly engines?: { readonly node?: string };
}

/** The package.json that applications get. */
function manifest(): Manifest {
  return JSON.parse(readFileSync(path.join(installed, "package.json"), "utf8")) as Manifest;
}

/** Of a range such as `^18 || >=20`; 0 where any version will do. */
function oldestMajor(range = "0"): number {
  return Math.min(...range.split("||").map((part) => Number(/\d+/.exec(part)?.[0] ?? 0)));
}

function run(command: string, args: readonly string[], folder: string): string {
  const env = { ...programEnv(), NO_COLOR: "1", HOLDFAST_SKIP_BUILD: "" };
  return execFileSync(command, args, { cwd: folder, encoding: "utf8", env, stdio: ["ignore", "pipe", "pipe"] });
}

function script(name: string, text: string): string {
  writeFileSync(path.join(project, name), text);
  return run(process.execPath, [name], project);
}

test("it holds programs, library and types, and neither sources, tests nor anything that runs when it is installed", () => {
  const { scripts = {}, bin } = manifest();
  for (const name of ["preinstall", "install", "postinstall", "prepare"]) expect(scripts).not.toHaveProperty(name);
  for (const file of Object.values(bin)) expect(statSync(path.join(installed, file)).mode & 0o111).not.toBe(0);
  for (const file of ["README.md", "CHANGELOG.md", "LICENSE", "SECURITY.md"])
    expect(existsSync(path.join(installed, file))).toBe(true);
  const all = readdirSync(installed, { recursive: true, encoding: "utf8" });
  const foreign = all.filter((file) =>
    /(?:^|\/)(?:test|\.git|node_modules)(?:\/|$)|^(?!dist\/bundle\/).*\.map$|(?<!\.d)\.ts$|tsconfig/.test(file),
  );
  const isExample = (file: string): boolean => file.startsWith("docs/examples/") && !file.includes("node_modules");
  expect(foreign.filter((file) => !isExample(file))).toEqual([]);
});

// `files` in package.json has to name each of them.
test("it has all files that the build copies, such as the console's pages", () => {
  const sources = run("git", ["ls-files", "shared", "storage-node", "coordinator"], ROOT).trim().split("\n");
  const assets = sources.filter((file) => !/\.(?:ts|mjs|md)$|jsconfig/.test(file));
  expect(assets).toContain("coordinator/http/console/static/main.js");
  expect(assets.filter((file) => !existsSync(path.join(installed, "dist", file)))).toEqual([]);
});

test("it has at most 14 MB unpacked", () => {
  const entries = readdirSync(installed, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  const bytes = entries.reduce((sum, { parentPath, name }) => sum + statSync(path.join(parentPath, name)).size, 0);
  expect(bytes).toBeLessThanOrEqual(14_000_000);
});

test("its CommonJS has only the types that an entry needs, and only those have comments", () => {
  const folder = path.join(installed, "dist/client/cjs");
  const targets = Object.values(manifest().exports) as { readonly require?: { readonly default: string } }[];
  const entries = targets.flatMap(({ require }) => require?.default.replace(/\.js$/, ".d.ts") ?? []);
  const listed = compile(
    entries.map((entry) => path.join(installed, entry)),
    ["--module", "nodenext", "--listFilesOnly"],
  );
  const types = readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((file) => file.endsWith(".d.ts"));
  expect(types.filter((file) => !listed.includes(path.join("cjs", file)))).toEqual([]);
  expect(readFileSync(path.join(folder, "client/kv-client.d.ts"), "utf8")).toContain("@example");
  expect(readFileSync(path.join(folder, "client/kv-client.js"), "utf8")).not.toContain("@example");
});

test.each(["holdfast", "holdfast-client"])("every link and picture in %s leads somewhere", (name) => {
  const root = path.join(project, "node_modules", name);
  const pages = readPages(root);
  expect(pages.map((page) => page.path)).toContain("README.md");
  // That page says that its links to the source need a clone.
  const broken = brokenLinks(root, pages).filter((link) => !/^docs\/internals\/architecture\.md: .*\.ts$/.test(link));
  expect(broken, "name a file that the package lacks in a code span").toEqual([]);
});

test("with source maps, a stack trace names the modules of the bundle", () => {
  const code = 'await (await import("holdfast")).connect([]).catch(({ stack }) => console.log(stack));';
  const stack = run(process.execPath, ["--enable-source-maps", "--input-type=module", "--eval", code], project);
  expect(stack).toContain(path.join("holdfast", "dist", "shared", "client"));
  expect(stack).not.toContain("bundle");
});

test("Vite does not warn about the source maps, if it transforms the package", () => {
  const config = { test: { globals: true, server: { deps: { inline: ["holdfast"] } } } };
  writeFileSync(path.join(project, "vitest.config.mjs"), `export default ${JSON.stringify(config)};`);
  writeFileSync(path.join(project, "inline.test.mjs"), 'import "holdfast";\ntest("loads", () => {});');
  const vitest = [path.join(ROOT, "node_modules/vitest/vitest.mjs"), "run", "inline"];
  const { status, stdout, stderr } = spawnSync(process.execPath, vitest, { cwd: project, encoding: "utf8", env: {} });
  expect(status, stderr).toBe(0);
  expect(stdout + stderr).not.toMatch(/sourcemap/i);
});

test("it has the licence notices of all that is compiled into the Lua module", () => {
  const files = [
    "lua-redis-wasm/LICENSE",
    "lua-redis-wasm/THIRD_PARTY_NOTICES.md",
    "coordinator/redis/lua/NOTICES.txt",
  ];
  const notices = files.map((file) => readFileSync(path.join(installed, "dist", file), "utf8")).join("");
  const holders = [
    "1994-2012 Lua.org, PUC-Rio",
    "2010-2018 Lua.org, PUC-Rio",
    "2010-2012  Mark Pulford",
    "2011-2012  Mark Pulford",
    "2012 Salvatore Sanfilippo",
    "2006-2020, Salvatore Sanfilippo",
    "2008-2012 Mike Pall",
    "2010-2014 Emscripten authors",
    "2005-2020 Rich Felker",
    "1993 by Sun Microsystems",
    "2018, Arm Limited",
  ];
  expect(holders.filter((holder) => !notices.includes(holder))).toEqual([]);
  // Another version may be built from other sources: read its wasm/build/build.sh.
  const version = /"lua-redis-wasm": "(.+)"/.exec(readFileSync(path.join(installed, "package.json"), "utf8"))?.[1];
  expect(notices).toContain(`lua-redis-wasm ${version},`);
});

test("both commands run where there is nothing to build with, and say how to start them there", () => {
  const { bin } = manifest();
  expect(Object.keys(bin)).toEqual(["holdfast", "holdfast-node"]);
  for (const file of Object.values(bin)) {
    const help = run(process.execPath, [path.join(installed, file), "--help"], project);
    expect(help).toMatch(/^Usage: npx holdfast/);
    expect(help).not.toMatch(/\.\/(?:runtime|node_server)/);
  }
  const about = (...words: string[]): string =>
    run(process.execPath, [path.join(installed, "runtime"), ...words], project);
  expect(about("help", "up")).toBe(about("up", "--help"));
});

// Its packages are links here, as under pnpm, so their own packages are only beside the targets.
test.each([
  ["down", "No cluster is running"],
  ["up nowhere", "up does not take nowhere"],
  ["verify nowhere", "nowhere is no directory"],
])("`%s` loads its linked packages if its output is a pipe", (line, answer) => {
  const words = [path.join(installed, "runtime"), ...line.split(" ")];
  const { stdout, stderr } = spawnSync(process.execPath, words, { cwd: project, encoding: "utf8", env: programEnv() });
  expect(stdout + stderr).toContain(answer);
});

test("errors name the commands of the package", () => {
  const refusal = (file: string, ...words: string[]): string =>
    spawnSync(process.execPath, [path.join(installed, file), ...words], {
      cwd: project,
      encoding: "utf8",
      env: { ...programEnv(), HOLDFAST_SKIP_BUILD: "" },
    }).stderr;
  expect(refusal("runtime", "down", "now")).toMatch(/^holdfast: .*npx holdfast down --help/);
  expect(refusal("node_server")).toMatch(/^holdfast-node: .*npx holdfast-node 5001/);
  expect(refusal("node_server", "0", "--data-dir", "package.json")).toMatch(/^holdfast-node: /m);
});

test("an application connects, and tests itself against a cluster in its own process", () => {
  const said = script(
    "application.mjs",
    `import { connect, KvError } from "holdfast";
     import { startCluster } from "holdfast/testing";
     const cluster = await startCluster({ nodes: 2 });
     const kv = await connect(cluster.addresses);
     await kv.put("greeting", "hello");
     console.log((await kv.get("greeting")).text());
     await kv.put("greeting", "x", { ifAbsent: true }).catch((error) => console.log(error instanceof KvError, error.code));
     await kv.close();
     await cluster.close();`,
  );
  expect(said).toBe("hello\ntrue CONDITION_FAILED\n");
});

test("its programs find what they load by path: Lua, the console, a schema's loader and the health check", async () => {
  onTestFinished(killNodes);
  const [port, http, redis] = [await freePort(), await freePort(), await freePort()];
  const ports = ["--port", port, "--http", http, "--redis", redis, "--node-port", await freePort()].map(String);
  const cluster = startProgram("runtime", ["up", "--nodes", "1", ...ports, ...PATIENT_FLAGS], project, [], installed);
  const command = (file: string, ...words: string[]): string =>
    run(process.execPath, [path.join(installed, file), ...words], project);

  await soon(async () => expect(await ask(redis, 'EVAL "return cjson.encode({1})" 0')).toEqual(["[1]"]));
  expect((await fetch(`http://127.0.0.1:${http}/console/main.js`)).status).toBe(200);

  const validate = "(user) => ({ value: { ...user, city: 'Rome' } })";
  const schema = `{ "~standard": { version: 1, vendor: "test", validate: ${validate} } }`;
  script(
    "prepare.mjs",
    `const kv = await (await import("holdfast")).connect("127.0.0.1:${port}", { timeoutMs: 60_000 });
     await kv.collection("users", { schema: ${schema} }).prepare();
     await kv.close();`,
  );
  writeFileSync(path.join(project, "schemas.ts"), `export const User: object = ${schema};`);
  writeFileSync(path.join(project, "users.ndjson"), '{"id":"ann"}\n');
  command("runtime", "records", "users", "import", "users.ndjson", "--schema", "schemas.ts#User");
  expect(command("runtime", "records", "users", "get", "ann")).toContain("Rome");

  await soon(() => command("deploy/healthcheck.mjs", String(port)));
  expect(() => command("deploy/healthcheck.mjs", String(port), "--tls-ca", "missing.pem")).toThrow("--tls-cert");
  await killProcess(cluster, "SIGTERM");
});

test("an application in CommonJS loads all entries with require, without the libraries that the adapters are for", () => {
  const entries = Object.keys(manifest().exports)
    .filter((entry) => entry !== "./better-auth") // it is made with its library's factory
    .map((entry) => entry.replace(".", "holdfast"));
  const said = script(
    "application.cjs",
    `console.log(${JSON.stringify(entries)}.flatMap((entry) => Object.keys(require(entry))).join());`,
  );
  for (const name of ["connect", "startCluster", "KeyvStore", "SessionStore", "RateLimitStore", "storageDriver"])
    expect(said).toContain(name);
});

test("require and import of holdfast/embedded share a store, and each has the client of its own kind", () => {
  const said = script(
    "embedded.cjs",
    `const { KvClient } = require("holdfast");
     (async () => {
       const opens = [require("holdfast/embedded").open, (await import("holdfast/embedded")).open];
       for (const kv of await Promise.all(opens.map((open) => open("store", { timeoutMs: 60_000 }))))
         console.log(kv instanceof KvClient, (await kv.increment("count")).value);
     })();`,
  );
  expect(said).toBe("true 1\nfalse 2\n");
});

const CLIENTS = ["holdfast", "holdfast-client"];

// npm refuses to install a package beside a peer that is out of range, even an optional one. The
// backend needs BullMQ 6, but an application may use an earlier one with Redis.
test.each(CLIENTS)("%s installs without BullMQ, and beside every version up to 6", (name) => {
  const text = readFileSync(path.join(project, "node_modules", name, "package.json"), "utf8");
  expect(JSON.parse(text)).toMatchObject({
    peerDependencies: { bullmq: "<6 || ^6.0.0" },
    peerDependenciesMeta: { bullmq: { optional: true } },
  });
});

// For a peer of any range, npm would also resolve Better Auth's own peers, and those conflict with
// Jest's. It ignores a name that is only in peerDependenciesMeta, which is for pnpm and Yarn.
test.each(CLIENTS)("%s asks npm for no version of Better Auth", (name) => {
  const text = readFileSync(path.join(project, "node_modules", name, "package.json"), "utf8");
  const naming = Object.entries(JSON.parse(text) as object).filter(([, value]) => "better-auth" in Object(value));
  expect(naming.map(([field]) => field)).toEqual(["peerDependenciesMeta"]);
});

test.skipIf(!HAS_PACKAGES)("the example for Better Auth compiles strictly and runs, also as CommonJS", () => {
  const link = path.join(project, "node_modules/better-auth");
  symlinkSync(path.join(PACKAGES, "better-auth"), link);
  onTestFinished(() => rmSync(link));
  const example = madePatient(programOf("docs/better-auth.md").text).replace("./data", ":memory:");
  const typed = `${example}\nexport const isAny: 0 extends 1 & ReturnType<typeof holdfastAdapter> ? true : false = false;`;
  const sources = {
    "logins.mts": typed,
    "logins.cts": `${example.replace("const kv", "void (async () => { const kv")} })();`,
  };
  for (const [name, text] of Object.entries(sources)) writeFileSync(path.join(project, name), text);
  const options = "--ignoreConfig --strict --exactOptionalPropertyTypes --skipLibCheck --module nodenext --types node";
  const compiler = path.join(ROOT, "node_modules/typescript/bin/tsc");
  run(process.execPath, [compiler, ...options.split(" "), ...Object.keys(sources)], project);
  for (const name of ["logins.mjs", "logins.cjs"]) expect(run(process.execPath, [name], project)).toBe("Ann\n");
});

test.each(CLIENTS)("the client library of %s is also CommonJS, for Jest and old compilers", (name) => {
  const said = script(
    `${name}.cjs`,
    `const { isModuleNamespaceObject } = require("node:util/types");
     const entries = ["", "/bullmq", "/keyv", "/session", "/rate-limit", "/unstorage"].map((entry) => require("${name}" + entry));
     console.log(entries.some(isModuleNamespaceObject));
     import("${name}").then(({ connect }) =>
       connect("nowhere").catch((error) => console.log(error instanceof entries[0].KvError, error.code)));`,
  );
  expect(said).toBe("false\ntrue BAD_REQUEST\n");
});

test.each(CLIENTS)("the client library of %s fits into one file, which needs no packages", async (name) => {
  const text = `import { connect } from "${name}";
    import { KeyvStore } from "${name}/keyv";
    connect("nowhere").catch((error) => console.log(error.code, typeof KeyvStore));`;
  writeFileSync(path.join(project, "bundled.mjs"), text);
  for (const [format, file] of [
    ["esm", "alone.mjs"],
    ["cjs", "alone.cjs"],
  ] as const) {
    const alone = mkdtempSync(path.join(os.tmpdir(), "holdfast-bundle-"));
    const output = path.join(alone, file);
    await build({ cwd: project, input: "bundled.mjs", platform: "node", output: { format, file: output } });
    expect(run(process.execPath, [output], alone)).toBe("BAD_REQUEST function\n");
    rmSync(alone, { recursive: true });
  }
});

test("no package that installers get for it needs a newer Node.js", () => {
  const { overrides } = manifest();
  const { packages } = JSON.parse(readFileSync(path.join(ROOT, "package-lock.json"), "utf8")) as {
    readonly packages: Readonly<Record<string, LockedPackage>>;
  };
  const oldest = oldestMajor(packages[""]?.engines?.node);
  const demanding = Object.entries(packages).filter(
    ([, { dev, engines }]) => !dev && oldestMajor(engines?.node) > oldest,
  );
  expect(demanding.map(([name]) => name)).toEqual([]);
  expect(overrides).toBeUndefined(); // npm ignores those of a package that is installed into an application
});

test("its types are strict and complete for TypeScript, as ES modules and CommonJS, with node16, nodenext and bundler resolution", () => {
  const source = `import { connect, type ConnectOptions, type Entry, key, type KvClient, KvError, type StandardSchema, type Written } from "holdfast";
import { open } from "holdfast/embedded";
import { KeyvStore } from "holdfast/keyv";
import { RateLimitStore } from "holdfast/rate-limit";
import { SessionStore } from "holdfast/session";
import { advanceClock, type ClusterOptions, startCluster, TestCluster } from "holdfast/testing";
import { storageDriver } from "holdfast/unstorage";
${ADAPTERS}
export async function use(options: ConnectOptions): Promise<string | undefined> {
  const cluster: TestCluster = await startCluster({ nodes: 3 } satisfies ClusterOptions);
  if (!(cluster instanceof TestCluster)) return undefined;
  const kv: KvClient = await connect(["127.0.0.1:7401"], { ...options, token: "0123456789abcdef" });
  const written: Written = await kv.put("a", new Uint8Array(1), { consistency: "quorum" });
  const entry: Entry | null = await kv.get("a");
  const [user, when]: [string, Date] = key.parse\`\${String}~\${Date}\`(key\`\${"ann"}~\${new Date()}\`);
  const age: number | undefined = (await (await cluster.connect()).get(user))?.json({} as StandardSchema<string, number>);
  // @ts-expect-error a part cannot be undefined
  key\`\${when}:\${age}\`;
  // @ts-expect-error the level is one of three
  await kv.get("a", { consistency: "most" });
  adapters(await cluster.connect());
  adapters(await open(":memory:", { shared: false }));
  await advanceClock(kv, 1);
  await cluster.close();
  return entry === null ? new KvError("NOT_FOUND", written.version).code : entry.text();
}
`;
  const files = ["application.mts", "application.cts"];
  for (const file of files) writeFileSync(path.join(project, file), source);
  for (const module of ["node16", "nodenext"]) expect(compile(files, ["--module", module]), module).toBe("");
  expect(compile(files, ["--module", "preserve", "--moduleResolution", "bundler"])).toBe("");
});

test("the types of both packages fit every module setting of TypeScript", () => {
  const files = CLIENTS.flatMap((name) => [`${name}.mts`, `${name}-require.cts`]);
  for (const file of files) {
    const name = file.replace(/(?:-require)?\.[cm]ts$/, "");
    const source = `import { connect, type KvClient, type StandardSchema } from "${name}";
import { KeyvStore } from "${name}/keyv";
import { RateLimitStore } from "${name}/rate-limit";
import { SessionStore } from "${name}/session";
import { storageDriver } from "${name}/unstorage";
${ADAPTERS}
export const all = connect("127.0.0.1:7401").then(adapters);
export const users = (kv: KvClient, schema: StandardSchema<{ id: string; city: string }>) =>
  kv.collection("users", { schema, indexes: { city: { by: ["city"] } } });
export const page = (of: ReturnType<typeof users>) => of.tenant("acme").list("city", { city: "Rome" });
`;
    writeFileSync(path.join(project, file), source);
  }
  for (const module of variants(["commonjs", "nodenext"], ["commonjs", "node16", "nodenext", "esnext"]))
    expect(compile(files, ["--module", module, "--declaration"]), module).toBe("");
});

test("the types of the client need no TypeScript 5.6", () => {
  const folder = path.join(project, "node_modules", "holdfast", "dist", "shared", "client");
  const files = readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((file) => file.endsWith(".d.ts"));
  expect(files).toContain("watches/live.d.ts");
  const isNew = (file: string): boolean =>
    /\b(?:Map|Set|Array)Iterator</.test(readFileSync(path.join(folder, file), "utf8"));
  expect(files.filter(isNew)).toEqual([]);
});

test("a program compiles with the oldest and the newest types of Node.js", () => {
  const source = `import type { KvClient } from "holdfast";
export async function keysOf(kv: KvClient): Promise<string[]> {
  const keys: string[] = [];
  for await (const key of kv.scan({ prefix: "a" })) keys.push(key);
  return keys;
}
`;
  writeFileSync(path.join(project, "keys.ts"), source);
  const link = path.join(project, "node_modules", "@types", "node");
  for (const types of ["types-node-26", "@types/node"]) {
    rmSync(link);
    symlinkSync(path.join(ROOT, "node_modules", types), link);
    expect(compile(["keys.ts"], ["--module", "nodenext"]), types).toBe("");
  }
});

const ADAPTERS = `export const adapters = (kv: KvClient): object[] =>
  [new KeyvStore(kv), new RateLimitStore(kv), new SessionStore(kv), storageDriver(kv, { prefix: "files:" })];`;

/** Returns what the compiler complains about. */
function compile(files: readonly string[], module: readonly string[]): string {
  const compiler = path.join(ROOT, "node_modules", "typescript", "bin", "tsc");
  const flags = ["--noEmit", "--strict", "--exactOptionalPropertyTypes", "--target", "es2023", "--lib", "es2023"];
  return run(process.execPath, [compiler, ...flags, "--types", "node", ...module, ...files], project);
}
