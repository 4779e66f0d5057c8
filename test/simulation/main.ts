// `npm run simulate`: runs seeds and reports. Exit status: 0 without a violation, 1 with one, 2 for
// wrong arguments.
import { randomInt } from "node:crypto";
import { Command, Option } from "commander";
import { grouped, recordResult } from "../support/record-result.ts";
import { hitRateAtLeast, PLANTED_BUGS } from "./scenarios/planted-bugs.ts";
import { SHAPES, type Shape } from "./scenarios/shapes.ts";
import { runSeed, type RunOptions, type RunResult } from "./run.ts";
import { takeGaps } from "./reach/coverage.ts";
import { REASONS } from "./reach/reasons.ts";
import { reportOf } from "./reach/report.ts";

const RULES = PLANTED_BUGS.flatMap(({ without }) => without);
/** Events that are shown with a violation. */
const TRACE_SHOWN = 40;
/** Time between two lines of progress. */
const PROGRESS_SECONDS = 10;

interface Flags {
  readonly seeds: string;
  readonly from: string;
  readonly seed?: string;
  readonly trace?: boolean;
  readonly json?: boolean;
  readonly etcd?: boolean;
  readonly hitRate?: boolean;
  readonly unreached?: boolean;
  readonly record?: boolean;
  readonly without: string[];
  readonly shape: Shape | "all";
}

/** The kind of scenario, and whether an etcd elects the leader. */
interface Kind {
  readonly shape: Shape;
  readonly etcd: boolean;
}

/** @param argv Arguments of the process. */
export async function main(argv: readonly string[]): Promise<void> {
  const program = new Command("simulate")
    .description("Runs whole clusters on a virtual clock, network and disk, and checks what the clients saw.")
    .option("--seeds <count>", "how many seeds", "300")
    .option("--from <seed>", "the first seed (default: a fresh one, which is printed)")
    .option("--seed <seed>", "only this one")
    .option("--trace", "with --seed: show everything that happens")
    .addOption(new Option("--without <rule...>", "switch rules off").choices(RULES).default([], "none"))
    .addOption(
      new Option(
        "--shape <name>",
        'kind of scenarios, or every kind in turn (default: "any", or the one that needs the rule)',
      ).choices([...Object.keys(SHAPES), "all"]),
    )
    .option("--etcd", "let an etcd elect the leader, which is down at times, and not voters")
    .option("--hit-rate", "with --without: run all seeds, and count those that find a violation")
    .addOption(new Option("--unreached", "report the code that no seed has executed").conflicts(["json", "hitRate"]))
    .option("--json", "print one JSON object per seed")
    .option("--record", "write the result into docs/guarantees.md")
    .addHelpText(
      "after",
      "\nExamples:\n  npm run simulate -- --shape all --seeds 5000\n  npm run simulate -- --seed 4711 --trace",
    )
    .exitOverride((error) => process.exit(error.exitCode === 0 ? 0 : 2));
  program.parse([...argv], { from: "user" });
  const given = program.opts<Omit<Flags, "shape" | "from"> & Partial<Flags>>();
  const flags: Flags = { shape: shapeFor(given.without), from: String(randomInt(1, 2 ** 31)), ...given };
  if (flags.hitRate === true && flags.without.length === 0) program.error("error: --hit-rate needs --without");
  if (given.from === undefined && given.seed === undefined) process.stderr.write(`fresh seeds: --from ${flags.from}\n`);
  if (flags.hitRate === true) return await measureHitRate(flags);
  process.exitCode = await (flags.seed === undefined ? many(flags) : one(Number(flags.seed), flags));
  if (flags.unreached === true) process.stdout.write(`${reportOf(await takeGaps(), REASONS)}\n`);
}

/** The kind of scenario that finds a bug without these rules. */
function shapeFor(rules: readonly string[]): Shape {
  return PLANTED_BUGS.find(({ without }) => without.some((rule) => rules.includes(rule)))?.shape ?? "any";
}

/** With `--shape all`, the seeds take turns: one of each shape, and one with an etcd. */
function kindOf(seed: number, { shape, etcd = false }: Flags): Kind {
  if (shape !== "all") return { shape, etcd };
  const shapes = Object.keys(SHAPES) as Shape[];
  const { [seed % (shapes.length + 1)]: shapeOfSeed } = shapes;
  return shapeOfSeed === undefined ? { shape: "any", etcd: true } : { shape: shapeOfSeed, etcd };
}

function optionsOf({ shape, etcd }: Kind, { without }: Flags): RunOptions {
  return { disabledRules: new Set(without), etcd, scenario: SHAPES[shape] };
}

async function one(seed: number, flags: Flags): Promise<number> {
  const say = (text: string): void => void process.stdout.write(`${text}\n`);
  const options = optionsOf(kindOf(seed, flags), flags);
  const result = await runSeed(seed, { ...options, ...(flags.trace === true && { trace: say }) });
  say(flags.json === true ? JSON.stringify(result) : described(result));
  return result.violation === undefined ? 0 : 1;
}

async function many(flags: Flags): Promise<number> {
  const from = Number(flags.from);
  const count = Number(flags.seeds);
  const startedAt = process.hrtime.bigint();
  const seconds = (): number => Number(process.hrtime.bigint() - startedAt) / 1e9;
  const totals = { operations: 0, acknowledged: 0, unknown: 0, changes: 0, paired: 0 };
  let reportedAt = 0;
  for (let seed = from; seed < from + count; seed++) {
    const kind = kindOf(seed, flags);
    const result = await runSeed(seed, optionsOf(kind, flags));
    totals.operations += result.operations;
    totals.acknowledged += result.acknowledged;
    totals.unknown += result.unknown;
    totals.changes += result.changes;
    if (result.copies === 2) totals.paired++;
    if (flags.json === true) process.stdout.write(`${JSON.stringify(result)}\n`);
    if (result.violation !== undefined) {
      if (flags.json !== true) await report(result, kind, flags);
      return 1;
    }
    if (seconds() < reportedAt + PROGRESS_SECONDS) continue;
    reportedAt = seconds();
    process.stderr.write(`${seed - from + 1} of ${count} seeds, ${reportedAt.toFixed(0)} s …\n`);
  }
  const { operations, acknowledged, unknown, changes, paired } = totals;
  process.stderr.write(
    `${count} seeds from ${from}: no violation; ${operations} operations (${acknowledged} acknowledged, ${unknown} unknown), ` +
      `${changes} topology changes, ${paired} clusters with two copies, ${seconds().toFixed(1)} s\n`,
  );
  const judged = `${grouped(count)} clusters, ${grouped(operations)} operations`;
  if (flags.record === true) recordResult({ test: "Simulation", judged });
  return 0;
}

async function measureHitRate(flags: Flags): Promise<void> {
  const from = Number(flags.seed ?? flags.from);
  const count = Number(flags.seeds);
  let hits = 0;
  for (let seed = from; seed < from + count; seed++) {
    const { violation } = await runSeed(seed, optionsOf(kindOf(seed, flags), flags));
    if (violation !== undefined) hits++;
  }
  const bound = Math.max(0, Math.floor(1_000 * hitRateAtLeast(hits, count)) / 1_000);
  process.stdout.write(`${hits} of ${count} seeds find a violation: the hit rate is at least ${bound}\n`);
}

async function report(result: RunResult, kind: Kind, flags: Flags): Promise<void> {
  const lines: string[] = [];
  await runSeed(result.seed, { ...optionsOf(kind, flags), trace: (text) => void lines.push(text) });
  const replay = [
    `npm run simulate -- --seed ${result.seed} --trace`,
    ...flags.without.map((rule) => `--without ${rule}`),
    `--shape ${kind.shape}`,
    ...(kind.etcd ? ["--etcd"] : []),
  ];
  process.stdout.write(
    `${lines.slice(-TRACE_SHOWN).join("\n")}\n\n${described(result)}\nreplay: ${replay.join(" ")}\n`,
  );
}

function described({ seed, violation, operations, acknowledged, unknown, changes, epochs }: RunResult): string {
  const figures = `${operations} operations, ${acknowledged} acknowledged, ${unknown} unknown, ${changes} changes, ${epochs} epochs`;
  return violation === undefined
    ? `seed ${seed}: no violation (${figures})`
    : `seed ${seed}: VIOLATION (${figures})\n${violation}`;
}
