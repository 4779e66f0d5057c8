// Only one process can use a data directory, and its lock ends with the process. The processes are
// real, and imitate other systems (lock-contender.mjs). In "containers" and "macOS without flock"
// the kernel's lock excludes no process, so it cannot hide a fault of the claims.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { connect, createServer } from "node:net";
import path from "node:path";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { pathToFileURL } from "node:url";
import { Worker } from "node:worker_threads";
import { afterEach, describe, expect, test } from "vitest";
import { LOCK_FILE, lockDirectory, lockHolder } from "../../../shared/process/directory-lock.ts";
import { WINDOWS_FILE } from "../../../shared/process/kernel-lock.ts";
import { LONG, longTest } from "../../support/long.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE } from "../../support/processes/release.ts";

const ROOT = path.join(import.meta.dirname, "../../..");
const UNIX = ["Linux", "containers", "macOS", "macOS without flock"] as const;
const WINDOWS = ["Windows", "Windows with Bun"] as const;
const LONG_NAME = "long-directory-name/".repeat(12);
const ROUNDS = LONG ? 50 : 20;
const REFUSED = expect.stringMatching(/^refused/) as string;

type System = (typeof UNIX)[number] | (typeof WINDOWS)[number];

interface Fault {
  readonly signal: "SIGKILL" | "SIGSTOP";
  readonly step: number;
}

const contenders: Contender[] = [];

useOwnFolders();
afterEach(() => Promise.all(contenders.splice(0).map((contender) => contender.kill())));

function moduleOf(build: string): string {
  return pathToFileURL(path.join(build, "dist/shared/process/directory-lock.js")).href;
}

class Contender {
  readonly child: ChildProcess;
  readonly system: System;
  readonly #lines: AsyncIterator<string, undefined>;
  readonly #ended: Promise<unknown>;

  constructor(system: System, build = ROOT) {
    this.system = system;
    const args = [path.join(import.meta.dirname, "lock-contender.mjs"), moduleOf(build), system];
    const env = { ...process.env, TMPDIR: directoryOf("tmp") };
    this.child = spawn(process.execPath, args, { env, stdio: ["ignore", "pipe", "inherit", "ipc"] });
    this.#lines = createInterface({ input: this.child.stdout as Readable })[Symbol.asyncIterator]();
    this.#ended = once(this.child, "exit");
    contenders.push(this);
  }

  ask(request: "lock" | "release" | "holder", directory?: string, fault?: Fault): Promise<string> {
    this.child.send({ request, directory, fault });
    return this.next();
  }

  async next(): Promise<string> {
    return (await this.#lines.next()).value ?? "ended";
  }

  async kill(): Promise<void> {
    this.child.kill("SIGKILL");
    await this.#ended;
  }

  async stopped(): Promise<void> {
    await expect.poll(() => fs.readFileSync(`/proc/${this.child.pid}/stat`, "utf8")).toMatch(/\) T /);
  }
}

function directoryOf(name: string): string {
  fs.mkdirSync(path.join(folder, name), { recursive: true });
  return path.join(folder, name);
}

/** What a killed holder leaves behind. */
async function leaveDeadSocket(directory: string): Promise<void> {
  const file = path.join(folder, "dead");
  const server = createServer().listen(file);
  await once(server, "listening");
  fs.renameSync(file, path.join(directory, LOCK_FILE));
  await once(server.close(), "close");
}

/** Connections stay in the backlog of a suspended process, also after they were closed. */
async function fillBacklog(directory: string): Promise<void> {
  for (;;) {
    const socket = connect(path.join(directory, LOCK_FILE));
    const error: unknown = await once(socket, "connect").catch((thrown: unknown) => thrown);
    socket.destroy();
    if (error instanceof Error) return expect(error).toMatchObject({ code: "EAGAIN" });
  }
}

/** @param prepare Runs before each round. */
async function race(all: readonly Contender[], directory: string, prepare: (round: number) => unknown): Promise<void> {
  for (let round = 0; round < ROUNDS; round++) {
    await prepare(round);
    const answers = await Promise.all(all.map((contender) => contender.ask("lock", directory)));
    expect(answers.toSorted(), `round ${round}`).toEqual(["locked", ...all.slice(1).map(() => REFUSED)]);
    expect(fs.readdirSync(directory)).toEqual([all[0]?.system.startsWith("Windows") ? WINDOWS_FILE : LOCK_FILE]);
    await all[answers.indexOf("locked")]?.ask("release");
  }
}

describe.each([...UNIX, ...WINDOWS])("%s", (system) => {
  const isUnix = !system.startsWith("Windows");

  test.each(["short", LONG_NAME])("the lock lasts until it is released or its process is killed: %#", async (name) => {
    const directory = directoryOf(name);
    const [first, second] = [new Contender(system), new Contender(system)];
    const pid = String(first.child.pid);
    expect(await first.ask("lock", directory)).toBe("locked");
    expect(await second.ask("lock", directory)).toBe(`refused ${pid}`);
    expect(await first.ask("lock", directory)).toEqual(REFUSED);
    expect(await second.ask("holder", directory)).toBe(`holder ${pid}`);
    await first.kill();
    expect(await second.ask("holder", directory)).toBe("holder undefined");
    expect(await second.ask("lock", directory)).toBe("locked");
    expect(await second.ask("release")).toBe("released");
    expect(fs.readdirSync(directory)).toEqual(isUnix ? [] : [WINDOWS_FILE]);
    expect(fs.readdirSync(directoryOf("tmp"))).toEqual([]);
    expect(await second.ask("lock", directory)).toBe("locked");
  });

  test("exactly one of several processes wins", async () => {
    const directory = directoryOf("data");
    const all = Array.from({ length: 4 }, () => new Contender(system));
    await race(all, directory, (round) => isUnix && round % 4 > 0 && leaveDeadSocket(directory));
  });
});

test.each(["Linux", "containers", "macOS"] as const)(
  "%s: a suspended process keeps its lock, also with a full backlog",
  async (system) => {
    const directory = directoryOf("data");
    const [first, second] = [new Contender(system), new Contender(system)];
    await first.ask("lock", directory);
    first.child.kill("SIGSTOP");
    await first.stopped();
    await fillBacklog(directory);
    expect(await second.ask("lock", directory)).toBe("refused");
    expect(await second.ask("holder", directory)).toBe("holder ");
    first.child.kill("SIGCONT");
    await expect.poll(() => second.ask("lock", directory)).toBe(`refused ${first.child.pid}`);
  },
);

test.each(["Linux", "macOS"] as const)("%s: deleting the socket does not free the directory", async (system) => {
  const directory = directoryOf("data");
  await new Contender(system).ask("lock", directory);
  fs.rmSync(path.join(directory, LOCK_FILE));
  expect(await new Contender(system).ask("lock", directory)).toEqual(REFUSED);
  expect(fs.readdirSync(directory)).toEqual([]);
});

test("a process that is killed at any step of a takeover blocks nothing, and its claim is deleted", async () => {
  const directory = directoryOf("data");
  const next = new Contender("containers");
  for (let step = 1, answer = ""; answer !== "locked"; step++) {
    await leaveDeadSocket(directory);
    const killed = new Contender("containers");
    answer = await killed.ask("lock", directory, { signal: "SIGKILL", step });
    expect(answer).toMatch(step === 1 ? /^interrupted$/ : /^(interrupted|locked)$/);
    await killed.kill();
    expect(await next.ask("lock", directory)).toBe("locked");
    await next.ask("release");
    expect(fs.readdirSync(directory)).toEqual([]);
  }
});

/** Lets one process try to take over while another is suspended before a step. */
async function overtake(step: number): Promise<"after the last step" | undefined> {
  const directory = directoryOf(`step-${step}`);
  await leaveDeadSocket(directory);
  const [slow, fast] = [new Contender("containers"), new Contender("containers")];
  if ((await slow.ask("lock", directory, { signal: "SIGSTOP", step })) === "locked") return "after the last step";
  await slow.stopped();
  const answer = await fast.ask("lock", directory);
  slow.child.kill("SIGCONT");
  expect([answer, await slow.next()].toSorted(), `step ${step}`).toEqual(["locked", REFUSED]);
  return undefined;
}

longTest("exactly one process wins if the other is suspended at any step of its takeover", async () => {
  for (let step = 1; (await overtake(step)) === undefined;) step++;
});

test("a process whose claim was deleted between bind and listen makes a new one", async () => {
  const directory = directoryOf("data");
  const [slow, other] = [new Contender("containers"), new Contender("containers")];
  await slow.ask("lock", directory, { signal: "SIGSTOP", step: 2 });
  await slow.stopped();
  expect(fs.readdirSync(directory)).toHaveLength(1);
  await other.ask("lock", directory);
  await other.ask("release");
  const created = new Set<unknown>();
  const watcher = fs.watch(directory, (_, name) => created.add(name));
  slow.child.kill("SIGCONT");
  expect(await slow.next()).toBe("locked");
  await expect.poll(() => created.has(LOCK_FILE)).toBe(true);
  watcher.close();
  expect([...created]).toEqual([expect.stringMatching(/^lock-/), LOCK_FILE]);
});

test("releasing a directory that was replaced leaves the new one locked", async () => {
  const directory = directoryOf("data");
  const lock = await lockDirectory(directory);
  fs.rmSync(directory, { recursive: true });
  await new Contender("containers").ask("lock", directoryOf("data"));
  await lock.release();
  await lock.release();
  await expect(lockDirectory(directory)).rejects.toThrow(/stop it first, or give this node a directory of its own/);
});

test("a worker thread locks a long path, and leaves no file when it ends", async () => {
  const directory = directoryOf(LONG_NAME);
  const code = `const { parentPort, workerData } = require("node:worker_threads");
    parentPort.on("message", () => {});
    import(workerData.module).then((it) => it.lockDirectory(workerData.directory)).then(() => parentPort.postMessage(1));`;
  const worker = new Worker(code, { eval: true, workerData: { module: moduleOf(ROOT), directory } });
  await once(worker, "message");
  expect(await lockHolder(directory)).toBe(String(process.pid));
  await worker.terminate();
  expect(fs.readdirSync(directory)).toEqual([]);
  await (await lockDirectory(directory)).release();
});

describe.skipIf(!hasReleases())("beside the previous release", () => {
  test.each(UNIX)("%s: each excludes the other, and takes over after a kill", async (system) => {
    const directory = directoryOf("data");
    const builds = [buildRelease(PREVIOUS_RELEASE), ROOT];
    let holder = new Contender(system);
    await holder.ask("lock", directory);
    for (const build of builds) {
      const next = new Contender(system, build);
      expect(await next.ask("lock", directory)).toBe(`refused ${holder.child.pid}`);
      await holder.kill();
      expect(await next.ask("lock", directory)).toBe("locked");
      holder = next;
    }
  });

  test("Linux: exactly one process wins a takeover", async () => {
    const directory = directoryOf("data");
    const old = buildRelease(PREVIOUS_RELEASE);
    const all = [old, ROOT, ROOT].map((build) => new Contender("Linux", build));
    await race(all, directory, () => leaveDeadSocket(directory));
  });
});
