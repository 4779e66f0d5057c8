// Commands for which the options, the variables and the directory name no store, or two.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterAll, afterEach, beforeAll, expect, test, vi } from "vitest";
import { backup } from "../../../coordinator/cli/backup.ts";
import { shellOptions } from "../../../coordinator/cli/connect.ts";
import { parseInvocation } from "../../../coordinator/cli/flags.ts";
import { follow, switchover } from "../../../coordinator/cli/follow.ts";
import { redis } from "../../../coordinator/cli/redis.ts";
import { open } from "../../../coordinator/embedded/embedded.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { PATIENT } from "../../support/patient.ts";
import { freePort } from "../../support/ports.ts";
import { type Printed, runLines, runWords } from "../shell/run-shell.ts";
import { parsed } from "./exit-status.ts";

const FILE = path.join("data", "up", "cluster.json");
const START = process.cwd();
let folder: string;
let here: KvClient;
let other: KvClient;
let addresses: Readonly<Record<"here" | "other", string>>;

beforeAll(async () => {
  folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-two-stores-"));
  process.chdir(folder);
  const [port, otherPort] = [await freePort(), await freePort()];
  addresses = { here: `127.0.0.1:${port}`, other: `127.0.0.1:${otherPort}` };
  here = await open("data", { ...PATIENT, port });
  other = await open("other", { ...PATIENT, port: otherPort });
});
afterEach(() => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});
afterAll(async () => {
  await Promise.all([here.close(), other.close()]);
  process.chdir(START);
  fs.rmSync(folder, { recursive: true, force: true });
});

function run(line: string, script?: readonly string[]): Promise<Printed> {
  const { flags, words } = parseInvocation(line.split(" "));
  const { input: _input, output: _output, errorOutput: _errors, isTerminal: _is, ...options } = shellOptions(flags);
  return script ? runLines(script, options) : runWords(words, options);
}

async function holders(key: string): Promise<boolean[]> {
  return [(await here.get(key)) !== null, (await other.get(key)) !== null];
}

test("a write is refused if HOLDFAST_CONNECT names another store, and both choices of the advice work", async () => {
  vi.stubEnv("HOLDFAST_CONNECT", addresses.other);
  const { status, errors } = await run("put a 1");
  expect([status, await holders("a")]).toEqual([2, [false, false]]);
  const choices = errors.match(/--(?:connect|cluster-file) \S+/g) ?? [];
  for (const [at, choice] of choices.entries()) await run(`put choice${at} 1 ${choice}`);
  expect([...(await holders("choice0")), ...(await holders("choice1"))]).toEqual([false, true, true, false]);
});

test("a script still reads, with a warning, but does not write", async () => {
  vi.stubEnv("HOLDFAST_CONNECT", addresses.other);
  const warned = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  await here.put("b", "1");
  const { status, output } = await run("shell", ["get b", "retype --list", "del b", "get b"]);
  expect([status, output.match(/b -> 1/g)?.length]).toEqual([2, 2]);
  expect(warned.mock.calls.join("")).toContain("HOLDFAST_CONNECT");
});

test("two sources that name the same store are no conflict", async () => {
  vi.stubEnv("HOLDFAST_CONNECT", addresses.here);
  expect((await run("put c 1")).status).toBe(0);
  expect((await run(`del c --connect ${addresses.here} --cluster-file ${FILE}`)).status).toBe(0);
});

test("a write is refused if --connect and --cluster-file name different stores", async () => {
  const { status, errors } = await run(`put d 1 --connect ${addresses.other} --cluster-file ${FILE}`);
  expect([status, errors, await holders("d")]).toEqual([2, expect.stringContaining(FILE), [false, false]]);
});

test("backup, follow, switchover and redis refuse two stores, and restore --into needs neither", async () => {
  vi.stubEnv("HOLDFAST_CONNECT", addresses.other);
  vi.spyOn(process.stdout, "write").mockReturnValue(true);
  vi.spyOn(process.stderr, "write").mockReturnValue(true);
  const { flags } = parseInvocation(["redis", "--port", String(await freePort())]);
  expect([await backup(flags, ["backups"]), fs.existsSync("backups")]).toEqual([2, false]);
  await expect(follow(flags, ["backups"])).rejects.toThrow("name different stores");
  expect(await switchover({ ...flags, to: [addresses.other] })).toBe(2);
  await expect(redis(flags)).rejects.toThrow("name different stores");
  expect(await backup(parseInvocation(["backup", "--cluster-file", FILE]).flags, ["backups"])).toBe(0);
  expect((await run("restore backups --into restored")).status).toBe(0);
});

test.each([
  ["HOLDFAST_CONNECT", "put a 1", true],
  ["HOLDFAST_CONNECT", "backup backups", true],
  ["HOLDFAST_CONNECT", `put a 1 --cluster-file ${FILE}`, false],
  ["HOLDFAST_CONNECT", "put a 1 --connect 7402", false],
  ["HOLDFAST_CONNECT", "up", false],
  ["HOLDFAST_CONNECT", "help", false],
  ["HOLDFAST_CONNECT", "put --help", false],
  ["HOLDFAST_CONNECT", "put -- a --help", true],
  ["HOLDFAST_CONNECT", "verify --json", true],
  ["HOLDFAST_CONNECT", "verify data", false],
  ["HOLDFAST_CONNECT", "restore backups --at now", true],
  ["HOLDFAST_CONNECT", "restore backups --into data", false],
  ["HOLDFAST_TOKEN", "restore backups --into=data", false],
  ["HOLDFAST_TOKEN", "compact data", false],
  ["HOLDFAST_TOKEN", "del --prefix cart: --yes", true],
  ["HOLDFAST_TOKEN", "shell", true],
  ["HOLDFAST_TOKEN", "shell --token-file token", false],
  ["HOLDFAST_TOKEN", "serve", false],
  ["HOLDFAST_TOKEN", "redis", false],
])("an empty %s refuses `%s`: %s", (variable, line, isRefused) => {
  fs.writeFileSync("token", "a".repeat(32));
  vi.stubEnv(variable, "");
  const refusal = { status: 2, errors: expect.stringContaining(`${variable} is empty`) as string };
  expect(parsed(() => parseInvocation(line.split(" ")))).toMatchObject(isRefused ? refusal : { result: {} });
});

test("the commands that a new coordinator prints do not name the cluster file that it lacks", async () => {
  const { flags } = parseInvocation(["--cluster-file", "new.json"]);
  const setup = await shellOptions(flags, [addresses.other]).setupOf?.(null);
  expect(setup?.connect).toEqual(["--connect", addresses.other]);
});
