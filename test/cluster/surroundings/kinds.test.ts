// One short program for each kind of cause. pairs.test.ts draws random ones.
import { beforeAll, test } from "vitest";
import { buildProgram } from "../../support/processes/node-process.ts";
import { HAS_PRIVATE_NETWORKS } from "../up/private-network.ts";
import type { Cause } from "./program.ts";
import { runProgram } from "./run.ts";

const STALLS: Cause = { kind: "stalling leader", losesLead: false };

const PROGRAMS: Readonly<Record<string, readonly Cause[]>> = {
  "two nodes with swapped names": [{ kind: "swapped names", member: "n2", other: "n3", restarts: true }],
  "a name in another cluster": [{ kind: "wrong name", member: "n1", pointsTo: "another cluster", restarts: true }],
  "a name that is gone": [{ kind: "wrong name", member: "n3", pointsTo: "nowhere", restarts: false }],
  "a node with another CA": [{ kind: "another CA", member: "n2", restarts: true }],
  "a certificate that expires": [{ kind: "expired certificate", member: "n1", restarts: false }],
  "an unreadable key": [{ kind: "unreadable secret", member: "n1", file: "key.pem" }],
  "a standby with a wrong token": [{ kind: "wrong token", member: "c2", restarts: true }],
  "a running standby with another CA": [{ kind: "another CA", member: "c2", restarts: false }],
  "a standby that is cut off from a voter": [{ kind: "cut path", member: "c2", other: "n3" }],
  "a leader that is cut off from two voters": [
    { kind: "cut path", member: "c1", other: "n1" },
    { kind: "cut path", member: "c1", other: "n2" },
  ],
  "a dead node and a stalling leader": [STALLS, { kind: "dead node", member: "n3", by: "kill" }],
  "a moved node and a stalling leader": [STALLS, { kind: "moved node", member: "n1" }],
  "a full log pipe": [{ kind: "full log pipe", member: "c1" }],
};

beforeAll(() => buildProgram());

for (const [name, causes] of Object.entries(PROGRAMS))
  test.skipIf(!HAS_PRIVATE_NETWORKS).concurrent(`the cluster is truthful about ${name}, and heals`, async () => {
    await runProgram(causes, `npm test -- surroundings/kinds -t "${name}"`);
  });
