// Generates the reference of the commands from their help, and appends the environment variables.
import { execFileSync } from "node:child_process";
import path from "node:path";
import colors from "picocolors";
import { PROGRAM_COMMAND_NAMES } from "../../../coordinator/cli/flags.ts";
import { commandHelpLines, helpLines } from "../../../coordinator/shell/command.ts";
import { COMMANDS } from "../../../coordinator/shell/commands/catalogue.ts";
import { programEnv } from "../../support/processes/node-process.ts";
import { ROOT } from "../terminal.ts";
import { ENVIRONMENT_SECTION } from "./environment.ts";

const PLAIN = colors.createColors(false);
const NAMES = "In an application, type `npx holdfast` for `./runtime`, and `npx holdfast-node` for `./node_server`.";

function helpOf(program: string, ...words: string[]): string {
  const args = [path.join(ROOT, program), ...words, "--help"];
  return execFileSync(process.execPath, args, { cwd: ROOT, env: programEnv(), encoding: "utf8" }).trimEnd();
}

function section(heading: string, help: string): string {
  return `${heading}\n\n\`\`\`text\n${help}\n\`\`\`\n`;
}

export function commandsPage(): string {
  return [
    `# Command reference\n\n${NAMES}\n`,
    section("## runtime", helpOf("runtime")),
    ...PROGRAM_COMMAND_NAMES.filter(Boolean).map((name) => section(`### ${name}`, helpOf("runtime", name))),
    section("## Shell commands", helpLines(COMMANDS, PLAIN).join("\n")),
    ...COMMANDS.map((command) => section(`### ${command.name}`, commandHelpLines(command, PLAIN).join("\n"))),
    section("## node_server", helpOf("node_server")),
    ENVIRONMENT_SECTION,
  ].join("\n");
}
