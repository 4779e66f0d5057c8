// Compares this build with another build. Each has its own cluster, and its own load processes with
// its own client library. They take turns under the same load, so that other work on the machine
// slows both alike.
//
// The build that starts first is often 10 to 20 % slower for as long as it runs. So everything is
// started twice, once in each order, and each start gets half of the rounds.
import { existsSync } from "node:fs";
import path from "node:path";
import { compareStarts } from "../embedded-applications.ts";
import type { Flags } from "../flags.ts";
import { nameOfBuild, type Report } from "../report/figures.ts";
import { inRounds, orderOfRound, type Plan, rowsOf, type Runs } from "../rounds.ts";
import { Counters } from "../systems/counters.ts";
import type { Systems } from "../systems/systems.ts";
import { type Side, type Trial, trialsFor } from "./trials.ts";

/** @returns why the other build cannot be started, or undefined if it can. */
export function notBuilt(folder: string): string | undefined {
  const files = ["runtime", "node_server", "dist/coordinator/main.js", "dist/storage-node/main.js"];
  const missing = files.find((file) => !existsSync(path.join(folder, file)));
  return missing && `--against ${folder}: ${missing} is missing there. Run \`npm run build\` in that folder.`;
}

/** @param other Folder of the other build. */
export async function compareBuilds(
  other: string,
  flags: Pick<Flags, "only" | "quick">,
  systems: Systems,
  plan: Plan,
): Promise<Pick<Report, "rows" | "singles">> {
  const half = { ...plan, rounds: plan.rounds / 2 };
  const runs: Runs = {};
  for (const isEmbedded of [undefined, true]) {
    const trials = trialsFor(flags).filter((trial) => trial.isEmbedded === isEmbedded);
    if (trials.length === 0) continue;
    for (const start of [1, 2]) {
      using first = new Counters();
      using second = new Counters();
      const [firstBuild, secondBuild] = orderOfRound([undefined, other], start);
      plan.note(`starting ${nameOfBuild(firstBuild)}, then ${nameOfBuild(secondBuild)} …`);
      const sides = [
        await startSide(systems, firstBuild, trials, first),
        await startSide(systems, secondBuild, trials, second),
      ];
      for (const trial of trials) await measureTrial(trial, sides, half, runs);
      await systems.clear();
    }
  }
  const hasStarts = !flags.quick && ["", "embedded"].includes(flags.only);
  return {
    rows: rowsOf(runs),
    singles: hasStarts ? await compareStarts(other, plan) : [],
  };
}

/** @param trials All on a cluster, or all on `open`. */
async function startSide(
  systems: Systems,
  build: string | undefined,
  trials: readonly Trial[],
  counters: Counters,
): Promise<Side> {
  const common = { filled: new Map<number, number>(), systems };
  if (trials[0]?.isEmbedded) {
    const about = { name: nameOfBuild(build), version: "" };
    const store = await counters.including(() => systems.inProcess("embedded", about, { build, counters }));
    return { ...common, store, loads: [store.load] };
  }
  return await counters.including(async () => {
    const store = await systems.holdfast(3, build);
    const more = Math.max(...trials.map(({ processes = 1 }) => processes)) - 1;
    const loads = [systems.load(counters), ...Array.from({ length: more }, () => systems.load(counters))] as const;
    return { ...common, store, loads };
  });
}

/** Warms both builds up, and adds their turns to `runs`. */
export async function measureTrial(
  { prepare, turn }: Trial,
  sides: readonly Side[],
  plan: Plan,
  runs: Runs,
): Promise<void> {
  for (const side of sides) await prepare?.(side);
  const contestants = sides.map((side) => ({ name: side.store.name, side }));
  await inRounds(contestants, ({ side }, ms) => turn(side, ms), plan, runs);
}
