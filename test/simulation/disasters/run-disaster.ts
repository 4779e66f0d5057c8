// One disaster from beginning to end: an operator follows the diagnosis, and an oracle judges that.
//
//   1. Each step is accepted, and none waits without a word.
//   2. Full redundancy returns within ten steps.
//   3. Each confirmed write that was on a surviving disk is readable, or that disk is left as it is,
//      or its node has made a copy of it.
//   4. No step gives up data while one that keeps it would work. So the writes on the disks that the
//      operator has at hand are readable in the end.
import { sentenceOf } from "../../../coordinator/diagnosis/sentences.ts";
import type { Loss, Problem, Step } from "../../../shared/protocol/problems.ts";
import type { OperationStatus } from "../../../shared/protocol/answers/rebalance.ts";
import { between, seeded } from "../world/random.ts";
import type { WorldOptions } from "../world/world.ts";
import { type Disaster, disasterText, drawDisaster, ROUNDS } from "./disaster.ts";
import { Ledger, numberOn, type Writes } from "./ledger.ts";
import { look } from "./look.ts";
import { Operator, Violation } from "./operator.ts";
import { type Disk, Site } from "./site.ts";
import { type Aftermath, type MislaidDisk, strike } from "./strike.ts";

const STEPS_MAX = 10;
/** How long the operator takes to type `status`. */
const PAUSE_MS = [2_000, 12_000] as const;
/** How long after a step a mislaid disk turns up. */
const RETURN_MS_MAX = 3_000;
/** How long the operator waits if there is nothing to do. */
const WAIT_MS_MAX = 90_000;

export interface DisasterOptions extends Pick<WorldOptions, "disabledRules" | "trace"> {
  /** Plants a bug in the diagnosis. */
  readonly distort?: (problem: Problem) => readonly Problem[];
}

export interface Outcome {
  /** The disaster, and the steps. */
  readonly story: readonly string[];
  readonly violation?: string;
}

export function runDisaster(seed: number, options: DisasterOptions = {}): Outcome {
  const disaster = drawDisaster(seeded(seed));
  const story = [disasterText(disaster)];
  try {
    new Recovery(new Site(seed, options), disaster, story, options).run();
    return { story };
  } catch (error) {
    return { story, violation: error instanceof Violation ? error.message : String((error as Error).stack) };
  }
}

class Recovery {
  readonly #site: Site;
  readonly #ledger: Ledger;
  readonly #operator: Operator;
  readonly #story: string[];
  readonly #distort: NonNullable<DisasterOptions["distort"]>;
  readonly #disaster: Disaster;
  readonly #foreign: Aftermath["foreign"];
  /** The disks that the disaster has left, each with its confirmed writes. */
  readonly #survivors: ReadonlyMap<Disk, Writes>;
  #steps = 0;
  #mislaid: readonly MislaidDisk[];
  /** The disks that were at hand when the operator first accepted a loss. */
  #owed: readonly Disk[] | undefined;

  constructor(site: Site, disaster: Disaster, story: string[], { distort }: DisasterOptions) {
    this.#site = site;
    this.#ledger = new Ledger(site);
    this.#story = story;
    this.#distort = distort ?? ((problem) => [problem]);
    this.#disaster = disaster;
    const { mislaid, foreign, hasAcceptedOldData } = strike(site, this.#ledger, disaster);
    const disks = [...site.atHand, ...mislaid.map(({ disk }) => disk)].filter((disk) => !foreign.has(disk));
    this.#survivors = new Map(disks.map((disk) => [disk, this.#ledger.confirmedOn([disk])]));
    this.#mislaid = mislaid;
    this.#foreign = foreign;
    this.#operator = new Operator(site, hasAcceptedOldData);
    if (hasAcceptedOldData) this.#leaveOut();
  }

  /** Accepted data wins over a disk that is stale or down. Its writes must be kept, but not served. */
  #leaveOut(): void {
    const site = this.#site;
    const { copies, lagging } = this.#disaster;
    const isStale = ({ control }: Disk): boolean => copies === 2 && control.identity.id === lagging;
    const isLeftOut = (disk: Disk): boolean => isStale(disk) || site.addressOf(disk) === undefined;
    this.#owed = (this.#owed ?? [...site.atHand]).filter((disk) => !isLeftOut(disk));
  }

  run(): void {
    for (let step = this.#nextStep(); step ?? this.#mislaid.length > 0; step = this.#nextStep()) {
      if (step?.loses) this.#owed ??= this.#usableDisks(step.loses);
      if (step?.action === "accept old data" && look(this.#site)?.[0]?.kind === "no majority") this.#leaveOut();
      if (step?.action === "start over") return this.#startOver();
      if (step) this.#take(step);
      else this.#owed ??= this.#usableDisks([]);
      this.#returnDisks(step ? this.#steps : Infinity);
    }
    if (this.#operator.owesRepair) this.#operator.repair();
    this.#checkRedundancy();
    this.#checkWrites(this.#ledger.read());
  }

  /** Undefined once the diagnosis finds the cluster healthy. */
  #nextStep(): Step | undefined {
    const { world } = this.#site;
    for (const until = world.timers.now + WAIT_MS_MAX; ;) {
      world.runFor(between(world.random, ...PAUSE_MS));
      if (!this.#operator.owesRepair) this.#ledger.writeSome();
      const problems = look(this.#site)
        ?.flatMap(this.#distort)
        .filter(({ severity }) => severity !== "warning");
      if (problems?.length === 0 && this.#site.leader?.core?.state?.operations.length === 0) return undefined;
      const problem = problems?.find(({ steps }) => steps.length > 0);
      const step = problem?.steps.find(({ onlyIf }) => this.#operator.holds(onlyIf));
      world.trace(`status: ${problemsText(problems)}`);
      // No disk is left, so only a backup helps.
      if (problem?.kind === "no state" && !step) return { action: "start over" };
      if (problem && step && step.action !== "wait" && step.action !== "correct") {
        this.#tell(`${sentenceOf(problem)} → ${stepText(step)}`);
        return step;
      }
      if (world.timers.now > until)
        throw new Violation(`no step helps: ${problemsText(problems)}${this.#operationsText()}`);
    }
  }

  /** No step can use an old copy that is set aside, or both an old and a stale copy. */
  #usableDisks(losses: readonly Loss[]): Disk[] {
    const site = this.#site;
    const usesStaleCopy = losses.some(({ what }) => what === "writes since");
    const isUsable = (disk: Disk): boolean =>
      !site.oldCopies.has(disk) || (!usesStaleCopy && site.addressOf(disk) !== undefined);
    return [...site.atHand].filter(isUsable);
  }

  /** No step can use the data of nodes that do not have the cluster state. */
  #startOver(): void {
    this.#owed = this.#usableDisks([]).filter(({ control }) => (control.voter?.state ?? "") !== "");
    this.#checkWrites(new Map());
  }

  #operationsText(): string {
    const operations = (this.#site.ask({ op: "ops" })["operations"] ?? []) as readonly OperationStatus[];
    return operations
      .map(({ command, phase, notes = [] }) => `\n  ${command}: ${[phase, ...notes].join(", ")}`)
      .join("");
  }

  #take(step: Step): void {
    if (++this.#steps > STEPS_MAX) throw new Violation(`redundancy is not back after ${STEPS_MAX} steps`);
    this.#operator.take(step);
  }

  /** The node starts with its usual `--join`, on a new machine if its own is in use. */
  #returnDisks(steps: number): void {
    const site = this.#site;
    const returned = this.#mislaid.filter(({ fate }) => fate.returnsAfter <= steps);
    this.#mislaid = this.#mislaid.filter((one) => !returned.includes(one));
    for (const { fate, address, disk } of returned) {
      site.world.runFor(between(site.world.random, 0, RETURN_MS_MAX));
      this.#tell(`the disk of ${fate.id} turns up`);
      site.startNode(site.node(address).process.up ? site.addMachine() : address, disk, { join: { id: fate.id } });
    }
  }

  #tell(text: string): void {
    this.#story.push(text);
    this.#site.world.trace(`OPERATOR: ${text}`);
  }

  /** The disks on which the members run. */
  #disksInUse(): Map<string, Disk> {
    const { world, leader } = this.#site;
    const disks = (leader?.core?.state?.members ?? []).flatMap(({ id, address, incarnation }) => {
      const node = world.nodes.get(address);
      const isOwn = node?.process.up === true && node.disk.control.identity.incarnation === incarnation;
      return isOwn ? [[id, node.disk] as const] : [];
    });
    return new Map(disks);
  }

  #checkRedundancy(): void {
    const disks = this.#disksInUse();
    const copiesOf = (members: readonly string[], slot: number): number =>
      members.filter((id) => disks.get(id)?.control.slots[slot]?.role === "member").length;
    const slots = this.#site.leader?.core?.state?.slots ?? [];
    const thin = slots.findIndex(({ members }, slot) => copiesOf(members, slot) < this.#disaster.copies);
    if (thin >= 0) throw new Violation(`redundancy is not back in slot ${thin}, although no problem is reported`);
  }

  #checkWrites(read: Writes): void {
    const inUse = new Set(this.#disksInUse().values());
    const kept = [...this.#survivors.keys()]
      .flatMap((disk) => [inUse.has(disk) ? undefined : disk, ...disk.kept.values()])
      .filter((disk) => disk !== undefined);
    const missingOf = (writes: Writes = new Map()): [string, number][] =>
      [...writes].filter(([key, number]) => (read.get(key) ?? 0) < number);
    for (const [disk, writes] of this.#survivors) {
      const name = `${this.#site.oldCopies.has(disk) ? "old " : ""}disk of ${disk.control.identity.id}`;
      for (const [key, number] of missingOf(writes)) {
        const what = `write ${number} of "${key}", which was on the ${name}`;
        if (!kept.some((one) => numberOn(one, key) >= number)) throw new Violation(`erased: ${what}`);
        if ((this.#owed ?? this.#usableDisks([])).includes(disk)) throw new Violation(`given up needlessly: ${what}`);
      }
    }
    for (const [key, number] of missingOf(this.#ledger.confirmedAfter(ROUNDS)))
      throw new Violation(`erased: write ${number} of "${key}", which was confirmed after the disaster`);
    for (const [disk, position] of this.#foreign)
      if (disk.position !== position) throw new Violation("erased: the disk of another cluster was changed");
  }
}

function stepText(step: Step): string {
  const nodes = "seats" in step ? step.seats : "seat" in step ? [step.seat] : "nodes" in step ? step.nodes : [];
  return [step.action, ...nodes.map(({ id, address }) => (id === "" ? address : id))].join(" ");
}

function problemsText(problems: readonly Problem[] | undefined): string {
  const textOf = (problem: Problem): string => `${sentenceOf(problem)} [${problem.steps.map(stepText).join(", ")}]`;
  return problems?.map(textOf).join("; ") ?? "there is no leader, and no problem is reported";
}
