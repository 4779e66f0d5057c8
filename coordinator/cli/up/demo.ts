// `./runtime demo`: starts a throwaway cluster, and shows in 30 seconds that it survives failures.
//
// Under constant load, it kills a storage node, then the leader, and restarts the node. At the end
// it reads back every acknowledged write. The charts are live: each bar counts the operations
// answered in 100 ms. The exit status is 0 if nothing was lost, otherwise 1.

import picocolors from "picocolors";
import os from "node:os";
import path from "node:path";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { openSession, type Session } from "../../../shared/client/connection/session.ts";
import { isRetryable, retryTransient } from "../../../shared/client/requests/retries/retry-transient.ts";
import { KvError } from "../../../shared/errors.ts";
import { parseAddress } from "../../../shared/model/address.ts";
import { monotonicMs } from "../../../shared/process/clock.ts";
import { asTyped } from "../../../shared/process/command-line.ts";
import { onStopSignal } from "../../../shared/process/signals.ts";
import type { StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import { rmSync } from "../../../shared/process/stat-calls.ts";
import { hasColors } from "../../shell/io/output.ts";
import { durationText } from "../../shell/text.ts";
import { type Child, type Program, readyOrProblem, startChild } from "./child-process.ts";
import { freePorts } from "./local-ports.ts";

const NODES = ["A", "B", "C"];
const VICTIM = "B";
/**
 * Between the ports of `up` and the ephemeral range, so no other process takes a dead node's port.
 */
const FIRST_PORT = 6001;
/** Shortest time for which each step is shown. */
const STEP_MS = 3_000;
/** A step that takes longer than this has failed. */
const STEP_MS_MAX = 30_000;
const POLL_MS = 20;
const CALL_TIMEOUT_MS = 10_000;

const BAR_MS = 100;
const BAR_HEIGHTS = "▁▂▃▄▅▆▇█";
/** A chart begins with this many bars from before its step, so that a pause shows as a gap. */
const BARS_BEFORE = 5;
const BARS = BARS_BEFORE + STEP_MS / BAR_MS;
const INDENT = " ".repeat(8);
/** The width of a chart with its result. A narrower terminal only gets finished charts. */
const COLUMNS = 66;

/** Its clients and its cluster end with this process. */
export async function demo(): Promise<number> {
  onStopSignal(() => process.exit(130));
  return await new Demo().run();
}

class Demo {
  readonly #cluster = new DemoCluster();
  readonly #style = picocolors.createColors(hasColors(process.stdout));
  readonly #isLive = process.stdout.isTTY && process.stdout.columns >= COLUMNS;
  readonly #startedAt = performance.now();
  #leader = "";
  /** Operations that were answered in each 100 ms so far. */
  readonly #bars: number[] = [];

  async run(): Promise<number> {
    this.#write("Starting 3 storage nodes, a leader and a standby …");
    const { leader, standby, victim } = await this.#start();
    const load = new DemoLoad(await connect([leader.address, standby.address], { timeoutMs: STEP_MS_MAX }));
    this.#title("Clients write and read", "each write is on 2 of 3 disks");
    const [answered, since] = [load.answered, performance.now()];
    await this.#watch(load, () => sleep(STEP_MS));
    const perSecond = ((load.answered - answered) * 1_000) / (performance.now() - since);
    this.#result(`${numberText(perSecond)} operations/s`);

    this.#title(`kill -9 storage node ${VICTIM}`, "the other two keep serving");
    load.longestPause();
    await this.#watch(load, async () => {
      await this.#cluster.kill(victim);
      await sleep(STEP_MS);
    });
    this.#result(`longest pause ${durationText(load.longestPause())}`);

    this.#title("kill -9 the leader", "the standby takes over by itself");
    await this.#watch(load, async () => {
      await this.#cluster.kill(leader);
      await sleep(STEP_MS);
      await load.nextWrite();
    });
    this.#result(`longest pause ${durationText(load.longestPause())}`);
    await load.stop();

    this.#leader = standby.address;
    this.#title(`Storage node ${VICTIM} restarts`, "it copies what it missed");
    const restartedAt = performance.now();
    await this.#restart(victim);
    this.#result(`${INDENT}in sync after ${durationText(performance.now() - restartedAt)}`);

    this.#title("Read everything again", "nothing may be missing");
    return await this.#verdict(load);
  }

  async #start(): Promise<Readonly<Record<"leader" | "standby" | "victim", DemoProcess>>> {
    const ports = await freePorts(FIRST_PORT, NODES.length);
    const [leader, ...nodes] = await Promise.all([
      this.#cluster.startCoordinator("first", []),
      ...NODES.map((id, index) => this.#cluster.startNode(id, ports[index] ?? 0)),
    ]);
    this.#leader = leader.address;
    const addresses = nodes.map(({ address }) => address);
    for (const [index, address] of addresses.entries())
      await this.#ask((session) => session.call({ op: "addnode", node: NODES[index] as NodeId, address }));
    const standby = await this.#cluster.startCoordinator("second", addresses);
    await this.#status(({ standbys }) => standbys.length === 1);
    return { leader, standby, victim: nodes[NODES.indexOf(VICTIM)] as DemoProcess };
  }

  /** Starts the victim again on its old port and disk, and waits until it has all data. */
  async #restart({ address }: DemoProcess): Promise<void> {
    await this.#cluster.startNode(VICTIM, parseAddress(address).port);
    await this.#status(({ nodes }) => nodes.some(({ id, state }) => id === VICTIM && state === "up"));
    await this.#ask((session) => session.call({ op: "repair", node: VICTIM as NodeId }));
    await this.#status(({ nodes }) => nodes.some(({ id, behindMs }) => id === VICTIM && behindMs === null));
  }

  async #verdict(load: DemoLoad): Promise<number> {
    const { keys, lost, failed, wrong } = await load.readBack();
    const counts = [`${numberText(keys)} acknowledged writes`, `${lost} lost`, `${wrong} wrong reads`];
    if (failed > 0) counts.push(`${failed} failed or unknown operations`);
    const isClean = lost === 0 && wrong === 0;
    this.#result(`${INDENT}${counts.join(", ")}`, isClean);
    this.#write("");
    this.#write(`Start your own cluster: ${this.#style.bold("./runtime up")}`);
    return isClean ? 0 : 1;
  }

  // The screen.

  /** Draws one bar for every 100 ms until `work` is done. The line stays open for a result. */
  async #watch(load: DemoLoad, work: () => Promise<void>): Promise<void> {
    const first = Math.max(0, this.#bars.length - BARS_BEFORE);
    let before = load.answered;
    const timer = setInterval(() => {
      this.#bars.push(load.answered - before);
      before = load.answered;
      if (this.#isLive) process.stdout.write(`\r${this.#chart(first)}`);
    }, BAR_MS);
    try {
      await work();
    } finally {
      clearInterval(timer);
    }
    process.stdout.write(`${this.#isLive ? "\r" : ""}${this.#chart(first)}  `);
  }

  /** The bars from this one on; the latest ones if there are too many. */
  #chart(first: number): string {
    const most = Math.max(...this.#bars);
    const bars = this.#bars.slice(first).slice(-BARS);
    const drawn = bars.map((count) => {
      if (count === 0) return this.#style.red("▁");
      return this.#style.cyan(BAR_HEIGHTS[Math.ceil((count / most) * (BAR_HEIGHTS.length - 1))] ?? "");
    });
    return `${INDENT}${drawn.join("")}${" ".repeat(BARS - bars.length)}`;
  }

  #result(text: string, isGood = true): void {
    this.#write((isGood ? this.#style.green : this.#style.red)(text));
  }

  #title(title: string, note: string): void {
    const passedS = ((performance.now() - this.#startedAt) / 1_000).toFixed(1);
    this.#write("");
    this.#write(
      `${this.#style.gray(`${passedS.padStart(4)} s`)}  ${this.#style.bold(title)}${this.#style.gray(`: ${note}`)}`,
    );
  }

  #write(line: string): void {
    process.stdout.write(asTyped(`${line}\n`));
  }

  // The cluster.

  /** Retries transient errors, until the step has taken too long. */
  async #ask<Result>(request: (session: Session) => Promise<Result>): Promise<Result> {
    const attempt = async (): Promise<Result> => {
      await using session = await openSession(this.#leader, { timeoutMs: CALL_TIMEOUT_MS });
      return await request(session);
    };
    const deadlineAtMs = monotonicMs() + STEP_MS_MAX;
    return await retryTransient(attempt, { pauseMs: POLL_MS, deadlineAtMs, shouldRetry: isRetryable });
  }

  /** Polls until the cluster is in the wanted state. */
  async #status(isWanted: (status: StatusAnswer) => boolean): Promise<void> {
    await this.#ask(async (session) => {
      if (!isWanted(await session.call({ op: "status" })))
        throw new KvError("TIMEOUT", `the cluster did not get ready within ${durationText(STEP_MS_MAX)}`);
    });
  }
}

function numberText(value: number): string {
  return Math.round(value).toLocaleString("en");
}

interface DemoProcess {
  readonly address: string;
  readonly child: Child;
}

/**
 * Starts storage nodes and coordinators in a temporary directory. They are the same processes that
 * ./node_server and ./runtime serve start, so killing them shows what happens in production.
 */
class DemoCluster {
  readonly #directory = mkdtempSync(path.join(os.tmpdir(), "holdfast-demo-"));
  readonly #running = new Set<Child>();

  constructor() {
    // Covers every way in which this process can end, except SIGKILL.
    process.once("exit", () => {
      for (const child of this.#running) child.kill("SIGKILL");
      rmSync(this.#directory, { recursive: true, force: true, maxRetries: 5 });
    });
  }

  async startNode(id: string, port: number): Promise<DemoProcess> {
    return await this.#start("node_server", id, [String(port), "--id", id, "--data-dir", id]);
  }

  /**
   * @param join The storage nodes, or none for the first coordinator, which creates the cluster.
   */
  async startCoordinator(name: string, join: readonly string[]): Promise<DemoProcess> {
    const flags = join.flatMap((address) => ["--join", address]);
    // A killed process is replaced as quickly as by default, and a busy laptop adds no failover.
    flags.push("--election-timeout", String(STEP_MS_MAX));
    return await this.#start("runtime", name, ["serve", "--no-http", "--cluster-file", `${name}.json`, ...flags]);
  }

  async kill({ child }: DemoProcess): Promise<void> {
    const closed = once(child, "close");
    child.kill("SIGKILL");
    await closed;
  }

  async #start(program: Program, name: string, args: readonly string[]): Promise<DemoProcess> {
    // The demo's cluster needs no token, even if the user's own cluster does.
    const child = startChild(program, args, {
      cwd: this.#directory,
      env: { HOLDFAST_TOKEN: undefined, HOLDFAST_SECRETS: undefined },
    });
    this.#running.add(child);
    child.once("close", () => this.#running.delete(child));
    const started = await readyOrProblem(child);
    if (started.problem !== undefined)
      throw new KvError("NODE_UNREACHABLE", `${name} did not start: ${started.problem}`);
    const [, address = ""] = /listening on (\S+)/.exec(started.line) ?? [];
    return { address, child };
  }
}

const CALLERS = 32;
const THINK_MS = 1;
const READ_BACK_AT_A_TIME = 500;

/** A workload through the client library. Records every acknowledged write, to verify it later. */
class DemoLoad {
  readonly #client: KvClient;
  /** Keys and values of all acknowledged writes. */
  readonly #acknowledged = new Map<string, string>();
  readonly #callers: Promise<void>[] = [];
  #isRunning = true;
  #answered = 0;
  /** Operations that failed, or whose outcome is unknown. */
  #failed = 0;
  /** Reads that did not return the last acknowledged value. */
  #wrong = 0;
  #answeredAt = performance.now();
  #pauseMs = 0;

  constructor(client: KvClient) {
    this.#client = client;
    for (let caller = 0; caller < CALLERS; caller++) this.#callers.push(this.#call(caller));
  }

  get answered(): number {
    return this.#answered;
  }

  /** The longest time without any answer since the last call of this method, in ms. */
  longestPause(): number {
    const pauseMs = Math.max(this.#pauseMs, performance.now() - this.#answeredAt);
    this.#pauseMs = 0;
    return pauseMs;
  }

  async nextWrite(): Promise<void> {
    const before = this.#acknowledged.size;
    while (this.#acknowledged.size === before) await sleep(1);
  }

  /** Ends the load after the operations in flight. */
  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#callers);
  }

  /** Reads all acknowledged writes again. `lost` ones are missing or different. */
  async readBack(): Promise<Readonly<Record<"keys" | "lost" | "failed" | "wrong", number>>> {
    const entries = [...this.#acknowledged];
    let lost = 0;
    const check = async ([key, value]: readonly [string, string]): Promise<void> => {
      if ((await this.#client.get(key))?.text() !== value) lost++;
    };
    for (let from = 0; from < entries.length; from += READ_BACK_AT_A_TIME)
      await Promise.all(entries.slice(from, from + READ_BACK_AT_A_TIME).map(check));
    return { keys: entries.length, lost, failed: this.#failed, wrong: this.#wrong };
  }

  /** Writes a new key and reads it back, in a loop. No other caller uses these keys. */
  async #call(caller: number): Promise<void> {
    let round = 0;
    while (this.#isRunning) {
      round++;
      const [key, value] = [`demo:${caller}:${round}`, `value ${round} of caller ${caller}`];
      await this.#count(async () => {
        await this.#client.put(key, value);
        this.#acknowledged.set(key, value);
      });
      await this.#count(async () => {
        const found = (await this.#client.get(key))?.text();
        if (this.#acknowledged.has(key) && found !== value) this.#wrong++;
      });
      await sleep(THINK_MS);
    }
  }

  async #count(operation: () => Promise<void>): Promise<void> {
    try {
      await operation();
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      this.#failed++;
      return;
    }
    const now = performance.now();
    this.#answered++;
    this.#pauseMs = Math.max(this.#pauseMs, now - this.#answeredAt);
    this.#answeredAt = now;
  }
}
