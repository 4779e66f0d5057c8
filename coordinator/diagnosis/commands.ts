// Makes the commands of a step, for the way in which this cluster was started.
//
// A command is complete, or it is left out: only this machine's directories are known, so for a node
// elsewhere the sentence names the options to add. The commands of servers end with `&`, and so do
// removals that wait for each other, so that all lines of a step can be pasted at once.

import { parseAddress } from "../../shared/model/address.ts";
import type { Growth, NewNode, Seat, Step } from "../../shared/protocol/problems.ts";
import { shellWord } from "../../shared/text.ts";
import { isCoordinator } from "./facts.ts";
import { listOf, namesOf } from "./sentences.ts";

/** What only the process that prints a command knows. */
export interface Setup {
  /** Quotes a command as it is typed here, with the token and TLS options. */
  readonly command: (program: "runtime" | "node_server", args: readonly string[]) => string;
  /** The options with which a command reaches this cluster. */
  readonly connect: readonly string[];
  /** The options with which a coordinator uses its files. */
  readonly clusterFile: readonly string[];
  /** The directories of storage nodes that were found here. */
  readonly directories: readonly NodeDirectory[];
  /** Undefined unless `up` has started the cluster. */
  readonly up?: UpSetup | undefined;
}

export interface NodeDirectory {
  readonly path: string;
  readonly incarnation: string | undefined;
  /** The port whose default directory this is. */
  readonly port: number | undefined;
  /** The pid of the live process that has locked it. Empty if only the lock is known. */
  readonly holder?: string;
}

export interface UpSetup {
  /** The directory in which `up` is typed. Empty: the current one. */
  readonly project: string;
  /** Its data, as seen from there. */
  readonly directory: string;
  /** The nodes that it has started. */
  readonly nodes: readonly string[];
  /** It serves the store of an application, with one copy. */
  readonly isStore: boolean;
}

export const UNKNOWN_SETUP: Setup = {
  command: (program, args) => [`./${program}`, ...args.map(shellWord)].join(" "),
  connect: [],
  clusterFile: [],
  directories: [],
};

/** The words of a step, without its condition and its losses. */
export interface Instruction {
  readonly text: string;
  readonly commands: readonly string[];
}

type StepOf<Name extends Step["action"]> = Extract<Step, { action: Name }>;

const PORT_MAX = 65_535;

export function startInstruction({ seats }: StepOf<"start">, setup: Setup): Instruction {
  const [them, their] = seats.length === 1 ? ["it", "its"] : ["them", "their"];
  const commands = seats.map((seat) => startCommand(seat, setup));
  const displaced = seats.filter(({ found }) => found.is !== "silent");
  const { up } = setup;
  if (up && seats.every((seat) => isOfUp(seat, setup))) {
    const isInPlace = (seat: Seat): boolean =>
      seat.id === "" ||
      (seat.found.is === "silent" && directoryOfUp(seat, up, setup)?.incarnation === seat.incarnation);
    const filesOf = (seat: Seat): string => `${up.directory}/${isCoordinator(seat) ? "cluster.json.voter*" : seat.id}`;
    const away = seats.filter((seat) => !isInPlace(seat));
    const inTheWay = away.filter((seat) => directoryOfUp(seat, up, setup)).map(filesOf);
    const stop = displaced.length > 0 ? "stop the cluster with `down`, " : "";
    const move = inTheWay.length > 0 ? `move ${listOf(inTheWay)} aside, ` : "";
    const restore = away.length > 0 ? `${stop}${move}put back ${listOf(away.map(filesOf))}, and ` : "";
    const text = `${restore}start ${them}`;
    return { text, commands: [upCommand([], up, setup)] };
  }
  // M10: the return of one disk would let the cluster replace the others.
  const hasName = displaced.some(({ address }) => localPort(address) === undefined);
  const check = hasName ? `check where ${their} address leads. Then ` : "";
  const first = displaced.length > 0 ? `${check}stop what runs in ${their} place, and ` : "";
  const unknown = seats.filter((_seat, index) => commands[index] === undefined);
  const isPartial = unknown.length > 0 && unknown.length < seats.length;
  const how =
    unknown.length === 0
      ? ""
      : ` with ${their} own data${isPartial ? `. There is no command for ${namesOf(unknown)}` : ""}`;
  return { text: `${first}start ${them}${how}`, commands: [...new Set(commands.filter((one) => one !== undefined))] };
}

function startCommand(seat: Seat, setup: Setup): string | undefined {
  const { up, clusterFile } = setup;
  if (up && isOfUp(seat, setup)) return upCommand([], up, setup);
  const port = localPort(seat.address);
  if (port === undefined) return undefined;
  if (isCoordinator(seat))
    return seat.found.is === "silent" ? server("runtime", ["serve", "--port", port, ...clusterFile], setup) : undefined;
  // The directory of an old copy looks like the right one.
  return seat.found.is === "old" ? undefined : nodeCommand(seat, [], setup);
}

export function coordinatorInstruction(step: StepOf<"start coordinator">, setup: Setup): Instruction {
  const { via, address = "", mayHang, usesEtcd } = step;
  const text = mayHang
    ? `if the coordinator at ${address} is suspended or hangs, stop it. Then start one`
    : "start one";
  if (setup.up) return { text, commands: [upCommand([], setup.up, setup)] };
  if (usesEtcd) return { text: `${text}, with the --state of this cluster`, commands: [] };
  if (localPort(via) === undefined) return { text: `${text} as usual, with --join ${via}`, commands: [] };
  const port = localPort(address);
  const args = ["serve", ...(port === undefined ? [] : ["--port", port]), "--join", via, ...setup.clusterFile];
  return { text, commands: [server("runtime", args, setup)] };
}

export function switchInstruction({ via, file }: StepOf<"switch cluster">, setup: Setup): Instruction {
  const commands = [moveAwayCommand(file), server("runtime", ["serve", "--join", via], setup)];
  return { text: "if your data is there, stop this coordinator, and start one for that cluster", commands };
}

export function moveAwayCommand(clusterFile: string): string {
  return `mv ${shellWord(clusterFile)} ${shellWord(`${clusterFile}.unused`)}`;
}

export function joinInstruction(step: StepOf<"join">, setup: Setup): Instruction {
  const { seat, node, members } = step;
  const { up } = setup;
  const text = "replace it with an empty node, which the others fill";
  if (up && isOfUp(seat, setup)) {
    const start = upCommand(["--nodes", String(members)], up, setup);
    if (seat.found.is === "blank" || !directoryOfUp(seat, up, setup)) return { text, commands: [start] };
    const directory = `${up.directory}/${seat.id}`;
    const aside = `${up.directory}-${seat.id}-${seat.incarnation?.slice(0, 8) ?? ""}`;
    const move = inProject(`mv ${shellWord(directory)} ${shellWord(aside)}`, up);
    return { text: `move its files aside, and ${text}`, commands: [move, start] };
  }
  const added = newNodeInstruction([node], step, setup, seat);
  const removal = node.address === undefined ? [] : [operatorCommand(["removenode", node.id], setup)];
  return { text: text + added.text, commands: [...removal, ...added.commands] };
}

export function addInstruction(step: StepOf<"add">, setup: Setup): Instruction {
  const { nodes, members } = step;
  const { up } = setup;
  const text = nodes.length === 1 ? "add a node" : `add ${nodes.length} nodes`;
  if (!up) {
    const added = newNodeInstruction(nodes, step, setup);
    return { text: text + added.text, commands: added.commands };
  }
  const stop = up.isStore ? [inProject(setup.command("runtime", ["down"]), up)] : [];
  return { text, commands: [...stop, upCommand(["--nodes", String(members)], up, setup)] };
}

/**
 * A new node gets a port whose default directory is unused, so that it touches no files.
 * @param before The member that it replaces. Its port is taken again if that is free.
 */
function newNodeInstruction(nodes: readonly NewNode[], growth: Growth, setup: Setup, before?: Seat): Instruction {
  const isRefused = before?.found.is === "silent" && before.found.why.reason === "refused";
  const ports = vacantPorts(growth, setup, isRefused ? localPort(before.address) : undefined);
  const isHere = localPort(growth.via) !== undefined;
  const commands: string[] = [];
  const elsewhere: string[] = [];
  for (const { id, address, weight, zone } of nodes) {
    const weighted = weight === undefined ? [] : ["--weight", String(weight)];
    const options = ["--id", id, ...weighted, ...(zone === undefined ? [] : ["--zone", zone]), "--join", growth.via];
    if (address !== undefined) commands.push(operatorCommand(["addnode", id, address, ...weighted], setup));
    else if (isHere) commands.push(server("node_server", [String(ports.next().value), ...options], setup));
    else elsewhere.push(`\`${options.join(" ")}\``);
  }
  return { text: elsewhere.length === 0 ? "" : `. Start it with ${elsewhere.join(", and one with ")}`, commands };
}

function* vacantPorts({ taken }: Growth, { directories }: Setup, first: string | undefined): Generator<number, 0> {
  const isVacant = (port: number): boolean => !directories.some((directory) => directory.port === port);
  if (first !== undefined && isVacant(Number(first))) yield Number(first);
  const highest = Math.max(...taken.map((address) => Number(localPort(address) ?? 0)));
  for (let port = highest + 1; port <= PORT_MAX; port++) if (isVacant(port)) yield port;
  return 0;
}

export function oldDataInstruction({ seats }: StepOf<"accept old data">, setup: Setup): Instruction {
  const { up } = setup;
  const then = "Run `repair` before you add a node or start your applications";
  if (up && seats.every((seat) => isOfUp(seat, setup)))
    return { text: `accept the old data. ${then}`, commands: [upCommand(["--accept-old-data"], up, setup)] };
  const commands = seats.flatMap((seat) => nodeCommand(seat, ["--accept-old-data"], setup) ?? []);
  const text = `stop ${namesOf(seats)}, and start ${seats.length === 1 ? "it" : "them"} once with --accept-old-data`;
  return { text: `${text}. ${then}`, commands };
}

export function recoverInstruction({ via, coordinator }: StepOf<"recover">, setup: Setup): Instruction {
  const where = [...(setup.up ? [] : ["--join", via]), ...(coordinator === undefined ? [] : ["--join", coordinator])];
  const commands = [setup.command("runtime", ["recover", "--unsafe", ...where])];
  return { text: "let the remaining voters decide alone", commands };
}

export function giveUpInstruction({ seats }: StepOf<"give up">, setup: Setup): Instruction {
  const removals = seats.map(({ id }) => operatorCommand(["removenode", id, "--force"], setup));
  return {
    text: seats.length === 1 ? `give up ${namesOf(seats)}` : `give up ${namesOf(seats)} together`,
    commands: removals.map((removal, index) => (index < removals.length - 1 ? `${removal} &` : removal)),
  };
}

export function operatorCommand(args: readonly string[], setup: Setup): string {
  return setup.command("runtime", [...args, ...setup.connect]);
}

/** Undefined unless exactly one directory here can be that of the node. */
function nodeCommand(seat: Seat, options: readonly string[], setup: Setup): string | undefined {
  const port = localPort(seat.address);
  if (port === undefined) return undefined;
  const [directory, other] = directoriesOf(seat, setup);
  if (!directory || other) return undefined;
  const where = directory.port === Number(port) ? [] : ["--data-dir", directory.path];
  return server("node_server", [port, ...where, ...options], setup);
}

/** Those with its disk. If only its address is known: the default directory of that port. */
export function directoriesOf({ id, address, incarnation }: Seat, { directories }: Setup): NodeDirectory[] {
  return directories.filter((one) =>
    id === "" ? one.port === Number(localPort(address)) : one.incarnation === incarnation,
  );
}

function directoryOfUp({ id }: Seat, up: UpSetup, { directories }: Setup): NodeDirectory | undefined {
  return directories.find(({ path }) => path.endsWith(`${up.directory}/${id}`));
}

function server(program: "runtime" | "node_server", args: readonly string[], setup: Setup): string {
  return `${setup.command(program, args)} &`;
}

/** A node of `up` may have been replaced by one with its id that is started by hand. */
function isOfUp(seat: Seat, setup: Setup): boolean {
  if (seat.id === "" || isCoordinator(seat)) return true;
  const isByHand = directoriesOf(seat, setup).some(({ port }) => port === Number(localPort(seat.address)));
  return !isByHand && setup.up?.nodes.includes(seat.id) === true;
}

function upCommand(args: readonly string[], up: UpSetup, setup: Setup): string {
  return inProject(setup.command("runtime", ["up", "--detach", ...args]), up);
}

function inProject(command: string, { project }: UpSetup): string {
  return project === "" ? command : `(cd ${shellWord(project)} && ${command})`;
}

/** The port of an address at which a process listens without `--host`. */
function localPort(address: string): string | undefined {
  return /^(?:127\.0\.0\.1|localhost):\d+$/.test(address) ? String(parseAddress(address).port) : undefined;
}
