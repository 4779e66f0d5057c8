// One short program for each kind of cause. pairs.test.ts draws random ones.
import { beforeAll, test } from "vitest";
import { buildProgram } from "../../support/processes/node-process.ts";
import { HAS_PRIVATE_NETWORKS } from "../up/private-network.ts";
import type { Cause } from "./program.ts";
import { runProgram } from "./run.ts";

const PROGRAMS: Readonly<Record<string, readonly Cause[]>> = {
  "a full log pipe": [{ kind: "full log pipe", member: "c1" }],
};

beforeAll(() => buildProgram());

for (const [name, causes] of Object.entries(PROGRAMS))
  test.skipIf(!HAS_PRIVATE_NETWORKS).concurrent(`the cluster is truthful about ${name}, and heals`, async () => {
    await runProgram(causes, `npm test -- surroundings/kinds -t "${name}"`);
  });
