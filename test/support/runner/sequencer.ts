// Decides in which order vitest runs the test files.
//
// Some files compute, and keep a core busy. Others start real processes, and mostly wait. Both
// kinds begin at once and are spread over the whole run, the longest files first. So there is
// always something to compute while others wait, and no long file begins at the end.
import path from "node:path";
import { BaseSequencer, type TestSpecification } from "vitest/node";

/**
 * How long the slowest files take on two cores. The list is fixed, because a fresh clone has no
 * times of earlier runs.
 */
const SECONDS: Readonly<Record<string, number>> = {
  "test/cluster/up.test.ts": 211,
  "test/cluster/releases/upgrade.test.ts": 174,
  "test/simulation/mutation.test.ts": 158,
  "test/console/console.test.ts": 93,
  "test/clients/bullmq-kills.test.ts": 92,
  "test/simulation/simulation.test.ts": 120,
  "test/cluster/text.test.ts": 55,
  "test/storage-node/engine/power-cut.test.ts": 44,
  "test/docs/examples.test.ts": 38,
  "test/coordinator/core/ring/placement.test.ts": 38,
  "test/cluster/failover/standby.test.ts": 38,
  "test/console/page.test.ts": 37,
  "test/simulation/steps.test.ts": 34,
  "test/clients/redis-suite.test.ts": 34,
  "test/cluster/releases/package.test.ts": 31,
  "test/cluster/join.test.ts": 30,
  "test/cluster/failover/topology.test.ts": 29,
  "test/storage-node/engine/engine.test.ts": 28,
  "test/cluster/failover/kill.test.ts": 28,
  "test/cluster/backup/switchover.test.ts": 27,
  "test/cluster/security.test.ts": 25,
  "test/cluster/waiting.test.ts": 24,
  "test/cluster/certificates.test.ts": 24,
  "test/cluster/bootstrap.test.ts": 23,
  "test/clients/bullmq-differential.test.ts": 23,
  "test/cluster/rest.test.ts": 22,
  "test/cluster/node-server.test.ts": 22,
  "test/cluster/failover/recover.test.ts": 22,
  "test/cluster/demo.test.ts": 20,
  "test/cluster/client.test.ts": 20,
  "test/simulation/watch.test.ts": 16,
  "test/shared/client/client.test.ts": 16,
  "test/console/signed-in.test.ts": 16,
  "test/cluster/failover/etcd.test.ts": 16,
  "test/cluster/backup/follow.test.ts": 15,
};
const SECONDS_OTHERWISE = 3;

export class LongestFirst extends BaseSequencer {
  override sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const waits = ({ moduleId }: TestSpecification): boolean =>
      /\/test\/(?:cluster|console|docs|smoke)\//.test(moduleId);
    const kinds = [files.filter(waits), files.filter((file) => !waits(file))];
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
    return SECONDS[name] ?? SECONDS_OTHERWISE;
  }
}
