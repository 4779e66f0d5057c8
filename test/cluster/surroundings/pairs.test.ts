// Random pairs of causes. Each program has a seed of its own. SEED is the first one, and PROGRAMS
// says how many run.
import { beforeAll, test } from "vitest";
import { LONG } from "../../support/long.ts";
import { buildProgram } from "../../support/processes/node-process.ts";
import { SEED } from "../../support/seed.ts";
import { HAS_PRIVATE_NETWORKS } from "../up/private-network.ts";
import { drawPair } from "./program.ts";
import { runProgram } from "./run.ts";

const PROGRAMS = Number(process.env["PROGRAMS"] ?? (LONG ? 20 : 0));

beforeAll(() => buildProgram());

for (let seed = SEED; seed < SEED + PROGRAMS; seed++)
  test
    .skipIf(!HAS_PRIVATE_NETWORKS)
    .concurrent(`the cluster is truthful and heals, with the seed ${seed}`, async () => {
      await runProgram(drawPair(seed), `SEED=${seed} PROGRAMS=1 npm test -- surroundings/pairs`);
    });
