// The first promise: a program that was written against a release works with every later one.
// program/ uses all that is public. It runs on two builds, and their answers are compared.
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { LONG, longTest } from "../support/long.ts";
import { buildProgram } from "../support/processes/node-process.ts";
import { buildRelease, hasReleases, PREVIOUS_RELEASE, RELEASES } from "../support/processes/release.ts";
import { useUsualPorts } from "../support/processes/usual-ports.ts";
import { differencesOf, uncovered } from "./compare.ts";
import { INTENDED } from "./differences.ts";
import { ODD_MARK, type Report } from "./program/answers.ts";
import type { Part } from "./program/main.ts";
import { Program, TODAY } from "./run.ts";

describe.skipIf(!hasReleases())("a program that uses all that is public", () => {
  const commits = new Set<string>([PREVIOUS_RELEASE, ...(LONG ? [RELEASES.fifth, RELEASES.sixth] : [])]);
  const names = ["today", ...commits];
  const reports = new Map<string, Report>();
  const reportOf = (name: string): Report => reports.get(name) ?? { offered: [], answers: {} };
  let program: Program;

  async function run(name: string, part: Part): Promise<void> {
    const { offered, fields = [], answers } = await program.run(commits.has(name) ? buildRelease(name) : TODAY, part);
    const known = reportOf(name);
    reports.set(name, {
      offered: [...known.offered, ...offered],
      fields: [...(known.fields ?? []), ...fields],
      answers: { ...known.answers, ...answers },
    });
  }

  beforeAll(async () => {
    buildProgram();
    program = new Program();
    await Promise.all(names.map((name) => run(name, "free-ports")));
  }, 1_800_000);
  afterAll(() => program[Symbol.dispose]());

  // Other files wait for these ports, so it takes them after the larger part.
  describe("also at the usual ports", () => {
    useUsualPorts();
    beforeAll(async () => {
      for (const name of names) await run(name, "usual-ports");
    });

    test("leaves out no export, method, option, route, command or exit status", () => {
      expect(reportOf("today").offered.length).toBeGreaterThan(500);
      expect(uncovered(reportOf("today"))).toEqual([]);
    });

    // A mistake in the program would fail in the same way on both builds, and so compare nothing.
    test("gets a result or a KvError for each ordinary call", () => {
      const failed = /^(?:"<never ends>"|\{"(?:throws|rejects|endsTheProcess)":(?!.*"KvError"))/;
      const ordinary = Object.entries(reportOf("today").answers).filter(([name]) => !name.includes(ODD_MARK));
      expect(ordinary.filter(([, { value }]) => failed.test(JSON.stringify(value)))).toEqual([]);
    });

    test("gets the answers of the previous release, except for the intended differences", () => {
      const intended = INTENDED.flatMap(({ answers }) => answers);
      const differences = differencesOf(reportOf(PREVIOUS_RELEASE), reportOf("today"));
      expect(differences.filter(({ answer }) => !intended.includes(answer))).toEqual([]);
    });

    test("meets every intended difference", () => {
      const met = differencesOf(reportOf(PREVIOUS_RELEASE), reportOf("today")).map(({ answer }) => answer);
      expect(INTENDED.flatMap(({ answers }) => answers).filter((answer) => !met.includes(answer))).toEqual([]);
    });

    longTest("finds the four programs of 0.4.0 that 0.5.0 has broken", () => {
      const found = differencesOf(reportOf(RELEASES.fifth), reportOf(RELEASES.sixth)).map(({ answer }) => answer);
      expect(found).toEqual(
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
  });
});
