// The two coordinators of `./runtime up` watch each other.
//
// The first process starts the second one, its partner, and starts it again if it dies. In the
// background, the partner also has a copy of the pipes that keep the storage nodes alive. So if the
// first process is killed, the nodes go on. The partner takes its place, and starts a new partner.

import type { Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import {
  type KeptProcess,
  keptChild,
  readyOrProblem,
  RestartPause,
  SMALL_HEAP,
  startChild,
  stopProcess,
  takenOver,
} from "./child-process.ts";
import type { Seat } from "../flags.ts";
import type { KeptNode } from "./local-nodes.ts";

/** Options of `up` that concern only one of its processes. */
const OWN_OPTIONS = /^--(?:detach|with-parent|as-copy|partner=\w+)$/;

/** The partner sends the pid back when it has the node. */
interface Message {
  readonly node: Pick<KeptNode, "id" | "ports">;
  readonly pid: number;
}

/** The command line for another process of the same cluster. */
export function sameCommand(): string[] {
  return process.argv.slice(2).filter((word) => !OWN_OPTIONS.test(word));
}

interface PartnerOptions {
  readonly nodes: () => readonly KeptNode[];
  /** Whether the cluster goes on without this process. */
  readonly survives: boolean;
  readonly warn: (text: string) => void;
}

/** The side of the first process. */
export class Partner {
  readonly #seat: Seat;
  readonly #options: PartnerOptions;
  readonly #pause = new RestartPause();
  #child: ReturnType<typeof startChild> | undefined;
  #running: KeptProcess | undefined;
  /** Called when the partner has the node with this pid. */
  readonly #confirmed = new Map<number, () => void>();
  #isReady = false;
  #isStopping = false;

  constructor(seat: Seat, options: PartnerOptions) {
    this.#seat = seat;
    this.#options = options;
  }

  /** Starts it. Resolves when it can take over, or could not start. */
  async start(): Promise<void> {
    if (this.#isStopping) return;
    const child = startChild("runtime", [...sameCommand(), `--partner=${this.#seat}`], {
      execArgv: SMALL_HEAP,
      ipc: true,
    });
    const running = keptChild(child);
    this.#child = child;
    this.#running = running;
    child.on("error", () => {}); // a message did not reach it, because it has ended
    child.on("message", (pid) => this.#confirmed.get(pid as number)?.());
    void running.ended.then(() => this.#ended());
    const { problem } = await readyOrProblem(child);
    if (problem !== undefined) {
      if (!this.#isStopping) this.#options.warn(`The standby did not start: ${problem}`);
      return;
    }
    this.#isReady = true;
    const shared = Promise.all(this.#options.nodes().map((node) => this.share(node)));
    await Promise.race([shared, running.ended]);
  }

  /** Resolves when the node also lives as long as the partner. */
  async share({ id, ports, process: { pid, lifeline } }: KeptNode): Promise<void> {
    if (!this.#isReady || !this.#options.survives || lifeline.destroyed) return;
    const message: Message = { node: { id, ports }, pid };
    const confirmed = new Promise<void>((resolve) => this.#confirmed.set(pid, resolve));
    this.#child?.send(message, lifeline, { keepOpen: true }, () => {}); // if it has ended, the next one gets it
    await confirmed;
    this.#confirmed.delete(pid);
  }

  async #ended(): Promise<void> {
    this.#isReady = false;
    this.#running = undefined;
    await sleep(this.#pause.next());
    await this.start();
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    if (this.#running) await stopProcess(this.#running);
  }
}

/**
 * The side of the partner. Resolves when the first process has ended. Returns the nodes that go on
 * without it.
 */
export async function nodesLeftBehind(): Promise<readonly KeptNode[]> {
  const nodes = new Map<string, KeptNode>();
  process.on("message", ({ node, pid }: Message, lifeline: Socket) => {
    const kept: KeptNode = { ...node, process: takenOver(pid, lifeline) };
    nodes.set(node.id, kept);
    process.send?.(pid, undefined, undefined, () => {}); // the first process may have ended
    void kept.process.ended.then(() => nodes.get(node.id) === kept && nodes.delete(node.id));
  });
  await new Promise<void>((resolve) => {
    if (process.connected) process.once("disconnect", resolve);
    else resolve();
  });
  return [...nodes.values()];
}
