// `npm run chaos -- --seconds 60 --kills 10 [--seed n] [--only leader] [--history file]` kills and
// freezes real processes under load (chaos.ts), and prints the result. Exit status 0: no write was
// lost, and every key is linearizable. 1: something is wrong. 2: usage error. `--record` writes a
// clean result into docs/guarantees.md.
import { closeSync, openSync, writeSync } from "node:fs";
import { parseArgs } from "node:util";
import { type Operation, serializeHistory } from "../simulation/checkers/history.ts";
import { closeClusters } from "../support/processes/cluster-process.ts";
import { grouped, recordResult } from "../support/record-result.ts";
import { type ChaosOptions, isClean, runChaos, FAULT_NAMES, summary } from "./chaos.ts";

const USAGE = `usage: npm run chaos -- [--seconds 60] [--kills 10] [--seed n] [--only fault] [--history file] [--record]
faults: ${FAULT_NAMES.join(", ")}
`;
const OPERATIONS_A_WRITE = 10_000;

interface Flags extends Omit<ChaosOptions, "log" | "greedy"> {
  readonly history: string | undefined;
  readonly record: boolean;
}

/** @param argv Arguments without the program's name. */
export async function main(argv: string[]): Promise<void> {
  const flags = parse(argv);
  if (flags === undefined) {
    process.stderr.write(USAGE);
    process.exitCode = 2;
    return;
  }
  for (const signal of ["SIGINT", "SIGTERM"] as const)
    process.once(signal, () => void closeClusters().finally(() => process.exit(130)));
  const log = (line: string): void => void process.stdout.write(`${line}\n`);
  log(`chaos: seed ${flags.seed}, ${flags.seconds} s, ${flags.kills} kills`);
  const result = await runChaos({ ...flags, greedy: true, log });
  if (flags.history !== undefined) writeHistory(flags.history, result.verdict.history);
  for (const line of summary(result)) log(line);
  process.exitCode = isClean(result) ? 0 : 1;
  const judged = `${grouped(result.kills)} processes killed or stopped, ${grouped(result.report.operations)} operations`;
  if (flags.record && isClean(result)) recordResult({ test: "Chaos", judged });
}

/** Returns undefined if the arguments are invalid. */
function parse(argv: string[]): Flags | undefined {
  const text = { type: "string" } as const;
  try {
    const { values } = parseArgs({
      args: argv,
      options: { seconds: text, kills: text, seed: text, only: text, history: text, record: { type: "boolean" } },
    });
    const { seconds = "60", kills = "10", seed = String(Date.now() % 2 ** 31), only, history, record = false } = values;
    if (only !== undefined && !FAULT_NAMES.includes(only)) return undefined;
    const numbers = { seconds: Number(seconds), kills: Number(kills), seed: Number(seed) };
    const valid = Object.values(numbers).every((number) => Number.isSafeInteger(number) && number >= 0);
    return valid && numbers.seconds > 0 ? { ...numbers, only, history, record } : undefined;
  } catch {
    return undefined; // an unknown flag: the usage text is clearer than this error
  }
}

/** Writes in pieces, because a long history does not fit into one string. */
function writeHistory(file: string, history: readonly Operation[]): void {
  const handle = openSync(file, "w");
  for (let from = 0; from < history.length; from += OPERATIONS_A_WRITE)
    writeSync(handle, serializeHistory(history.slice(from, from + OPERATIONS_A_WRITE)));
  closeSync(handle);
}
