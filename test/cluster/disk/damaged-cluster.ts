// A cluster of three real nodes that takes one damage after another: its model, its supervisor, and
// the oracle for "three intact copies".
import fs from "node:fs";
import path from "node:path";
import { expect } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { SLOTS } from "../../../shared/limits.ts";
import { compactDirectory, verifyDirectory } from "../../../storage-node/engine/directory/offline.ts";
import { isPreparing } from "../../../storage-node/engine/wal/segments.ts";
import { filesBelow, oneOf, overwriteAt } from "../../support/engine/any-file.ts";
import { PATIENT } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import type { ClusterProcess } from "../../support/processes/cluster-process.ts";

export const IDS = ["A", "B", "C"];
const KEYS = 200;
const VALUE_BYTES = [20, 100, 100, 3_000, 9_000];
/** After one damage. The third start has to live. */
const RESTARTS_MAX = 3;
const HEALED_MS_MAX = Number(process.env["WAIT_MS"] ?? 180_000);
const SHOWN_LINES = 8;
const progress = (): void => {};

type Level = "all" | "quorum";

export class DamagedCluster {
  readonly processes: ClusterProcess;
  #steps: string[] = [];
  /** Undefined: the key is deleted. */
  readonly #model = new Map<string, string | undefined>();
  #writes = 0;
  #restarts = 0;

  constructor(processes: ClusterProcess) {
    this.processes = processes;
  }

  beginDamage(): void {
    this.#steps = [];
    this.#restarts = 0;
  }

  note(step: string): void {
    if (step !== this.#steps.at(-1)) this.#steps.push(step);
  }

  /** The steps since `beginDamage`, and the end of each process's log. */
  story(): string {
    const logs = IDS.map((id) => `${id} said:\n${endOf(this.processes.node(id).said())}`);
    return [...this.#steps, ...logs, `the coordinator said:\n${endOf(this.processes.coordinator.said())}`].join("\n");
  }

  /** Without those that a healing or a salvage has set aside. */
  filesOf(id: string): string[] {
    return filesBelow(this.processes.dataOf(id)).filter((file) => !file.includes("/before-"));
  }

  /** Puts and deletes random keys. */
  async write(random: () => number, consistency: Level = "all"): Promise<void> {
    const keys = new Set(Array.from({ length: oneOf([1, 20, KEYS], random) }, () => Math.floor(random() * KEYS)));
    const value = (): string | undefined =>
      random() < 0.2 ? undefined : this.#newValue().padEnd(oneOf(VALUE_BYTES, random), "x");
    await this.#apply(
      [...keys].map((number) => [`key:${number}`, value()]),
      consistency,
    );
  }

  /** Puts a value in a batch of its own, under a key that `write` leaves alone. @returns the value */
  async writeAlone(key: string): Promise<string> {
    const value = this.#newValue();
    await this.#apply([[key, value]], "all");
    return value;
  }

  #newValue(): string {
    return `<value ${++this.#writes}>`;
  }

  async #apply(writes: readonly (readonly [string, string | undefined])[], consistency: Level): Promise<void> {
    await using kv = await connect(this.processes.addresses, { ...PATIENT, consistency });
    await Promise.all(writes.map(([key, value]) => (value === undefined ? kv.delete(key) : kv.put(key, value))));
    for (const [key, value] of writes) this.#model.set(key, value);
  }

  /** Moves the log of a node into its table. */
  async checkpoint(id: string): Promise<void> {
    this.note(`${id} gets a checkpoint`);
    await this.processes.kill(id, "SIGTERM");
    await compactDirectory(this.processes.dataOf(id), { salvage: false, progress });
    await this.processes.startNode(id);
    await this.processes.healthy();
  }

  /** Flips a bit of a value, wherever the node has stored it. */
  flipValue(id: string, value: string, random: () => number): void {
    const [offset, mask] = [Math.floor(random() * value.length), 1 << Math.floor(random() * 8)];
    // Temporary files have no values, and the node may rename them at any moment.
    const files = this.filesOf(id)
      .filter((file) => !/\.(?:sock|tmp)$/.test(file) && !isPreparing(path.basename(file)))
      .filter((file) => fs.readFileSync(file).includes(value));
    expect(files, `the files of ${id} with ${value}`).not.toEqual([]);
    for (const file of files) {
      const bytes = fs.readFileSync(file);
      for (let at = bytes.indexOf(value); at >= 0; at = bytes.indexOf(value, at + 1))
        overwriteAt(file, at + offset, Uint8Array.of(bytes[at + offset]! ^ mask));
      this.note(`${file}: a bit of ${value} flipped`);
    }
  }

  /** Starts the nodes that have ended, as systemd would. @throws Error in a crash loop */
  async supervise(): Promise<void> {
    for (const id of IDS) {
      const { child, said } = this.processes.node(id);
      const end = child.signalCode ?? child.exitCode;
      if (end === null) continue;
      this.note(`${id} has ended with ${end}, and is started again. It said: ${endOf(said(), 2)}`);
      if (++this.#restarts > RESTARTS_MAX) throw new Error(`${id} keeps ending`);
      await this.processes.startNode(id).catch(() => this.supervise());
    }
  }

  async expectRightAnswers(): Promise<void> {
    this.note("all keys are read at quorum");
    await using kv = await connect(this.processes.addresses, { ...PATIENT, consistency: "quorum" });
    const wrong = [...this.#model].map(async ([key, value]) => {
      const found = (await kv.get(key))?.text();
      return found === value ? [] : [`${key} is ${found?.slice(0, 20)} instead of ${value?.slice(0, 20)}`];
    });
    expect((await Promise.all(wrong)).flat()).toEqual([]);
  }

  /**
   * Scrubs, and waits for three intact copies. A running node can answer from memory, so these nodes
   * then have to show their files, and start from them.
   */
  async expectThreeIntactCopies(damaged: readonly string[]): Promise<void> {
    await this.#waitUntilNo(async () => (await this.#unfinished()) ?? (await this.#found()));
    for (const id of damaged) {
      this.note(`${id} is called intact, so it is stopped and its directory is verified`);
      const { code, signal } = await this.processes.kill(id, "SIGTERM");
      this.note(`${id} has stopped with ${signal ?? code}`);
      expect(await verifyDirectory(this.processes.dataOf(id), { progress })).toMatchObject({ damage: [] });
      await this.processes.startNode(id);
      await this.#waitUntilNo(() => this.#unfinished());
      expect(this.processes.node(id).said()).not.toMatch(/damaged|old copy/);
    }
    this.note("the replicas are compared");
    expect(await this.processes.call({ op: "repair" })).toMatchObject({ keysRepaired: 0, slotsLeft: 0 });
    await this.expectRightAnswers();
  }

  /** Waits until all nodes are up to date, and none is known to be damaged. */
  settled(): Promise<void> {
    return this.#waitUntilNo(() => this.#unfinished());
  }

  async #waitUntilNo(obstacle: () => Promise<string | undefined>): Promise<void> {
    const isGone = async (): Promise<boolean> => {
      await this.supervise();
      const text = await obstacle();
      if (text !== undefined) this.note(`waiting: ${text}`);
      return text === undefined;
    };
    await until("three intact copies", isGone, HEALED_MS_MAX);
  }

  async #unfinished(): Promise<string | undefined> {
    const { nodes, operations } = await this.processes.call({ op: "status" });
    if (operations.some(({ endedAgoMs }) => endedAgoMs === undefined)) return "an operation runs";
    for (const id of IDS) {
      const node = nodes.find((one) => one.id === id);
      if (!node) return `${id} is no member`;
      const { state, slots, voter, damage, problem, behindMs } = node;
      if (state !== "up" || slots < SLOTS || !voter || damage)
        return JSON.stringify({ id, state, slots, voter, damage, problem });
      if (behindMs !== null) return `${id} is behind`;
      if (fs.existsSync(path.join(this.processes.dataOf(id), "before-healing-1"))) return `${id} has its old files`;
    }
    return undefined;
  }

  async #found(): Promise<string | undefined> {
    const { nodes = [] } = await this.processes.call({ op: "verify" });
    const isIntact = nodes.filter(({ result }) => result === "intact").length === IDS.length;
    return isIntact ? undefined : `verify says ${JSON.stringify(nodes)}`;
  }
}

function endOf(log: string, count = SHOWN_LINES): string {
  const lines = log.trimEnd().split("\n").slice(-count);
  return lines.map((line) => `    ${line.slice(0, 600)}`).join("\n");
}
