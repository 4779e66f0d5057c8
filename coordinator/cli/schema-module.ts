// Runs an application's module inside a single command, for `records --schema`.
//
// The module takes the process for its own: it may print, load a .env file, handle Ctrl-C or exit.
// None of that may change the command. Its timers need no care: ../main.ts ends the process.
import { Console } from "node:console";
import { syncBuiltinESMExports } from "node:module";
import type { StandardSchema } from "../../shared/client/values/schema.ts";
import { SCHEMA_MODULE_MS_MAX } from "../../shared/limits.ts";
import { UsageError } from "../shell/failure.ts";
import { shownOn } from "../shell/io/output.ts";

const ADVICE = "move the schema into a file that starts nothing";
const SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** @throws UsageError */
export async function runSchemaModule(option: string, collection: string): Promise<StandardSchema> {
  const { loadSchema } = await import("../records/schema/load.ts"); // only this option needs the loader
  divertOutput();
  process.on("exit", reportEarlyExit);
  const restorers = [keepVariables(), ...SIGNALS.map(keepHandlers)];
  let timer: NodeJS.Timeout | undefined;
  const tooLate = new Promise<never>((_resolve, reject) => {
    const text = `--schema: the module has not loaded after ${SCHEMA_MODULE_MS_MAX / 1000} s`;
    timer = setTimeout(() => reject(new UsageError(text, { hint: ADVICE })), SCHEMA_MODULE_MS_MAX);
  });
  try {
    return await Promise.race([loadSchema(option, collection), tooLate]);
  } finally {
    clearTimeout(timer);
    for (const restore of restorers) restore();
  }
}

export function hasRunModule(): boolean {
  return process.listeners("exit").includes(reportEarlyExit);
}

/** For the end of the command. */
export function allowExit(): void {
  process.off("exit", reportEarlyExit);
}

/** The module's status 0 would tell a script that the command has worked. */
function reportEarlyExit(): void {
  const text = `runtime: the module of --schema has ended the command, which may be unfinished; ${ADVICE}\n`;
  process.stderr.write(shownOn(process.stderr, text));
  process.exitCode = 4;
}

/** For good, because a timer may print at any time. The command already has the real stream. */
function divertOutput(): void {
  Object.defineProperty(process, "stdout", { value: process.stderr });
  Object.assign(console, new Console(process.stderr));
  syncBuiltinESMExports();
}

/** HOLDFAST_CONNECT from a .env file would send this command elsewhere than the user's others. */
function keepVariables(): () => void {
  const before = { ...process.env };
  return () => {
    for (const name of Object.keys({ ...before, ...process.env }).filter((one) => one.startsWith("HOLDFAST_"))) {
      if (before[name] === undefined) delete process.env[name];
      else process.env[name] = before[name];
    }
  };
}

function keepHandlers(signal: (typeof SIGNALS)[number]): () => void {
  const before = process.listeners(signal);
  return () => {
    for (const handler of process.listeners(signal)) if (!before.includes(handler)) process.off(signal, handler);
  };
}
