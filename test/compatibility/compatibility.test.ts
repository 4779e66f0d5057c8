// The first promise: a program that was written against a release works with every later one.
// program/ uses all that is public. It runs on today's build, and its answers are compared with
// those that the previous release has given (record.ts).
import { beforeAll, describe, expect, test } from "vitest";
import { longTest } from "../support/long.ts";
import { buildProgram } from "../support/processes/node-process.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE, RELEASES } from "../support/processes/release.ts";
import { type Difference, differencesOf, uncovered } from "./compare.ts";
import { INTENDED } from "./differences.ts";
import { ODD_MARK, type Report } from "./program/answers.ts";
import { readRecord } from "./record.ts";
import { Program, programHash, TODAY } from "./run.ts";

describe("a program that uses all that is public", () => {
  const intended = INTENDED.flatMap(({ answers }) => answers);
  let today: Report;
  let differences: Difference[];

  beforeAll(async () => {
    const recorded = readRecord({ release: PREVIOUS_RELEASE, program: programHash() });
    buildProgram();
    using program = new Program();
    today = await program.run(TODAY);
    differences = differencesOf(recorded, today);
  }, 1_800_000);

  test("leaves out no export, method, option, route, command or exit status", () => {
    expect(today.offered.length).toBeGreaterThan(500);
    expect(uncovered(today)).toEqual([]);
  });

  // A mistake in the program would fail in the same way on both builds, and so compare nothing.
  test("gets a result or a KvError for each ordinary call", () => {
    const failed = /^(?:"<never ends>"|\{"(?:throws|rejects|endsTheProcess)":(?!.*"KvError"))/;
    const ordinary = Object.entries(today.answers).filter(([name]) => !name.includes(ODD_MARK));
    expect(ordinary.filter(([, { value }]) => failed.test(JSON.stringify(value)))).toEqual([]);
  });

  // Otherwise the record would keep a false error as the right answer.
  test("finds nothing changed after a write that has failed", () => {
    const read = Object.entries(today.answers).filter(([, { value }]) => "afterFailure" in Object(value));
    expect(read.length).toBeGreaterThan(100);
    expect(read.filter(([, { value }]) => Object(value).afterFailure !== null)).toEqual([]);
  });

  test("gets the answers of the previous release, except for the intended differences", () => {
    expect(differences.filter(({ answer }) => !intended.includes(answer))).toEqual([]);
  });

  test("meets every intended difference", () => {
    const met = differences.map(({ answer }) => answer);
    expect(intended.filter((answer) => !met.includes(answer))).toEqual([]);
  });
});

longTest("the program finds the four programs of 0.4.0 that 0.5.0 has broken", async ({ skip }) => {
  skip(!hasReleases());
  using program = new Program();
  const [earlier, later] = await Promise.all([
    program.run(buildRelease(RELEASES.fifth)),
    program.run(buildRelease(RELEASES.sixth)),
  ]);
  expect(differencesOf(earlier, later).map(({ answer }) => answer)).toEqual(
    expect.arrayContaining([
      "events of /streams/feed?last=2 for */*",
      "events of /watch?prefix=feed:&since=now for */*",
      "SessionStore.set of a field = invalid Date",
      "addJob of a field = invalid Date",
      "the cluster of --host, with HOLDFAST_CONNECT",
      "the cluster of --host, with a local cluster",
      "watch.ready, with a loop that begins later",
    ]),
  );
});
