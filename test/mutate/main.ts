// `npm run mutate` lets Stryker make small changes to source files, and lists those that no test
// notices. Exit status 0: there is none. 1: there are survivors. 2: usage error, or no result.
import path from "node:path";
import { readTests } from "../support/runner/suites.ts";
import { listingOf } from "./listing.ts";
import { type Plan, planOf } from "./plan.ts";
import { runStryker } from "./stryker.ts";

const ROOT = path.join(import.meta.dirname, "../..");
const USAGE = "usage: npm run mutate -- <file>[:<from>-<to>] ...";
/** Stryker needs Node.js 22 or later. */
const NODE = "24";

/**
 * @param nodeOf Finds a version of Node.js, or prints why it cannot.
 * @returns the exit status
 */
export async function mutate(args: string[], nodeOf: (major: string) => string | undefined): Promise<number> {
  let plan: Plan;
  try {
    plan = planOf(args, ROOT, readTests(ROOT));
  } catch (error) {
    return refuse(`${(error as Error).message}\n${USAGE}`);
  }
  process.stderr.write(`Starting Stryker on Node.js ${NODE}. The first run downloads both.\n`);
  process.stderr.write(`Before the mutants, all ${plan.tests.length} test files run once, and must pass.\n`);
  const node = nodeOf(NODE);
  const report = node === undefined ? undefined : await runStryker(plan, ROOT, node);
  if (!report) return refuse("Stryker has not finished, so there is no score");
  const { lines, survivors } = listingOf(report);
  process.stdout.write(`${lines.join("\n")}\n`);
  return survivors === 0 ? 0 : 1;
}

function refuse(message: string): number {
  process.stderr.write(`${message}\n`);
  return 2;
}
