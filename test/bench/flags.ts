// Parses the flags of `npm run bench`. main.ts describes them.
import path from "node:path";
import { parseArgs } from "node:util";
import type { GrowthAxes } from "./growth-plan.ts";

export const BASELINE = "test/bench/baseline.json";
export const USAGE = `usage: npm run bench -- [--quick] [--only text] [--alone] [--rounds 4] [--seconds 3] [--json file] [--check [file]]
       npm run bench -- --against dir [--quick] [--only text] [--rounds 4] [--seconds 3]
       npm run bench -- --only growth [--keys 10000,100000,1000000] [--nodes 1,3,5] [--values 100,1024,65536]
       npm run bench -- --only wide [--keys 50000] [--rounds 4] [--seconds 0.5]
       npm run bench -- --only scale [--keys 10000000]
       npm run bench -- --only collections [--keys 10000,100000,1000000] [--rounds 4]
       npm run bench -- --only greedy [--against dir] [--seconds 8]
       npm run bench -- --only redis-benchmark --against dir [--rounds 4] [--seconds 3]
       npm run bench -- --only idle [--against dir] | --only scrub | --only applications | --only streams [--rounds 4] [--seconds 3]
       npm run bench -- --only open [--against dir] [--rounds 4] | --only in-memory | --only live-queries | --only ranges
       npm run bench -- --only embedded | --only everyday | --only shared | --only leader | --only connections [--rounds 4] [--seconds 3]
       npm run bench -- --only redis-benchmark | --only pubsub | --only jobs | --only backlog [--rounds 4] [--seconds 3]
       npm run bench -- --only addnode | --only expiry [--rounds 4] | --only failover [--kills 20] | --only watches`;

/** The defaults of `--only`, where they differ from the usual ones. */
const SECONDS_OF: Readonly<Record<string, number>> = { greedy: 8, wide: 0.5 };
const KEYS_OF: Readonly<Record<string, string>> = { scale: "10000000", wide: "50000" };
/** The containers of `--only wide` have a fifth as many members, and must fit into 1 MiB. */
const WIDE_KEYS_MAX = 100_000;

export interface Flags {
  readonly quick: boolean;
  readonly alone: boolean;
  readonly only: string;
  readonly against: string | undefined;
  /** Even, so that both orders of the stores count alike. */
  readonly rounds: number;
  readonly seconds: number;
  readonly kills: number;
  readonly growth: GrowthAxes;
  readonly json: string | undefined;
  readonly check: string | undefined;
}

/**
 * @param argv Arguments without the program's name.
 * @returns the flags, or a message if they are wrong.
 */
export function parseFlags(argv: readonly string[]): Flags | string {
  try {
    const values = valuesOf(argv);
    const { quick, alone, only = "", json, check } = values;
    // Absolute, because the programs of a build run in temporary folders.
    const against = values.against === undefined ? undefined : path.resolve(values.against);
    const rounds = Number(values.rounds ?? (quick && against === undefined ? 2 : 4));
    const seconds = Number(values.seconds ?? SECONDS_OF[only] ?? (quick ? (against === undefined ? 1 : 2) : 3));
    const kills = Number(values.kills);
    const keys = list(values.keys ?? KEYS_OF[only] ?? "10000,100000,1000000");
    const growth = { keys, nodes: list(values.nodes), values: list(values.values) };
    if (!(isCount(rounds) && isCount(kills) && seconds > 0)) return "--rounds, --seconds, --kills: numbers above zero";
    if (!Object.values(growth).every((numbers) => numbers.every(isCount)))
      return "--keys, --nodes, --values: whole numbers above zero, with commas between them";
    if (only === "scale" && (keys.length > 1 || keys.some((count) => count < 10)))
      return "--only scale takes one number in --keys, at least 10";
    if (only === "wide" && (keys.length > 1 || keys.some((count) => count % 1_000 !== 0 || count > WIDE_KEYS_MAX)))
      return `--only wide takes one number in --keys: a multiple of 1000, up to ${WIDE_KEYS_MAX}`;
    return { quick, alone, only, against, rounds: rounds + (rounds % 2), seconds, kills, growth, json, check };
  } catch (error) {
    return (error as Error).message;
  }
}

function valuesOf(argv: readonly string[]) {
  const text = { type: "string" } as const;
  const flag = { type: "boolean", default: false } as const;
  const usually = (usual: string) => ({ type: "string", default: usual }) as const;
  // `--check` without a file means the committed report.
  const args = argv.map((arg, index) =>
    arg === "--check" && (argv[index + 1] ?? "--").startsWith("--") ? `--check=${BASELINE}` : arg,
  );
  const options = {
    quick: flag,
    alone: flag,
    only: text,
    against: text,
    rounds: text,
    seconds: text,
    json: text,
    check: text,
    kills: usually("20"),
    keys: text,
    nodes: usually("1,3,5"),
    values: usually("100,1024,65536"),
  };
  return parseArgs({ args, options }).values;
}

function list(text: string): number[] {
  return text.split(",").map(Number);
}

function isCount(number: number): boolean {
  return Number.isSafeInteger(number) && number >= 1;
}
