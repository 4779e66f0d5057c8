// The output of `status`, `nodes`, `ring` and `slowlog`.
//
// `status` answers an operator's questions in order: which coordinator leads, does every voter
// answer, is any slot under-replicated. Problems are shown in yellow or red.

import { majority } from "../../shared/model/cluster-state.ts";
import { isEmbeddedAddress, shownAddresses } from "../../shared/model/embedded-address.ts";
import { secretText } from "../../shared/model/secret-problems.ts";
import { slowLimits, slownessText } from "../../shared/metrics/node-stalls.ts";
import type { CallerFields, SlowOperation } from "../../shared/protocol/answers/slowlog.ts";
import type { NodeState, NodeStatus, StatusAnswer } from "../../shared/protocol/answers/status.ts";
import type { RingAnswer } from "../../shared/protocol/answers/placement.ts";
import { operationLines } from "./operations.ts";
import {
  breakLines,
  countOf,
  durationText,
  escaped,
  safeKey,
  safeText,
  shareText,
  sizeText,
  type Style,
  tableLines,
  tableWithNotes,
  truncate,
} from "./text.ts";
import type { Explanation } from "../diagnosis/explain.ts";
import { problemLines } from "./problems.ts";

export const NO_NODES = "There are no nodes yet. Start one with ./node_server 5001, then: addnode A 5001";

export function statusLines(
  answer: StatusAnswer,
  style: Style,
  problems: readonly Explanation[] = [],
): readonly string[] {
  if (answer.role === "new") return [NO_NODES];
  const open = answer.operations.filter(({ endedAgoMs }) => endedAgoMs === undefined);
  // A leader of 0.11 names no problems, but has a sentence at each node.
  const nodes = problems.length === 0 ? answer.nodes : answer.nodes.map(({ problem: _, ...node }) => node);
  const parts = [
    nodes.length === 0 ? [] : nodeLines(nodes, style),
    open.length === 0 ? [] : operationLines(open, style),
    problemLines(problems, style),
  ];
  return [...headLines(answer, style), ...parts.flatMap((lines) => (lines.length === 0 ? [] : ["", ...lines]))];
}

const SORTED = "sorted within each partition, as in orders:ann~1, orders:ann~2";
const NOT_SORTED = "in no order, because an older version has created this cluster";

function headLines(answer: StatusAnswer, style: Style): readonly string[] {
  return [
    `Cluster   ${answer.cluster ?? "-"}`,
    ...leadershipLines(answer, style),
    ...versionLines(answer, style),
    `Copies    ${copiesText(answer, style)}`,
    ...diskLines(answer.nodes),
    ...scrubLines(answer.nodes, style),
    ...answer.nodes.flatMap(repairedLines),
    ...keptLines(answer, style),
    ...(answer.purgeProblem === undefined ? [] : warningLines("Purge", answer.purgeProblem, style)),
    ...purgeDelayLines(answer, style),
    ...(answer.sortsKeys === undefined ? [] : [`Keys      ${answer.sortsKeys ? SORTED : NOT_SORTED}`]),
    ...(answer.followers ?? []).map(
      ({ name, behindMs }) =>
        `Follower  ${safeText(name)} ${behindMs === 0 ? "(up to date)" : style.yellow(`(${durationText(behindMs)} behind)`)}`,
    ),
    ...(answer.clocks === undefined ? [] : [`Clocks    ${style.yellow(answer.clocks)}`]),
    ...(answer.zoneProblem === undefined ? [] : warningLines("Zones", answer.zoneProblem, style)),
    ...(answer.balance === undefined ? [] : [`Balance   ${style.yellow(safeText(answer.balance))}`]),
    ...certificateLines(answer, style),
    ...(answer.secretProblems ?? []).flatMap((one) => warningLines("Secrets", escaped(secretText(one)), style)),
  ];
}

/** An unknown version is no difference, or every dead node would look like an upgrade. */
export function versionsDiffer({ coordinatorVersions = [], nodes }: StatusAnswer): boolean {
  return new Set([...coordinatorVersions, ...nodes].flatMap(({ version }) => version ?? [])).size > 1;
}

/** The members of each version, oldest first. Empty unless the versions differ. */
export function versionLines(answer: StatusAnswer, style: Style): readonly string[] {
  if (!versionsDiffer(answer)) return [];
  const { coordinatorVersions = [], nodes } = answer;
  const members = new Map<string, string[]>();
  for (const member of [...coordinatorVersions, ...nodes]) {
    const version = member.version ?? "unknown";
    const name = "id" in member ? member.id : `${member.role} ${shownAddresses(member.address)}`;
    members.set(version, [...(members.get(version) ?? []), name]);
  }
  const lines = [...members]
    .toSorted(([a], [b]) => a.localeCompare(b, "en", { numeric: true }))
    .map(([version, names]) => escaped(`${version}: ${names.join(", ")}`));
  return warningLines("Versions", lines.join("\n"), style);
}

function keptLines({ nodes }: StatusAnswer, style: Style): readonly string[] {
  const folders = nodes.flatMap(({ id, keptFolders = [] }) => keptFolders.map((folder) => `${id}: ${folder}`));
  if (folders.length === 0) return [];
  const advice = 'Delete them if no key is missing. Otherwise see "Read kept files" in docs/failures.md';
  return warningLines("Old files", [...folders.map((line) => escaped(line)), advice].join("\n"), style);
}

function purgeDelayLines({ purgeDelay }: StatusAnswer, style: Style): readonly string[] {
  if (!purgeDelay) return [];
  const { by, delayedMs, limitMs } = purgeDelay;
  const text = `waits for ${escaped(by)} (${durationText(delayedMs)} of at most ${limitMs / 3_600_000} h)`;
  return warningLines("Purge", text, style);
}

function leadershipLines(answer: StatusAnswer, style: Style): readonly string[] {
  const since = answer.leader === undefined ? "" : ` for ${durationText(answer.leader.sinceMs)}`;
  if (isEmbeddedAddress(answer.leader?.address))
    return [`Store     ${style.green("open in an application")}${since}, epoch ${answer.epoch}`];
  const leader = answer.leader === undefined ? style.red("none") : style.green(answer.leader.address) + since;
  return [
    `Leader    ${leader}, epoch ${answer.epoch}`,
    `Standbys  ${answer.standbys.length === 0 ? "none" : answer.standbys.join(", ")}`,
    ...(answer.standbyProblem === undefined ? [] : warningLines("", escaped(answer.standbyProblem), style)),
    `Voters    ${voterText(answer, style)}`,
  ];
}

/** Each line names the node that is worst off. The one with the least free space refuses writes first. */
function diskLines(nodes: readonly NodeStatus[]): readonly string[] {
  const worst = (
    rankOf: (node: NodeStatus) => number | undefined,
    fact: (node: NodeStatus) => string,
    what: string,
  ): string[] => {
    const known = nodes.filter((node) => rankOf(node) !== undefined);
    const [first] = known.toSorted((a, b) => (rankOf(b) ?? 0) - (rankOf(a) ?? 0));
    return first ? [`${fact(first)} on ${first.id}${known.length > 1 ? `, which has the ${what}` : ""}`] : [];
  };
  return [
    ...worst(
      ({ diskFreeBytes: free }) => free && -free,
      ({ diskFreeBytes = 0 }) => `Disk      ${sizeText(diskFreeBytes)} free`,
      "least",
    ),
    ...worst(
      ({ tableBytes }) => tableBytes,
      (node) => `Table     ${tableText(node)}`,
      "largest",
    ),
    ...(nodes.some(exceedsTable) ? [`          ${IN_LOG}`] : []),
    ...worst(
      ({ tombstones }) => tombstones,
      ({ tombstones = 0 }) => `Deleted   ${countOf(tombstones, "tombstone")}`,
      "most",
    ),
  ];
}

function nodeProblemLines({ id, problem }: NodeStatus): readonly string[] {
  return problem === undefined ? [] : breakLines(escaped(`${id}: ${problem}`), FACT_COLUMNS).split("\n");
}

const REPAIRED_SHOWN_MS = 7 * 86_400_000;

function repairedLines({ id, damage, damageFoundAgoMs: ageMs = Infinity }: NodeStatus): readonly string[] {
  if (damage !== undefined || ageMs > REPAIRED_SHOWN_MS) return [];
  return [`          ${id} found damage ${durationText(ageMs)} ago: check its disk`];
}

/** Names the damaged nodes, or else the one whose last scrub is the oldest. */
function scrubLines(nodes: readonly NodeStatus[], style: Style): readonly string[] {
  const damaged = nodes.filter(({ damage }) => damage !== undefined).map(({ id }) => id);
  if (damaged.length > 0) return [`Scrub     ${style.red(`damage on ${damaged.join(", ")}`)}`];
  const known = nodes.filter(({ tableBytes }) => tableBytes !== undefined);
  const ageOf = ({ scrubbedAgoMs = Number.MAX_VALUE }: NodeStatus): number => scrubbedAgoMs;
  const [oldest] = known.toSorted((a, b) => ageOf(b) - ageOf(a));
  if (oldest?.scrubbedAgoMs === undefined) return oldest ? [`Scrub     none has finished yet on ${oldest.id}`] : [];
  return [
    `Scrub     no damage; ${scrubText(oldest)} on ${oldest.id}${known.length > 1 ? ", which has the oldest" : ""}`,
  ];
}

function scrubText({ scrubbedAgoMs }: NodeStatus): string {
  return scrubbedAgoMs === undefined ? "none has finished yet" : `finished ${durationText(scrubbedAgoMs)} ago`;
}

const IN_LOG = "recent writes are only in the log";

/** Whether its table looks too small for its keys. */
function exceedsTable({ bytes, tableUsedBytes = Infinity }: NodeStatus): boolean {
  return (bytes ?? 0) > tableUsedBytes;
}

function tableText({ tableBytes = 0, tableUsedBytes = 0 }: NodeStatus): string {
  return `${sizeText(tableUsedBytes)} of ${sizeText(tableBytes)} in use`;
}

/** What is left of 80 columns beside a label. */
const FACT_COLUMNS = 70;

function warningLines(label: string, problem: string, style: Pick<Style, "yellow">): readonly string[] {
  const lines = breakLines(problem, FACT_COLUMNS).split("\n");
  return lines.map((line, at) => (at === 0 ? label : "").padEnd(10) + style.yellow(line));
}

/** The problems, or else the next expiry. */
function certificateLines({ certificates = [], certificateProblem }: StatusAnswer, style: Style): readonly string[] {
  const [first] = certificates;
  if (first === undefined) return [];
  if (certificateProblem === undefined)
    return [`TLS       the next certificate expires in ${durationText(first.expiresInMs)}`];
  const paint = first.expiresInMs < 0 ? style.red : style.yellow;
  return warningLines("TLS", escaped(certificateProblem), { yellow: paint });
}

function lacksMajority({ voters }: StatusAnswer): boolean {
  return voters.length > 0 && voters.filter(({ answers }) => answers).length < majority(voters.length);
}

function voterText(answer: StatusAnswer, style: Style): string {
  const silent = answer.voters.filter((voter) => !voter.answers);
  const all = answer.voters.map((voter) => voter.id).join(", ");
  if (answer.stateAt) return `none; ${placeText(answer.stateAt, style)} stores the cluster state`;
  if (answer.voters.length === 0) return "none";
  if (silent.length === 0) return `${all} (all answer)`;
  const needed = majority(answer.voters.length);
  const answering = answer.voters.length - silent.length;
  const names = silent.map((voter) => voter.id).join(", ");
  const paint = lacksMajority(answer) ? style.red : style.yellow;
  return `${all} ${paint(`(no answer from ${names}; ${answering} of the ${needed} needed)`)}`;
}

function placeText(at: NonNullable<StatusAnswer["stateAt"]>, style: Style): string {
  const { place, answers, problem = "it does not answer" } = at;
  return answers ? place : `${place} ${style.yellow(`(changes must wait: ${problem})`)}`;
}

function copiesText(answer: StatusAnswer, style: Style): string {
  const { copies, rf, underReplicatedSlots: short } = answer;
  const wanted = copies === rf ? `${rf} of each key` : `${copies} of each key, ${rf} wanted`;
  const problems = [
    ...(short > 0 ? [style.yellow(`${countOf(short, "slot")} under-replicated`)] : []),
    ...liveText(answer, style),
  ];
  return [wanted, ...(problems.length > 0 ? problems : ["every slot has them"])].join("; ");
}

/** For example `live: 3 in 1024 slots, 2 in 2048`. Empty if all copies are on nodes that are up. */
function liveText({ copies, slotsByLiveCopies }: StatusAnswer, style: Style): readonly string[] {
  const classes = slotsByLiveCopies.map((slots, live) => ({ slots, live })).filter(({ slots }) => slots > 0);
  const fewest = classes[0]?.live ?? copies;
  if (fewest >= copies) return [];
  const parts = classes
    .toReversed()
    .map(({ slots, live }, at) => `${live} in ${at === 0 ? countOf(slots, "slot") : slots}`);
  const paint = fewest < majority(copies) ? style.red : style.yellow;
  return [paint(`live: ${parts.join(", ")}`)];
}

/** A node that is silent for this long is shown in yellow. There are five heartbeats a second. */
const SILENT_MS = 1_000;

/** The columns of `nodes`, for its help. */
export const NODE_COLUMNS = [
  "slots   how many of the 4096 slots the node has a copy of",
  "keys    keys on the node",
  "heard   time since its last answer",
  "loop    longest pause of its process in the last 10 s",
  "disk    slowest disk write in the last 10 s",
  "zone    its failure domain, if nodes were started with --zone",
  "Delays are yellow from 250 ms, or from 50 ms if most nodes are much faster.",
] as const;

/** The table of nodes, and their problems below it. */
export function nodeLines(nodes: readonly NodeStatus[], style: Style): readonly string[] {
  const titles = ["node", "address", "state", ">slots", ">keys", ">bytes", ">heard", ">loop", ">disk"];
  // The zone comes last, so that the other columns have the same place in every cluster.
  const hasZones = nodes.some(({ zone }) => zone !== undefined);
  const limits = slowLimits(nodes);
  const marked = (ms: number | null, limitMs: number): string => {
    const text = ms === null ? "?" : durationText(ms);
    return ms === null || ms >= limitMs ? style.yellow(text) : text;
  };
  const rows = nodes.map((node) => [
    node.id,
    shownAddresses(node.address),
    stateText(node.state, style) + (node.diskFull ? `, ${style.red("disk full")}` : ""),
    String(node.slots),
    keysText(node),
    node.bytes === null ? "?" : sizeText(node.bytes),
    marked(node.lastHeardMs, SILENT_MS),
    marked(node.eventLoopDelayMs, limits.eventLoopDelayMs),
    marked(node.diskDelayMs, limits.diskDelayMs),
    ...(hasZones ? [node.zone ?? style.yellow("none")] : []),
  ]);
  const problems = nodes.flatMap((node) => {
    const { id, eventLoopDelayMs, diskDelayMs, missed, behindMs } = node;
    const slowness = slownessText({ eventLoopDelayMs: eventLoopDelayMs ?? 0, diskDelayMs: diskDelayMs ?? 0 }, limits);
    return [
      ...nodeProblemLines(node).map((line) => style.yellow(line)),
      ...(behindMs === null ? [] : [(missed > 0 ? style.yellow : String)(`${id} is behind: ${lagText(node)}`)]),
      ...(slowness === undefined ? [] : [style.yellow(`${id} is slow: ${slowness}`)]),
    ];
  });
  return [...tableLines(hasZones ? [...titles, "zone"] : titles, rows, style), ...problems];
}

/** A question mark if the node does not answer. */
export function keysText({ keys, counting }: NodeStatus): string {
  return keys === null ? "?" : counting === true ? `${keys} or fewer` : String(keys);
}

/** The output of `status <id>`. */
export function nodeDetailLines(node: NodeStatus, style: Style, { showsVersion = false } = {}): readonly string[] {
  const facts: readonly (readonly [string, string])[] = [
    ["Node", `${style.bold(node.id)} (${shownAddresses(node.address)})`],
    ["State", stateText(node.state, style)],
    ...(node.problem === undefined ? [] : [["Problem", style.yellow(escaped(node.problem))] as const]),
    ...(showsVersion ? [["Version", escaped(node.version ?? "unknown")] as const] : []),
    ["Voter", node.voter ? "yes" : "no"],
    ["Weight", String(node.weight)],
    ...(node.zone === undefined ? [] : [["Zone", node.zone] as const]),
    ["Slots", `${node.slots}, ${shareText(node.share)} of all copies`],
    ["Keys", keysText(node)],
    ["Bytes", node.bytes === null ? "?" : sizeText(node.bytes)],
    ...(node.tombstones === undefined ? [] : [["Tombstones", String(node.tombstones)] as const]),
    ...(node.tableBytes === undefined
      ? []
      : ([
          ["Table", tableText(node) + (exceedsTable(node) ? `; ${IN_LOG}` : "")],
          ["Scrub", scrubText(node)],
        ] as const)),
    ["Heartbeat", node.lastHeardMs === null ? "none under this leader" : `${durationText(node.lastHeardMs)} ago`],
    ["Event loop", `paused for up to ${orUnknown(node.eventLoopDelayMs)} in the last 10 s`],
    ["Disk", node.diskFull ? style.red("full, so it refuses writes") : "has space"],
    ...(node.diskFreeBytes === undefined ? [] : [["Disk free", sizeText(node.diskFreeBytes)] as const]),
    ["Disk writes", `took up to ${orUnknown(node.diskDelayMs)} in the last 10 s`],
    ["In sync", syncText(node)],
    ["Incarnation", node.incarnation],
  ];
  return facts.map(([name, fact]) => `${name.padEnd(12)}${fact}`);
}

function lagText({ missed, unchecked }: NodeStatus): string {
  const missedText = missed > 0 ? `${countOf(missed, "slot")} missed writes` : "";
  const uncheckedText = unchecked > 0 ? `${countOf(unchecked, "slot")} not compared yet` : "";
  return [missedText, uncheckedText].filter((text) => text !== "").join(", ");
}

function syncText(node: NodeStatus): string {
  return node.behindMs === null ? "yes" : `no, for ${durationText(node.behindMs)}: ${lagText(node)}`;
}

function orUnknown(ms: number | null): string {
  return ms === null ? "?" : durationText(ms);
}

function stateText(state: NodeState, style: Style): string {
  switch (state) {
    case "up":
      return style.green(state);
    case "down":
      return style.red(state);
    case "suspect":
      return style.yellow(state);
    case "joining":
    case "draining":
      return style.cyan(state);
  }
}

const HEIGHTS = [" ", "▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"] as const;
const CELLS_MIN = 16;
const CELLS_MAX = 128;
/** Width of the numbers to the right of the cells. */
const NUMBERS_WIDTH = 27;

interface Row {
  readonly id: string;
  readonly slots: number;
  readonly first: number;
  /** How many slots of each cell the node has. */
  readonly cells: readonly number[];
}

/**
 * Draws the slots 0 to 4095 from left to right, with a row for each node:
 *
 *   A     |▅▆▅▅▆▅▅▆▅▅|   2730    33.3%   1365
 *
 * A cell stands for several slots. Its height shows how many of them the node has, compared to the
 * fullest cell. If every node has every slot, the cells show where the node is the preferred
 * replica.
 */
export function ringLines(
  ring: Pick<RingAnswer, "rf" | "members" | "slots">,
  options: { readonly columns: number; readonly style: Style },
): readonly string[] {
  if (ring.members.length === 0) return [NO_NODES];
  if (isEmbeddedAddress(ring.members[0]?.address))
    return ["An embedded store has no ring: its one node has every key."];
  const { style } = options;
  const idWidth = Math.max(4, ...ring.members.map((member) => member.id.length));
  const available = options.columns - idWidth - NUMBERS_WIDTH;
  const cells = Math.max(CELLS_MIN, Math.min(CELLS_MAX, available));
  const preferredOnly = ring.slots.every((members) => members.length === ring.members.length);
  const rows = ringRows(ring, cells, preferredOnly);
  const fullest = Math.max(1, ...rows.flatMap((row) => row.cells));
  const placements = rows.reduce((sum, row) => sum + row.slots, 0);
  return [
    titleLine(ring, idWidth, cells, style),
    ...rows.map((row) => {
      const strip = row.cells.map((count) => HEIGHTS[Math.ceil((count * 8) / fullest)]).join("");
      const share = shareText(placements === 0 ? 0 : row.slots / placements);
      const figures = `${String(row.slots).padStart(5)}  ${share.padStart(7)}  ${String(row.first).padStart(5)}`;
      return `${row.id.padEnd(idWidth)}  |${style.cyan(strip)}|  ${figures}`;
    }),
    style.dim(legend({ fullest, slotsPerCell: ring.slots.length / cells, preferredOnly })),
  ];
}

function titleLine(ring: Pick<RingAnswer, "rf" | "slots">, idWidth: number, cells: number, style: Style): string {
  const last = String(ring.slots.length - 1);
  const strip = ` 0${" ".repeat(Math.max(1, cells - 1 - last.length))}${last} `;
  return style.dim(`${"node".padEnd(idWidth)}  ${strip}  slots    share  first`);
}

function ringRows(ring: Pick<RingAnswer, "members" | "slots">, cells: number, preferredOnly: boolean): readonly Row[] {
  const rows = ring.members.map((member) => ({
    id: member.id as string,
    slots: 0,
    first: 0,
    cells: Array.from({ length: cells }, () => 0),
  }));
  ring.slots.forEach((members, slot) => {
    const cell = Math.floor((slot * cells) / ring.slots.length);
    members.forEach((member, place) => {
      const row = rows[member];
      if (row === undefined) return;
      row.slots++;
      if (place === 0) row.first++;
      if (place === 0 || !preferredOnly) row.cells[cell] = (row.cells[cell] as number) + 1;
    });
  });
  return rows;
}

function legend(facts: {
  readonly fullest: number;
  readonly slotsPerCell: number;
  readonly preferredOnly: boolean;
}): string {
  const cell = `█: ${facts.fullest} of ${Math.round(facts.slotsPerCell)} slots`;
  if (facts.preferredOnly) return `Every node has every slot. Shown: where it is asked first. ${cell}`;
  return `slots: copies on the node. first: where it is asked first. ${cell}`;
}

/** Only these are shown. `--json` has all operations. */
const SLOW_OPERATIONS_SHOWN = 20;
const NODES_CHARS_MAX = 12;

/** Such as `shop/1 web-3`. Empty for an operator who has given no name. */
export function callerText({ app, token, name }: CallerFields): string {
  const parts = [...(app === undefined ? [] : [`${app}/${token}`]), ...(name === undefined ? [] : [name])];
  return parts.map(safeText).join(" ");
}

export function slowLines(
  operations: readonly SlowOperation[],
  { style, columns: width }: { readonly style: Style; readonly columns: number },
): readonly string[] {
  if (operations.length === 0) return ["No operation has taken 100 ms or longer since this leader was elected."];
  const titles = [">ago", "op", ">total", ">queued", ">replicas", "slowest", "result", "key"];
  const rows = operations
    .slice(0, SLOW_OPERATIONS_SHOWN)
    .map((one) => [
      durationText(one.agoMs),
      one.op,
      ...[one.totalMs, one.queuedMs, one.replicasMs].map((ms) => (ms === undefined ? "?" : durationText(ms))),
      truncate((one.slowest ?? []).join(", "), NODES_CHARS_MAX),
      one.result,
      safeKey(one.key),
    ]);
  const who = { title: "who", notes: operations.slice(0, rows.length).map(callerText) };
  const more = operations.length - rows.length;
  return [
    ...tableWithNotes(titles, rows, who, { style, columns: width }),
    ...(more > 0 ? [style.dim(`${more} more: slowlog --json`)] : []),
    ...slowestNodesLine(operations),
  ];
}

/** For example `Waited for: B in 120 of 128 operations, C in 3`. */
function slowestNodesLine(operations: readonly SlowOperation[]): readonly string[] {
  const counts = new Map<string, number>();
  for (const { slowest = [] } of operations) for (const id of slowest) counts.set(id, (counts.get(id) ?? 0) + 1);
  if (counts.size === 0) return [];
  const [first, ...rest] = [...counts].sort(([, a], [, b]) => b - a);
  const others = rest.slice(0, 4).map(([id, count]) => `, ${id} in ${count}`);
  return [`Waited for: ${first?.[0]} in ${first?.[1]} of ${countOf(operations.length, "operation")}${others.join("")}`];
}
