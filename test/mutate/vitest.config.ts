// For Stryker: runs the tests of the plan in its order, in one process, until one fails.
import { defineConfig } from "vitest/config";
import { BaseSequencer, type TestSpecification } from "vitest/node";
import { project, SETUP } from "../../vitest.config.ts";
import { readTests, withFewSlots } from "../support/runner/suites.ts";
import type { Plan } from "./plan.ts";

const { tests } = JSON.parse(process.env["MUTATION_PLAN"] ?? "") as Plan;

class PlannedOrder extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    return tests.flatMap((test) => files.filter(({ moduleId }) => moduleId.endsWith(`/${test}`)));
  }
}

const nearest = project("nearest", [...tests], {
  setupFiles: [SETUP, "test/mutate/setup.ts"],
  provide: { filesWithFewSlots: withFewSlots(readTests(process.cwd())) },
  maxWorkers: 1,
  bail: 1,
});

export default defineConfig({ test: { cache: false, sequence: { sequencer: PlannedOrder }, projects: [nearest] } });
