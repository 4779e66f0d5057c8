// The operator of a disaster, who answers each condition truthfully, and does what a step says.
import {
  type Exchange,
  findLiveLeader,
  planRecovery,
  rewriteVoters,
} from "../../../coordinator/core/election/recovery.ts";
import { isCoordinator } from "../../../coordinator/diagnosis/facts.ts";
import { unreachable } from "../../../shared/assert.ts";
import type { OwnerId } from "../../../shared/model/record.ts";
import type { Condition, NewNode, Seat, Step } from "../../../shared/protocol/problems.ts";
import type { OperationStatus } from "../../../shared/protocol/answers/rebalance.ts";
import { uuid } from "../world/random.ts";
import { type Message, TimeLimitError } from "../world/world.ts";
import { survey } from "./look.ts";
import type { Disk, Site } from "./site.ts";

/** After this time, a command has ended, or `ops` says why it waits. */
const COMMAND_MS_MAX = 60_000;
const FIRST_COORDINATOR_PORT = 7401;

/** One of the oracle's demands is not met. */
export class Violation extends Error {}

export class Operator {
  readonly #site: Site;
  /** Whether nodes have accepted old data since the last `repair`. */
  owesRepair: boolean;

  constructor(site: Site, hasAcceptedOldData: boolean) {
    this.#site = site;
    this.owesRepair = hasAcceptedOldData;
  }

  holds(condition: Condition | undefined): boolean {
    if (!condition) return true;
    if (condition.kind === "other disk exists") return this.#disksBeside(condition.seats).length > 0;
    const exists = condition.seats.some((seat) => this.#diskOf(seat) ?? this.#holderOf(seat));
    return exists === (condition.kind === "any disk exists");
  }

  /** The newest data of a seat, if it is at hand. */
  #diskOf({ id, address, incarnation }: Seat): Disk | undefined {
    const { atHand, oldCopies, origins, cluster } = this.#site;
    // Without a state, nothing says that a snapshot is old.
    if (id === "")
      return [...atHand].find((disk) => origins.get(disk) === address && disk.control.identity.cluster === cluster);
    return [...atHand].find((disk) => disk.control.identity.incarnation === incarnation && !oldCopies.has(disk));
  }

  /** The disks of the cluster that belong to other machines than these. */
  #disksBeside(seats: readonly Seat[]): Seat[] {
    const others = [...this.#site.world.nodes.keys()].filter((one) => !seats.some(({ address }) => address === one));
    const found = { is: "blank" } as const;
    return others.map((address) => ({ id: "", address, found })).filter((seat) => this.#diskOf(seat));
  }

  /** The coordinator that has the file of this vote. */
  #holderOf(seat: Seat): string | undefined {
    if (!isCoordinator(seat)) return undefined;
    return [...this.#site.world.coordinators].find(([, { voterFile }]) => voterFile?.seat === seat.id)?.[0];
  }

  take(step: Step): void {
    if (this.owesRepair && (step.action === "join" || step.action === "add")) this.repair();
    switch (step.action) {
      case "start":
        return this.#start(step.seats);
      case "name nodes":
        return this.#nameNodes(step.onlyIf?.seats ?? []);
      case "start coordinator":
        return this.#startCoordinator(step.address ?? this.#freeCoordinatorAddress(), step.via);
      case "join":
        if (step.node.address !== undefined) this.#run({ op: "removenode", node: step.node.id });
        return this.#add(step.node, step.seat);
      case "add":
        for (const node of step.nodes) this.#add(node);
        return;
      case "rebalance":
        return this.#run({ op: "setreplica", rf: step.copies });
      case "accept old data":
        return this.#acceptOldData(step.seats);
      case "recover":
        return this.#recover(step.coordinator);
      case "give up":
        return this.#run(...step.seats.map(({ id }) => ({ op: "removenode", node: id, force: true })));
      case "wait":
      case "correct":
      case "free space":
      case "switch cluster":
      case "start over":
        throw new Violation(`"${step.action}" is nothing that an operator can do here`);
      default:
        return unreachable(step);
    }
  }

  repair(): void {
    this.owesRepair = false;
    this.#run({ op: "repair" });
  }

  #start(seats: readonly Seat[]): void {
    const site = this.#site;
    for (const seat of seats) {
      const disk = this.#diskOf(seat);
      const holder = this.#holderOf(seat);
      if (holder !== undefined) site.startCoordinator(holder);
      if (!disk) continue;
      const running = site.addressOf(disk);
      if (running !== undefined) site.world.crashNode(running);
      site.startNode(seat.address, disk);
    }
  }

  #nameNodes(asked: readonly Seat[]): void {
    const site = this.#site;
    this.#start(this.#disksBeside(asked));
    for (const coordinator of site.coordinatorsOf(site.cluster).slice(0, 1))
      site.startCoordinator(coordinator.process.name, ...site.world.nodes.keys());
  }

  /** `status` says to move the files of a cluster aside that a blank coordinator has created. */
  #startCoordinator(address: string, via: string): void {
    const site = this.#site;
    if (site.coordinator(address).clusterFile?.cluster !== site.cluster) site.loseFiles(address);
    site.startCoordinator(address, via);
  }

  /** @param before The member that it replaces, whose machine it gets if that is free. */
  #add({ id, address }: NewNode, before?: Seat): void {
    const site = this.#site;
    if (address !== undefined) return this.#run({ op: "addnode", node: id, address });
    const isFree = before !== undefined && !site.node(before.address).process.up;
    site.startNode(isFree ? before.address : site.addMachine(), undefined, { join: { id, cluster: site.cluster } });
  }

  #acceptOldData(seats: readonly Seat[]): void {
    const site = this.#site;
    for (const { address } of seats) site.startNode(address, site.node(address).disk, { acceptsOldData: true });
    this.owesRepair = true;
  }

  /** Does the same as cli/recover.ts. */
  #recover(coordinator: string | undefined): void {
    const { world, cluster = "" } = this.#site;
    const plan = planRecovery(cluster, survey(this.#site, coordinator).answers);
    if (!plan || plan.electable || plan.voters.length === 0)
      throw new Violation("refused: there is nothing to recover");
    const owner = uuid(world.random) as OwnerId;
    const failure = this.#exchange(findLiveLeader(plan)) ?? this.#exchange(rewriteVoters(plan, owner));
    if (failure !== undefined) throw new Violation(`refused: recover, because ${failure}`);
  }

  #exchange<Result>(requests: Exchange<Result>): Result {
    let next = requests.next();
    while (!next.done) next = requests.next(this.#site.world.ask(next.value.message, undefined, next.value.address));
    return next.value;
  }

  /** Runs commands at the same time. */
  #run(...commands: readonly Message[]): void {
    const { world, leader } = this.#site;
    const answers = new Map<Message, Message>();
    for (const command of commands)
      world.request(command, (answer) => answers.set(command, answer), leader?.process.name);
    try {
      world.runUntil(() => answers.size === commands.length, COMMAND_MS_MAX);
    } catch (error) {
      if (!(error instanceof TimeLimitError)) throw error;
      if (!this.#explainsWait()) throw new Violation(`waits without a word: ${JSON.stringify(commands)}`);
    }
    for (const [command, answer] of answers) if (answer["status"] !== "ok") throw refusal(command, answer);
  }

  #explainsWait(): boolean {
    const operations = (this.#site.ask({ op: "ops" })["operations"] ?? []) as readonly OperationStatus[];
    return operations.some(({ phase }) => phase === "waiting");
  }

  #freeCoordinatorAddress(): string {
    const { coordinators } = this.#site.world;
    for (let port = FIRST_COORDINATOR_PORT; ; port++) {
      const address = `127.0.0.1:${port}`;
      if (coordinators.get(address)?.process.up !== true) return address;
    }
  }
}

function refusal(command: Message, { code, message }: Message): Violation {
  return new Violation(`refused: ${String(command["op"])} gets ${String(code)}, ${String(message)}`);
}
