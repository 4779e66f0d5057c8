// Decides in which order vitest runs the test files.
//
// Some files compute, and keep a core busy. Others start real processes, and mostly wait. Both
// kinds begin at once and are spread over the whole run, the longest files first. So there is
// always something to compute while others wait, and no long file begins at the end. Those that
// take turns at the usual ports are a third kind, so that they seldom wait for each other.
import { readFileSync } from "node:fs";
import path from "node:path";
import { BaseSequencer, type TestSpecification } from "vitest/node";

/**
 * How long the slowest files take on two cores. The list is fixed, because a fresh clone has no
 * times of earlier runs.
 */
const SECONDS: Readonly<Record<string, number>> = {
  "test/cluster/up.test.ts": 253,
  "test/compatibility/compatibility.test.ts": 200,
  "test/cluster/releases/upgrade.test.ts": 194,
  "test/simulation/simulation.test.ts": 140,
  "test/clients/bullmq-kills.test.ts": 135,
  "test/simulation/mutation.test.ts": 134,
  "test/cluster/first-start.test.ts": 124,
  "test/cluster/releases/purges.test.ts": 120,
  "test/cluster/text.test.ts": 114,
  "test/console/console.test.ts": 109,
  "test/docs/examples.test.ts": 90,
  "test/ageing/ageing.test.ts": 90,
  "test/clients/tools/tools.test.ts": 84,
  "test/clients/tools/next.test.ts": 79,
  "test/console/page.test.ts": 78,
  "test/cluster/releases/package.test.ts": 63,
  "test/systems/imitated.test.ts": 59,
  "test/cluster/waiting.test.ts": 53,
  "test/clients/redis-suite.test.ts": 53,
  "test/cluster/releases/old-programs.test.ts": 52,
  "test/cluster/memory/budgets.test.ts": 49,
  "test/cluster/join.test.ts": 49,
  "test/cluster/disk/healing.test.ts": 45,
  "test/cluster/disk/commands.test.ts": 45,
  "test/cluster/failover/topology.test.ts": 45,
  "test/cluster/embedded/hostile-host.test.ts": 42,
  "test/cluster/failover/standby.test.ts": 40,
  "test/storage-node/engine/engine.test.ts": 39,
  "test/simulation/steps.test.ts": 39,
  "test/docs/procedures.test.ts": 38,
  "test/cluster/client.test.ts": 37,
  "test/shared/process/directory-lock.test.ts": 35,
  "test/coordinator/http/admin.test.ts": 20,
  "test/console/signed-in.test.ts": 34,
  "test/cluster/failover/shell.test.ts": 34,
  "test/cluster/releases/release-fixtures.test.ts": 32,
  "test/cluster/certificates.test.ts": 32,
  "test/cluster/grow/application.test.ts": 30,
  "test/cluster/failover/recover.test.ts": 30,
  "test/cluster/backup/switchover.test.ts": 30,
  "test/clients/fake-timers/runners.test.ts": 30,
  "test/clients/bullmq-differential.test.ts": 29,
  "test/simulation/watch.test.ts": 27,
  "test/cluster/node-server.test.ts": 27,
  "test/cluster/security.test.ts": 26,
  "test/clients/event-source.test.ts": 25,
  "test/operator/operator.test.ts": 24,
  "test/coordinator/applications/boundary.test.ts": 24,
  "test/cluster/failover/kill.test.ts": 24,
  "test/cluster/demo.test.ts": 24,
  "test/operator/queues.test.ts": 23,
  "test/cluster/rest.test.ts": 23,
  "test/cluster/redis.test.ts": 23,
  "test/cluster/releases/too-old.test.ts": 22,
  "test/clients/keyv.test.ts": 22,
  "test/deploy/alerts.test.ts": 21,
  "test/coordinator/redis/differential.test.ts": 20,
  "test/cluster/bootstrap.test.ts": 20,
  "test/docs/first-steps.test.ts": 20,
};
/** The files that are far slower in `npm run test:long`. */
const LONG_SECONDS: Readonly<Record<string, number>> = {
  "test/ageing/ageing.test.ts": 1_600,
  "test/clients/newest/newest.test.ts": 520,
  "test/compatibility/compatibility.test.ts": 400,
  "test/cluster/up.test.ts": 380,
  "test/cluster/memory/budgets.test.ts": 300,
  "test/docs/first-steps.test.ts": 300,
  "test/coordinator/embedded/expiry-backlog.test.ts": 280,
  "test/clients/bullmq-kills.test.ts": 270,
  "test/cluster/disk/healing.test.ts": 180,
  "test/cluster/memory/churn.test.ts": 170,
  "test/cluster/embedded/hostile-host.test.ts": 150,
  "test/cluster/grow/grow.test.ts": 150,
  "test/storage-node/engine/large-purges.test.ts": 150,
};
const SECONDS_OTHERWISE = 3;
const LONG = process.env["HOLDFAST_LONG"] === "1"; // long.ts imports what only workers may
const KINDS = ["takes turns", "waits", "computes"] as const;

function kindOf(file: string): (typeof KINDS)[number] {
  if (readFileSync(file, "utf8").includes("useUsualPorts()")) return "takes turns";
  return /\/test\/(?:cluster|console|docs|smoke)\//.test(file) ? "waits" : "computes";
}

export class LongestFirst extends BaseSequencer {
  override sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const kinds = KINDS.map((kind) => files.filter(({ moduleId }) => kindOf(moduleId) === kind));
    const placed = kinds.flatMap((kind) => this.#places(kind));
    return Promise.resolve(placed.toSorted((a, b) => a.at - b.at).map(({ file }) => file));
  }

  /** For each file: after which share of the total time of its kind it begins. */
  #places(files: readonly TestSpecification[]): { readonly file: TestSpecification; readonly at: number }[] {
    const sorted = files.toSorted((a, b) => this.#seconds(b) - this.#seconds(a));
    const total = sorted.reduce((sum, file) => sum + this.#seconds(file), 0);
    let before = 0;
    return sorted.map((file) => {
      const at = before / total;
      before += this.#seconds(file);
      return { file, at };
    });
  }

  #seconds({ moduleId }: TestSpecification): number {
    const name = path.relative(this.ctx.config.root, moduleId).replaceAll(path.sep, "/");
    return (LONG ? LONG_SECONDS[name] : undefined) ?? SECONDS[name] ?? SECONDS_OTHERWISE;
  }
}
