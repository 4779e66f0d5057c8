// The machines of a disaster: starts and stops processes as their programs would, and knows where
// each disk is. It decides nothing.
import { assert } from "../../../shared/assert.ts";
import type { ClusterId } from "../../../shared/model/record.ts";
import type { SimulatedCoordinator } from "../world/simulated-coordinator.ts";
import type { SimulatedNode } from "../world/simulated-node.ts";
import { type Message, World, type WorldOptions } from "../world/world.ts";

export type Disk = SimulatedNode["disk"];

export const COORDINATORS = ["127.0.0.1:7401", "127.0.0.1:7402"] as const;
const FIRST_NODE_PORT = 5001;
const JOIN_RETRY_MS = 1_000;
/** A node answers before it restarts. */
const RESTART_MS = 50;

/** `--id` and `--join`. */
export interface Join {
  readonly id: string;
  /** That of the seed. Undefined: the seeds are the coordinators, whichever cluster they have. */
  readonly cluster?: string | undefined;
}

interface NodeOptions {
  readonly join?: Join | undefined;
  readonly acceptsOldData?: boolean;
}

export class Site {
  readonly world: World;
  readonly options: WorldOptions;
  /** The one that the disaster strikes. */
  cluster: ClusterId | undefined;
  /** The disks that the operator can get hold of, in a machine or beside it. */
  readonly atHand: Set<Disk> = new Set();
  /** The machine in which each disk has first run. */
  readonly origins: Map<Disk, string> = new Map();
  /** Snapshots that were put back, until they are started with `--accept-old-data`. */
  readonly oldCopies: Set<Disk> = new Set();
  readonly #joins = new Map<string, Join | undefined>();

  constructor(seed: number, options: WorldOptions) {
    this.world = new World(seed, options);
    this.options = options;
  }

  /** A blank coordinator may lead a new cluster beside it. */
  get leader(): SimulatedCoordinator | undefined {
    return this.#leaderOf(this.cluster);
  }

  /** Asks the leader, and runs the clock until it answers. */
  ask(message: Message): Message {
    return this.world.ask(message, undefined, this.leader?.process.name);
  }

  #leaderOf(cluster: string | undefined): SimulatedCoordinator | undefined {
    const leaders = this.coordinatorsOf(cluster).filter(({ core }) => core?.role === "leader");
    return leaders.toSorted((one, other) => (other.core?.epoch ?? 0) - (one.core?.epoch ?? 0))[0];
  }

  /** Those that run. @param cluster Undefined: of any, and blank ones. */
  coordinatorsOf(cluster: string | undefined): SimulatedCoordinator[] {
    const running = [...this.world.coordinators.values()].filter(({ process }) => process.up);
    return running.filter(({ clusterFile }) => cluster === undefined || clusterFile?.cluster === cluster);
  }

  /** @returns the address of a new machine, whose node does not run yet */
  addMachine(): string {
    const address = `127.0.0.1:${FIRST_NODE_PORT + this.world.nodes.size}`;
    this.world.addNode(address);
    const node = this.node(address);
    node.crash();
    node.onWipe = () => undefined; // the world's check takes no copy for given up
    node.onStartEmpty = () => {
      const { id = "", cluster } = node.disk.control.identity;
      this.#restartEmpty(address, { id, cluster });
    };
    node.onSetAside = () => this.#restartEmpty(address, this.#joins.get(address));
    node.onKeptFiles = () => this.startNode(address, node.disk, { join: this.#joins.get(address) });
    return address;
  }

  node(address: string): SimulatedNode {
    const node = this.world.nodes.get(address);
    assert(node !== undefined, `there is a machine at ${address}`);
    return node;
  }

  /** Where a node runs on this disk. */
  addressOf(disk: Disk): string | undefined {
    return [...this.world.nodes].find(([, node]) => node.disk === disk && node.process.up)?.[0];
  }

  /** Stops what runs there. @param disk Undefined: an empty one. */
  startNode(address: string, disk: Disk | undefined, { join, acceptsOldData = false }: NodeOptions = {}): void {
    const node = this.node(address);
    this.world.crashNode(address);
    if (disk) node.disk = disk;
    else node.wipe();
    if (acceptsOldData) {
      node.disk.acceptOldData();
      this.oldCopies.delete(node.disk);
    }
    this.atHand.add(node.disk);
    if (!this.origins.has(node.disk)) this.origins.set(node.disk, address);
    this.#joins.set(address, join);
    this.world.startNode(address);
    if (join) this.#join(address, join);
  }

  #restartEmpty(address: string, join: Join | undefined): void {
    this.node(address).process.after(RESTART_MS, () => {
      this.world.trace(`node ${address} moves its data aside`);
      this.startNode(address, undefined, { join });
    });
  }

  /** Like storage-node/join.ts, it asks until an answer is final, and only its own cluster. */
  #join(address: string, join: Join): void {
    const { process, disk } = this.node(address);
    const { life } = process;
    const { id: node = join.id, cluster = join.cluster, incarnation } = disk.control.identity;
    const answered = (answer: Message): void => {
      if (process.life !== life || answer["status"] === "ok") return;
      if (answer["retryable"] !== false) return this.#join(address, join);
      this.world.trace(`${address} is refused: ${String(answer["message"])}`);
    };
    process.after(JOIN_RETRY_MS, () => {
      const asked = this.#leaderOf(cluster) ?? this.coordinatorsOf(cluster)[0];
      if (!asked) return this.#join(address, join);
      if (!asked.clusterFile) this.world.epochs.delete(1); // it creates a second cluster
      this.world.request({ op: "join", node, address, incarnation }, answered, asked.process.name);
    });
  }

  coordinator(address: string): SimulatedCoordinator {
    if (!this.world.coordinators.has(address)) {
      this.world.startCoordinator(address);
      this.loseFiles(address);
    }
    return this.world.coordinators.get(address) as SimulatedCoordinator;
  }

  /** Stops the coordinator, too. */
  loseFiles(address: string): void {
    this.world.crashCoordinator(address);
    const coordinator = this.coordinator(address);
    coordinator.clusterFile = undefined;
    coordinator.voterFile = undefined;
  }

  /** @param join The nodes of `--join`. The first names the cluster if there is no cluster file. */
  startCoordinator(address: string, ...join: readonly string[]): void {
    const coordinator = this.coordinator(address);
    const [via] = join;
    coordinator.crash();
    coordinator.join = join;
    if (via !== undefined && !coordinator.clusterFile) {
      const { cluster, others = [] } = this.world.ask({ op: "hello" }, 5_000, via);
      const addresses = [via, ...(others as readonly string[])];
      coordinator.clusterFile = { format: 1, cluster: cluster as ClusterId, addresses };
    }
    this.world.trace(`coordinator ${address} starts`);
    coordinator.start();
  }
}
