// Commands that change the topology or the leader: addnode, removenode, setreplica, plan, ops,
// cancel, repair, recover and stepdown.
//
// The shell shows the progress of such a change, but the leader runs it, so it continues if the
// shell exits.

import { PACE_DEFAULT, PACE_MAX, WEIGHT_MAX } from "../../../shared/limits.ts";
import type { TopologyChange } from "../../../shared/protocol/client-messages.ts";
import type { PlanAnswer, ProgressAnswer } from "../../../shared/protocol/answers/rebalance.ts";
import type { RepairAnswer } from "../../../shared/protocol/answers/repair.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import type { Arguments, CommandSpec, Reply, ShellContext } from "../command.ts";
import { UsageError } from "../failure.ts";
import { operationLines, summaryLines } from "../operations.ts";
import { required, withoutId } from "../parse.ts";
import { countOf, durationText, safeText, sizeText, tableLines, truncate } from "../text.ts";

export const ADDNODE: CommandSpec = {
  name: "addnode",
  group: "cluster",
  args: [
    { name: "id", kind: "newnode" },
    { name: "address", kind: "address" },
  ],
  options: [{ name: "weight", value: "w", help: `share of the data, compared to other nodes; up to ${WEIGHT_MAX}` }],
  help: "add a storage node and rebalance",
  details: ["Start the node first: ./node_server <port>. Clients can work all the time."],
  examples: ["addnode A 5001", "addnode B 10.0.0.2:5001 --weight 2"],
  writes: true,
  checkWith: () => "ops",
  change: (context, args) => {
    const weight = weightOf(args);
    const node = required(args, "id") as NodeId;
    const address = context.address(required(args, "address"));
    return { op: "addnode", node, address, ...(weight === undefined ? {} : { weight }) };
  },
  run: async (context, args) => {
    const id = required(args, "id");
    const address = context.address(required(args, "address"));
    const started = [`Node added: ${id} (${address})`, `Rebalancing after adding node ${id}...`];
    return await change(context, { command: ADDNODE, args, started });
  },
};

export const REMOVENODE: CommandSpec = {
  name: "removenode",
  group: "cluster",
  args: [{ name: "id", kind: "node" }],
  options: [{ name: "force", help: "it is permanently lost: use the remaining copies" }],
  help: "remove a storage node and rebalance",
  details: ["Also works for a dead node: its data is copied from the other replicas."],
  examples: ["removenode A", "plan removenode A"],
  writes: true,
  checkWith: () => "ops",
  change: (_context, args) => {
    const force = args.options["force"] !== undefined;
    return { op: "removenode", node: required(args, "id") as NodeId, ...(force ? { force } : {}) };
  },
  run: async (context, args) => {
    const id = required(args, "id");
    const started = [`Rebalancing before removing node ${id}...`];
    const reply = await change(context, { command: REMOVENODE, args, started, ended: `Node removed: ${id}` });
    return reply.status === undefined ? { ...reply, notes: ["If it still runs, stop its process."] } : reply;
  },
};

export const SETREPLICA: CommandSpec = {
  name: "setreplica",
  group: "cluster",
  args: [{ name: "N", kind: "copies" }],
  help: "set the replication factor (copies of each key)",
  details: ["If there are not enough nodes yet, the other copies follow when you add some."],
  examples: ["setreplica 2"],
  writes: true,
  checkWith: () => "ops",
  change: (_context, args) => ({ op: "setreplica", rf: Number(required(args, "N")) }),
  run: async (context, args) => {
    const started = [`[Coordinator] Replica set to ${required(args, "N")}`];
    return await change(context, { command: SETREPLICA, args, started });
  },
};

export const PLAN: CommandSpec = {
  name: "plan",
  group: "cluster",
  args: [{ name: "change", kind: "change" }],
  help: "show what a change would move, without doing it",
  details: ["Works with addnode, removenode and setreplica."],
  examples: ["plan addnode D 5004", "plan removenode A", "plan setreplica 2"],
  run: async (context, args) => {
    const { nested } = args;
    const planned = nested?.command.change?.(context, nested.args);
    if (planned === undefined) throw new UsageError("plan needs a command");
    const answer = await context.call<"plan">({ op: "plan", change: planned });
    return { lines: planLines(context, answer), json: withoutId(answer) };
  },
};

export const REPAIR: CommandSpec = {
  name: "repair",
  group: "cluster",
  args: [{ name: "id", kind: "node", optional: true }],
  help: "compare all replicas, and repair differences",
  details: [
    "Anti-entropy also does this in the background. Clients are not affected.",
    "It does not search the disks for damage: verify does.",
  ],
  examples: ["repair", "repair A"],
  writes: true,
  checkWith: () => "nodes",
  run: async (context, args) => {
    const node = args.words["id"];
    const message = { op: "repair" as const, ...(node !== undefined && { node: node as NodeId }) };
    const answer = await context.call<"repair">(message);
    return {
      lines: repairLines(answer, context),
      json: withoutId(answer),
      status: answer.slotsLeft > 0 || answer.nodesLeft || answer.nodesDamaged ? 1 : 0,
    };
  },
};

function repairLines(answer: RepairAnswer, { style }: ShellContext): readonly string[] {
  const { slotsCompared, slotsDifferent, keysRepaired, slotsLeft, nodesLeft, nodesDamaged } = answer;
  const differences =
    slotsDifferent === 0
      ? "no differences"
      : `${countOf(slotsDifferent, "slot")} differed, ${countOf(keysRepaired, "key")} repaired`;
  const left = `${countOf(slotsLeft, "slot")} not checked: nodes are down or data is moving. Try again later.`;
  return [
    ...(slotsCompared === 0 && slotsLeft > 0 ? [] : [`Compared ${countOf(slotsCompared, "slot")}: ${differences}.`]),
    ...(slotsLeft === 0 ? [] : [style.yellow(left)]),
    ...(nodesLeft ? [style.yellow(`Not compared, because they do not answer: ${nodesLeft.join(", ")}.`)] : []),
    ...(nodesDamaged
      ? [style.red(`Damaged on disk, which repair cannot mend: ${nodesDamaged.join(", ")}. Run verify.`)]
      : []),
  ];
}

export const STEPDOWN: CommandSpec = {
  name: "stepdown",
  group: "cluster",
  args: [],
  help: "hand over the leadership to a standby",
  details: ["For planned work on the leader's machine. Operations wait; none fails."],
  examples: ["stepdown"],
  writes: true,
  checkWith: () => "status",
  run: async (context) => {
    const answer = await context.call<"stepdown">({ op: "stepdown" });
    return { lines: [`The leader is now ${safeText(answer.leader)}.`], json: withoutId(answer) };
  },
};

export const RECOVER: CommandSpec = {
  name: "recover",
  group: "cluster",
  args: [],
  options: [{ name: "unsafe", help: "required, because data may be lost" }],
  help: "after the majority of the voters is lost for good",
  details: ["Run it in a terminal: ./runtime recover --unsafe"],
  examples: ["recover --unsafe"],
  run: () => {
    const hint = "run it in a terminal: ./runtime recover --unsafe";
    return Promise.reject(new UsageError("recover does not work in a shell", { hint }));
  },
};

export const OPS: CommandSpec = {
  name: "ops",
  group: "cluster",
  args: [],
  options: [{ name: "pace", value: "percent", help: `a node's time for moves and repairs; default: ${PACE_DEFAULT}` }],
  help: "rebalancing operations: running, waiting, recent",
  details: [
    "The pace applies while clients are active, until the leader changes.",
    `At ${PACE_MAX}, moves and repairs run as when idle.`,
  ],
  examples: ["ops", "ops --pace 100"],
  writes: true,
  onlyReads: (args) => args.options["pace"] === undefined,
  checkWith: () => "ops",
  run: async (context, args) => {
    const percent = paceOf(args);
    if (percent !== undefined) await context.call<"pace">({ op: "pace", percent });
    const answer = await context.call<"ops">({ op: "ops" });
    const none = answer.operations.length === 0;
    const lines = none ? ["There are no operations."] : operationLines(answer.operations, context.style);
    const since = `Includes everything since this leader was elected, ${durationText(answer.leaderSinceMs)} ago.`;
    return { lines: [...lines, paceText(answer.pace), context.style.dim(since)], json: withoutId(answer) };
  },
};

export const CANCEL: CommandSpec = {
  name: "cancel",
  group: "cluster",
  args: [{ name: "op", kind: "operation" }],
  help: "stop a rebalancing operation",
  details: ["Slots that have already moved stay where they are now."],
  examples: ["cancel 3"],
  writes: true,
  checkWith: () => "ops",
  run: async (context, args) => {
    const operation = required(args, "op");
    const answer = await context.call<"cancel">({ op: "cancel", operation });
    const line = `Stopping operation ${safeText(truncate(operation, 40))}. Slots that have already moved stay there.`;
    return { lines: [line], json: { ...withoutId(answer), operation } };
  },
};

interface ChangeOptions {
  readonly command: CommandSpec;
  readonly args: Arguments;
  readonly started: readonly string[];
  readonly ended?: string;
}

async function change(context: ShellContext, options: ChangeOptions): Promise<Reply> {
  const message = options.command.change?.(context, options.args) as TopologyChange;
  const followed = await context.follow(message, options.started);
  if (!followed.ended) return leftRunning(followed.operation, options.command.name);
  const { answer } = followed;
  const json = withoutId(answer);
  const summary = summaryLines(answer, context.style);
  if (answer.phase !== "done") {
    return { lines: [`${stopped(answer)}.`, ...summary], json, status: answer.phase === "cancelled" ? 1 : 3 };
  }
  return { lines: [...summary, ...(options.ended === undefined ? [] : [options.ended])], json };
}

function leftRunning(operation: string, command: string): Reply {
  const line = `Operation ${operation} continues in the background. See \`ops\`, or stop it: \`cancel ${operation}\``;
  return { lines: [line], json: { status: "ok", operation, command, phase: "moving", done: false }, status: 4 };
}

function stopped(answer: ProgressAnswer): string {
  const what = answer.phase === "cancelled" ? "Cancelled" : "Failed";
  return `${what}: ${safeText(answer.command)}. Slots that have already moved stay there`;
}

function weightOf(args: Arguments): number | undefined {
  const typed = args.options["weight"];
  if (typed === undefined) return undefined;
  const weight = Number(typed);
  if (/^\d+(\.\d+)?$/.test(typed) && weight > 0 && weight <= WEIGHT_MAX) return weight;
  throw new UsageError(
    `--weight must be a number above 0 and up to ${WEIGHT_MAX}, not ${safeText(truncate(typed, 40))}`,
  );
}

function paceOf(args: Arguments): number | undefined {
  const typed = args.options["pace"];
  if (typed === undefined) return undefined;
  const percent = Number(/^(\d+)%?$/.exec(typed)?.[1]);
  if (percent >= 1 && percent <= PACE_MAX) return percent;
  throw new UsageError(`--pace must be a whole number from 1 to ${PACE_MAX}, not ${safeText(truncate(typed, 40))}`);
}

function paceText(percent: number): string {
  const meaning = percent === PACE_MAX ? "run as when idle" : "get this share of a busy node's time";
  return `Pace: ${percent} %. Moves and repairs ${meaning}.`;
}

function planLines(context: ShellContext, plan: PlanAnswer): readonly string[] {
  const { style } = context;
  const copies = plan.copiesBefore === plan.copiesAfter ? "" : ` Copies: ${plan.copiesBefore} -> ${plan.copiesAfter}.`;
  const moved = `${countOf(plan.slots, "slot")}, ${countOf(plan.keys, "key")}, ${sizeText(plan.bytes)}`;
  const titles = ["node", ">slots", ">after", ">in", ">out", ">keys in", ">out", ">bytes in", ">out"];
  const rows = plan.nodes.map((node) => [
    node.id,
    ...[node.slotsBefore, node.slotsAfter, node.slotsIn, node.slotsOut, node.keysIn, node.keysOut].map(String),
    sizeText(node.bytesIn),
    sizeText(node.bytesOut),
  ]);
  return [
    `${safeText(plan.command)} would move ${moved}.${copies}`,
    ...(rows.length === 0 ? [] : tableLines(titles, rows, style)),
    ...plan.notes.map((note) => style.yellow(safeText(note))),
    style.dim("Nothing was changed."),
  ];
}
