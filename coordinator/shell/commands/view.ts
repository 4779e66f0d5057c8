// Commands that show the cluster: show, stats, status, nodes, ring, metrics, slowlog and clients.

import { KvError } from "../../../shared/errors.ts";
import { shownAddresses } from "../../../shared/model/embedded-address.ts";
import type {
  AnswerTo,
  ClientStatus,
  CoordinatorMessage,
  MetricsAnswer,
  OperationWindow,
  StatsAnswer,
} from "../../../shared/protocol/client-messages.ts";
import type { NodeStatus, StatusAnswer } from "../../../shared/protocol/answers/status.ts";
import type { CommandSpec, ShellContext } from "../command.ts";
import { numberOption, withoutId } from "../parse.ts";
import {
  callerText,
  keysText,
  NO_NODES,
  NODE_COLUMNS,
  nodeDetailLines,
  nodeLines,
  ringLines,
  slowLines,
  statusLines,
  versionLines,
  versionsDiffer,
} from "../render.ts";
import {
  countOf,
  durationText,
  roundedText,
  safeText,
  sizeText,
  type Style,
  tableLines,
  tableWithNotes,
  truncate,
} from "../text.ts";
import { typedNode } from "../typed-node.ts";

/** A command that sends one request, and renders the answer. */
function view<Op extends "stats" | "ring" | "metrics" | "slowlog" | "clients">(
  op: Op,
  linesOf: (answer: AnswerTo<Op>, context: ShellContext) => readonly string[],
): CommandSpec["run"] {
  return async (context) => {
    const answer = await context.call<Op>({ op } as CoordinatorMessage & { readonly op: Op });
    return { lines: linesOf(answer, context), json: withoutId(answer) };
  };
}

export const SHOW: CommandSpec = {
  name: "show",
  group: "inspect",
  args: [],
  help: "nodes and their number of keys",
  examples: ["show"],
  run: async (context) => {
    const { nodes } = await context.call<"status">({ op: "status" });
    const lines = nodes.map(
      (node) => `  ${node.id} (${shownAddresses(node.address)}, keys=${keysText(node)}${unlessUp(node)})`,
    );
    return { lines: ["Active Nodes:", ...lines], json: { status: "ok", nodes } };
  },
};

export const STATS: CommandSpec = {
  name: "stats",
  group: "inspect",
  args: [],
  help: "number of nodes and keys",
  details: ["Total Keys counts every copy of a key, Distinct Keys counts each key once."],
  examples: ["stats"],
  run: view("stats", statsLines),
};

const WAIT_SECONDS = { min: 1, max: 86_400, implied: 600 };

export const STATUS: CommandSpec = {
  name: "status",
  group: "inspect",
  args: [{ name: "id", kind: "node", optional: true }],
  help: "overview of the cluster, or of one node",
  options: [
    {
      name: "wait",
      value: "seconds",
      implied: String(WAIT_SECONDS.implied),
      insteadOf: "id",
      help: `wait until any one process may stop (default: ${WAIT_SECONDS.implied})`,
    },
  ],
  details: [
    "`status 2` means the second row of `nodes`, unless a node has that id.",
    `--wait takes ${WAIT_SECONDS.min} to ${WAIT_SECONDS.max} seconds, and exits with status 3 at that limit.`,
  ],
  examples: ["status", "status A", "status 2", "status --wait 60"],
  run: async (context, args) => {
    const seconds = numberOption(args, "wait", WAIT_SECONDS);
    if (seconds !== undefined) {
      const stoppable = await context.waitUntilStoppable(seconds);
      return { lines: ["Any one process may stop now."], json: withoutId(stoppable) };
    }
    const answer = await context.call<"status">({ op: "status" });
    const id = args.words["id"] ?? (context.connection.kind === "node" ? context.connection.name : undefined);
    if (id === undefined) {
      const problems = await context.explain(answer);
      const json = { ...withoutId(answer), ...(problems.length > 0 && { problems }) };
      return { lines: statusLines(answer, context.style, problems), json };
    }
    const node = findNode(answer, id);
    return {
      lines: nodeDetailLines(node, context.style, { showsVersion: versionsDiffer(answer) }),
      json: { status: "ok", ...node },
    };
  },
};

export const NODES: CommandSpec = {
  name: "nodes",
  group: "inspect",
  args: [],
  help: "state and load of all nodes",
  details: NODE_COLUMNS,
  examples: ["nodes"],
  run: async (context) => {
    const answer = await context.call<"status">({ op: "status" });
    const { nodes, coordinatorVersions } = answer;
    const lines = nodes.length === 0 ? [NO_NODES] : nodeLines(nodes, context.style);
    return {
      lines: [...lines, ...versionLines(answer, context.style)],
      json: { status: "ok", nodes, coordinatorVersions },
    };
  },
};

export const RING: CommandSpec = {
  name: "ring",
  group: "inspect",
  args: [],
  help: "how the slots are distributed over the nodes",
  examples: ["ring"],
  run: view("ring", (answer, context) => ringLines(answer, context)),
};

export const METRICS: CommandSpec = {
  name: "metrics",
  group: "inspect",
  args: [],
  help: "number and latency of operations",
  details: ["For the last minute and the last 15 minutes."],
  examples: ["metrics"],
  run: view("metrics", (answer, context) => metricsLines(answer, context.style)),
};

export const SLOWLOG: CommandSpec = {
  name: "slowlog",
  group: "inspect",
  args: [],
  help: "slow operations, and what they waited for",
  details: [
    "The latest 128 operations that took at least 100 ms.",
    "queued    time until it was sent to replicas: it waited for earlier writes",
    "          of its keys or for other scans, or its slot was moving",
    "replicas  time until enough replicas had answered",
    "slowest   the nodes that answered last",
    "who       the application and its token, and the client's name",
    "key       of a scan: its prefix",
  ],
  examples: ["slowlog"],
  run: view("slowlog", (answer, context) => slowLines(answer.operations, context)),
};

export const CLIENTS: CommandSpec = {
  name: "clients",
  group: "inspect",
  args: [],
  help: "connected clients and their traffic",
  details: ["who  the application and its token, and the client's name. Empty: an operator"],
  examples: ["clients"],
  run: view("clients", (answer, context) => clientLines(answer.clients, context)),
};

/** Only these are shown. `--json` has all clients. */
const CLIENTS_SHOWN = 30;

function clientLines(clients: readonly ClientStatus[], context: ShellContext): readonly string[] {
  const { style } = context;
  const titles = ["client", ">requests", ">watches", ">received", ">sent", ">unread", ""];
  const shown = clients.slice(0, CLIENTS_SHOWN);
  const rows = shown.map((client) => [
    shownAddresses(client.address),
    String(client.requests),
    String(client.watches),
    ...[client.receivedBytes, client.sentBytes, client.unreadBytes].map(sizeText),
    client.paused ? style.yellow("paused") : "",
  ]);
  const more = clients.length - rows.length;
  return [
    ...tableWithNotes(titles, rows, { title: "who", notes: shown.map(callerText) }, context),
    ...(more > 0 ? [style.dim(`${countOf(more, "more client")}`)] : []),
  ];
}

function unlessUp(node: NodeStatus): string {
  return node.state === "up" ? "" : `, ${node.state}`;
}

function statsLines(answer: StatsAnswer, { isTerminal, style }: ShellContext): readonly string[] {
  return [
    "[System Stats]",
    `Nodes: ${answer.nodes}`,
    `Total Keys: ${answer.totalKeys}`,
    `Avg Keys per Node: ${roundedText(answer.averageKeys)}`,
    `Distinct Keys: ${answer.distinctKeys}`,
    ...(answer.notes ?? []).map((note) => `Not exact: ${note}.`),
    ...(isTerminal && answer.totalKeys > answer.distinctKeys
      ? [style.dim("Total Keys counts each copy of a key.")]
      : []),
  ];
}

function findNode(answer: StatusAnswer, id: string): NodeStatus {
  const node =
    typedNode(answer.nodes, id) ?? answer.nodes.find((candidate) => candidate.id.toLowerCase() === id.toLowerCase());
  if (node) return node;
  const ids = answer.nodes.map((candidate) => candidate.id).join(", ");
  throw new KvError("NO_SUCH_NODE", `there is no node ${safeText(truncate(id, 70))}. The nodes are: ${ids}`);
}

export function metricsLines(answer: MetricsAnswer, style: Style): readonly string[] {
  const titles = ["op", "level", "last", ">ok", ">failed", ">unknown", ">per s", ">p50", ">p99", ">max"];
  const recent = answer.operations.filter(({ last15Minutes: { ok, failed, unknown } }) => ok + failed + unknown > 0);
  const rows = recent.flatMap(({ operation, level, lastMinute, last15Minutes }) => [
    [operation, level, "1 min", ...windowCells(lastMinute, style)],
    ["", "", "15 min", ...windowCells(last15Minutes, style)],
  ]);
  const load = [
    `in flight ${answer.inFlight}`,
    `queued ${answer.queued}`,
    `refused ${answer.shed}`,
    `in doubt ${answer.inDoubt}`,
    countOf(answer.readRepairs, "read repair"),
    ...(answer.slotsHeld > 0 ? [`${countOf(answer.slotsHeld, "slot")} on hold`] : []),
  ].join(", ");
  const table = rows.length === 0 ? ["No operations in the last 15 minutes."] : tableLines(titles, rows, style);
  return [...table, style.dim(load)];
}

function windowCells(window: OperationWindow, style: Style): readonly string[] {
  const { ok, failed, unknown, perSecond } = window;
  const times = [window.p50Ms, window.p99Ms, window.maxMs];
  return [
    String(ok),
    failed === 0 ? "0" : style.yellow(String(failed)),
    unknown === 0 ? "0" : style.red(String(unknown)),
    String(perSecond < 10 ? roundedText(perSecond) : Math.round(perSecond)),
    ...times.map((ms) => (ok + failed + unknown === 0 ? "-" : durationText(ms))),
  ];
}
