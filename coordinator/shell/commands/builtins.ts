// Commands for the shell itself: consistency, switch, logs, help, clear and exit.

import type { Level } from "../../../shared/protocol/operations.ts";
import {
  commandHelpLines,
  type CommandSpec,
  type Connection,
  familyOf,
  helpLines,
  LEVEL,
  usableWith,
  usageLine,
} from "../command.ts";
import { UsageError } from "../failure.ts";
import { findCommand, numberOption } from "../parse.ts";
import { safeText } from "../text.ts";

const LOG_LINES_DEFAULT = 20;
const LOG_LINES_MAX = 10_000;

export const CONSISTENCY: CommandSpec = {
  name: "consistency",
  group: "shell",
  forApps: true,
  args: [LEVEL],
  help: "show or set the default consistency level",
  sessionOnly: "in a single command, put the level at the end: get apple all",
  examples: ["consistency", "consistency all"],
  run: (context, args) => {
    const level = args.words["level"] as Level | undefined;
    if (level !== undefined) context.setLevel(level);
    return Promise.resolve({
      lines: [`Consistency level: ${context.level}`],
      json: { status: "ok", level: context.level },
    });
  },
};

export const SWITCH: CommandSpec = {
  name: "switch",
  group: "shell",
  args: [{ name: "node|host:port", kind: "target", optional: true }],
  help: "use another coordinator, or read from one node",
  sessionOnly: "for a single command, use --connect host:port",
  details: [
    "After `switch A`, get shows the value that node A has, which may be stale.",
    "Other commands still go to the leader. `switch` alone goes back.",
    "`switch 2` means the second row of `nodes`, unless a node has that id.",
    "A number above the count of nodes is a port.",
  ],
  examples: ["switch A", "switch 2", "switch 127.0.0.1:7402", "switch"],
  run: async (context, args) => {
    const connection = await context.switchTo(args.words["node|host:port"]);
    return { lines: [connectionLine(connection)], json: { status: "ok", ...connection } };
  },
};

export const LOGS: CommandSpec = {
  name: "logs",
  group: "inspect",
  args: [{ name: "id", kind: "node", optional: true }],
  options: [
    { name: "lines", value: "n", help: `how many lines; default ${LOG_LINES_DEFAULT}, up to ${LOG_LINES_MAX}` },
  ],
  help: "end of the log of the coordinator or a node",
  examples: ["logs", "logs A", "logs A --lines 100"],
  run: async (context, args) => {
    const id = args.words["id"];
    const count = numberOption(args, "lines", { min: 1, max: LOG_LINES_MAX }) ?? LOG_LINES_DEFAULT;
    const tail = await context.logs(id, count);
    if (tail === undefined) {
      const name = id === undefined ? "this coordinator" : `node ${id}`;
      throw new UsageError(`there is no log file of ${name} here`, {
        hint: "only processes that `./runtime up` has started log to a file",
      });
    }
    const lines = [context.style.dim(tail.path), ...tail.lines.map(safeText)];
    return { lines, json: { status: "ok", path: tail.path, lines: tail.lines } };
  },
};

export const HELP: CommandSpec = {
  name: "help",
  aliases: ["?"],
  group: "shell",
  forApps: true,
  args: [{ name: "command", kind: "command", optional: true }],
  help: "show this list, or explain a command",
  examples: ["help", "help put"],
  run: (context, args) => {
    const { commands, style } = context;
    const name = args.words["command"];
    const shown = name === undefined ? usableWith(context.tokenKind, commands) : commandsCalled(name, commands);
    const lines = name === undefined ? helpLines(shown, style) : shown.flatMap((one) => commandHelpLines(one, style));
    const json = shown.map((command) => ({ name: command.name, usage: usageLine(command), help: command.help }));
    return Promise.resolve({ lines, json: { status: "ok", commands: json } });
  },
};

export const CLEAR: CommandSpec = {
  name: "clear",
  group: "shell",
  forApps: true,
  args: [],
  help: "clear the screen",
  examples: ["clear"],
  run: (context) => {
    context.clear();
    return Promise.resolve({ lines: [], json: { status: "ok" } });
  },
};

export const EXIT: CommandSpec = {
  name: "exit",
  aliases: ["quit"],
  group: "shell",
  forApps: true,
  args: [],
  help: "leave the shell",
  details: [
    "In the shell of `./runtime up`, this also stops the cluster. The data is kept:",
    "`./runtime up` starts it again. A shell on a running cluster stops nothing.",
  ],
  sessionOnly: "to stop a cluster that runs in the background, use ./runtime down",
  examples: ["exit"],
  run: (context) => {
    context.exit();
    return Promise.resolve({ lines: [], json: { status: "ok" } });
  },
};

/** `help app` explains the whole family. @throws UsageError */
function commandsCalled(name: string, commands: readonly CommandSpec[]): readonly CommandSpec[] {
  const family = familyOf(name, commands);
  return family.length > 0 ? family : [findCommand(name, commands)];
}

function connectionLine(connection: Connection): string {
  const at = `${connection.name} (${connection.address})`;
  switch (connection.kind) {
    case "node":
      return `Reads now go to node ${at} and may be stale. \`switch\` goes back.`;
    case "coordinator":
      return `Connected to the coordinator ${connection.address}. \`switch\` goes back.`;
    case "leader":
      return `Connected to the leader (${connection.address}).`;
  }
}
