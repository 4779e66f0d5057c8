// No release takes back what an earlier one could do on a slow link, in a crowd or in an outage.
// program/network/ runs on today's build, and is compared with the best recorded answers.
import { readFileSync } from "node:fs";
import { beforeAll, describe, expect, test } from "vitest";
import { buildProgram } from "../support/processes/node-process.ts";
import { RELEASES } from "../support/processes/release.ts";
import { lossesOf, uncovered } from "./compare.ts";
import { EXTRA_ROUND_TRIPS } from "./differences.ts";
import type { Report } from "./program/answers.ts";
import { NETWORK_RELEASES, networkRecordFile, readRecord } from "./record.ts";
import { Program, programHash, TODAY } from "./run.ts";

/** Members that send no request, or only that of a counted one. */
const UNCOUNTED = [
  /^(?:Entry|KvError|TestCluster)\./,
  /\.(?:nodejs|Symbol)\./,
  /^LiveMap\.(?:ageMs|close|entries|error|forEach|get|keys|onChange|size|values)$/,
  /^Scan\.(?:return|throw)$/,
  /^Transaction\.(?:add|commit|delete|increment|put)$/,
  /^(?:Watch|StreamReader)\.(?:close|cursor|lastId)$/,
  /^(?:KvClient\.isReachable|Lock\.signal|KeyvStore\.capabilities|SessionStore\.createSession)$/,
];

function recorded(release: string): Report {
  return readRecord({ release, program: programHash("network") }, readFileSync(networkRecordFile(release), "utf8"));
}

describe("a program on a network", () => {
  let today: Report;

  beforeAll(async () => {
    buildProgram();
    using program = new Program();
    today = await program.run(TODAY, "network");
  }, 1_800_000);

  test("counts the round trips of every public method", () => {
    const methods = uncovered(today).filter((feature) => !feature.includes(" "));
    expect(methods.filter((method) => !UNCOUNTED.some((pattern) => pattern.test(method)))).toEqual([]);
    const failed = Object.entries(today.answers).filter(([, { value }]) => typeof value !== "number" && value !== true);
    expect(failed).toEqual([]);
  });

  // Like every write after a silence, an insert also waits for a ping (C8).
  test.for([
    ["insert", 3],
    ["insert after prepare", 1],
    ["insert after a pause", 4],
    ["list", 3],
    ["list after a pause", 3],
  ] as const)("a collection's %s takes at most %i round trips", ([call, tripsMax]) => {
    expect(today.answers[`Collection.${call}`]?.value).toBeLessThanOrEqual(tripsMax);
  });

  test("does as well as on the best release, except for the intended round trips", () => {
    const intended: Record<string, number> = {};
    for (const answer of EXTRA_ROUND_TRIPS.flatMap(({ answers }) => answers))
      intended[answer] = (intended[answer] ?? 0) + 1;
    expect(lossesOf(NETWORK_RELEASES.map(recorded), today)).toEqual(intended);
  });
});

test("the records show what 0.6.0 has lost against 0.5.0", () => {
  expect(lossesOf([recorded(RELEASES.sixth)], recorded(RELEASES.seventh))).toMatchObject({
    "KvClient.put with time for one round trip": 1,
    "KvClient.getMany on 2,000 keys": 15,
    "KvClient.deleteMany with previous on 2,000 keys": 124,
    "Lock.release beside a crowd on its lock": 1,
    "a watch through a wrong token": "fails",
    "a reader through a wrong token": "fails",
  });
});
