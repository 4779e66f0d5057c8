// From the answers of a survey to the printed commands.
import picocolors from "picocolors";
import { expect, test } from "vitest";
import { type Setup, UNKNOWN_SETUP } from "../../../coordinator/diagnosis/commands.ts";
import { diagnose } from "../../../coordinator/diagnosis/diagnose.ts";
import { explain } from "../../../coordinator/diagnosis/explain.ts";
import type { Facts } from "../../../coordinator/diagnosis/facts.ts";
import { silent } from "../../../coordinator/diagnosis/survey.ts";
import { problemLines } from "../../../coordinator/shell/problems.ts";
import type { ClusterState } from "../../../shared/model/cluster-state.ts";
import type { Presence } from "../../../shared/protocol/problems.ts";

const OWN: Presence = { is: "own" };
const STOPPED = silent({ reason: "refused" });
const BLANK: Presence = { is: "blank" };
const OLD: Presence = { is: "old" };

const BY_HAND: Setup = {
  ...UNKNOWN_SETUP,
  directories: [
    { path: "data/node-5002", incarnation: "disk of B", port: 5002 },
    { path: "elsewhere", incarnation: "disk of C", port: undefined },
  ],
};
const UNDER_UP: Setup = {
  ...UNKNOWN_SETUP,
  up: { project: "", directory: "data/up", nodes: ["A", "B", "C"], isStore: false },
};

/** Three nodes with a copy of every key. @param voters Default: all of them. */
function factsOf(found: readonly Presence[], voters = "ABC", host = "127.0.0.1"): Facts {
  const members = ["A", "B", "C"].map((id, at) => ({
    id,
    address: `${host}:${5001 + at}`,
    incarnation: `disk of ${id}`,
  }));
  const seats = members.map((member, at) => ({ seat: { ...member, found: found[at]! }, isDown: found[at] !== OWN }));
  const votes = seats.filter(({ seat }) => voters.includes(seat.id));
  const state = {
    rf: 3,
    leader: { address: `${host}:7401` },
    members,
    voters: votes.map(({ seat }) => seat),
    operations: [],
    slots: [{ members: ["A", "B", "C"] }],
  } as unknown as ClusterState;
  const hasMajority = 2 * votes.filter(({ isDown }) => !isDown).length > votes.length;
  return { coordinator: "leads", state, seats, hasMajority, outsiders: [], isAlone: false, notes: [] };
}

function commandsOf(facts: Facts, setup: Setup): (readonly string[])[] {
  return diagnose(facts).flatMap((problem) => explain(problem, setup).steps.map(({ commands }) => commands));
}

test("a healthy cluster has no problem", () => {
  expect(diagnose(factsOf([OWN, OWN, OWN]))).toEqual([]);
});

test("a dropped node that is gone is given up with the last copy, whose removal would wait for it", () => {
  const facts = factsOf([OWN, BLANK, BLANK], "A");
  const members = facts.state?.members.map((member) => (member.id === "C" ? { ...member, leftOutAt: 1 } : member));
  const state = { ...facts.state, rf: 2, members, slots: [{ members: ["B"] }] } as unknown as ClusterState;
  const [problem] = diagnose({ ...facts, state });
  expect(problem?.steps.at(-1)).toMatchObject({ action: "give up", seats: [{ id: "B" }, { id: "C" }] });
});

test.each<[string, Facts, string[]]>([
  ["one node is stopped", factsOf([OWN, STOPPED, OWN]), ["start", "join"]],
  ["two are stopped", factsOf([OWN, STOPPED, STOPPED]), ["start", "recover"]],
  ["two are blank", factsOf([OWN, BLANK, BLANK]), ["start", "recover"]],
  ["two are blank, and the third votes alone", factsOf([OWN, BLANK, BLANK], "A"), ["start", "give up"]],
  ["one is blank, and one is old", factsOf([OWN, BLANK, OLD]), ["start", "accept old data"]],
  ["all are blank", factsOf([BLANK, BLANK, BLANK]), ["start", "start over"]],
  ["one of two refuses our token", factsOf([OWN, STOPPED, silent({ reason: "token" })]), ["start", "correct"]],
])("the steps if %s", (_name, facts, actions) => {
  const steps = diagnose(facts).flatMap((problem) => problem.steps);
  expect(steps.map(({ action }) => action)).toEqual(actions);
  for (const { loses, onlyIf } of steps) if (loses) expect(onlyIf?.kind).toBe("all disks gone");
});

test("a command names the directory that has the node's disk, and a new node touches none", () => {
  expect(commandsOf(factsOf([OWN, STOPPED, STOPPED]), BY_HAND)).toEqual([
    ["./node_server 5002 &", "./node_server 5003 --data-dir elsewhere &"],
    ["./runtime recover --unsafe --join 127.0.0.1:5001"],
  ]);
  expect(commandsOf(factsOf([OWN, STOPPED, OWN]), BY_HAND)[1]).toEqual([
    "./node_server 5004 --id B --join 127.0.0.1:5001 &",
  ]);
});

test("no command starts a node whose directory is unknown, or that runs on another machine", () => {
  expect(commandsOf(factsOf([STOPPED, OWN, OWN]), BY_HAND)[0]).toEqual([]);
  expect(commandsOf(factsOf([OWN, STOPPED, OWN], "ABC", "db.example"), BY_HAND)).toEqual([[], []]);
});

test.each<[string, Facts, string[], RegExp]>([
  [
    "does not listen",
    factsOf([OWN, STOPPED, OWN]),
    ["wait", "join"],
    /^Node B is starting.*: process 7 .* at \S+:\d.*--join/,
  ],
  ["does not answer", factsOf([OWN, silent({ reason: "no answer" }), OWN]), ["correct", "join"], /^Node B runs: /],
  ["waits beside a stopped one", factsOf([OWN, STOPPED, STOPPED]), ["start", "wait", "recover"], /^If node C still/],
  ["refuses our token", factsOf([OWN, silent({ reason: "token" }), OWN]), ["correct"], /^It refuses our token/],
])("no step starts a node that holds its directory and %s", (_name, facts, actions, first) => {
  const directories = BY_HAND.directories.map((one) => (one.port === 5002 ? { ...one, holder: "7" } : one));
  for (const setup of [BY_HAND, UNDER_UP]) {
    const steps = diagnose(facts).flatMap((problem) => explain(problem, { ...setup, directories }).steps);
    expect(steps.map(({ action }) => action)).toEqual(actions);
    expect(steps[0]?.sentence).toMatch(first);
    expect(steps.flatMap(({ commands }) => commands)).not.toContain("./node_server 5002 &");
  }
});

test("under `up`, the commands are those of `up`", () => {
  expect(commandsOf(factsOf([OWN, STOPPED, OWN]), UNDER_UP)[1]).toEqual(["./runtime up --detach --nodes 3"]);
  expect(commandsOf(factsOf([OWN, OLD, OLD]), UNDER_UP)[1]).toEqual(["./runtime up --detach --accept-old-data"]);
  expect(commandsOf(factsOf([OWN, BLANK, BLANK]), UNDER_UP)[1]).toEqual(["./runtime recover --unsafe"]);
});

test("a node that has replaced one of `up` by hand is started by hand", () => {
  const setup = { ...UNDER_UP, directories: BY_HAND.directories };
  expect(commandsOf(factsOf([OWN, STOPPED, OWN]), setup)[0]).toEqual(["./node_server 5002 &"]);
  expect(commandsOf(factsOf([OWN, OWN, STOPPED]), setup)[0]).toEqual(["./runtime up --detach"]);
});

test("the step that starts two nodes also applies if only one has its data", () => {
  const [problem] = diagnose(factsOf([STOPPED, STOPPED, OWN]));
  expect(explain(problem!, BY_HAND).steps[0]).toMatchObject({
    sentence: expect.stringMatching(/^If node A or node B still has its data, .* no command for node A:$/),
    commands: ["./node_server 5002 &"],
  });
});

test("under `up`, a directory that is in the way is moved aside before the right one is put back", () => {
  const directories = [{ path: "data/up/B", incarnation: "a blank disk", port: undefined }];
  const [problem] = diagnose(factsOf([OWN, BLANK, STOPPED]));
  expect(explain(problem!, { ...UNDER_UP, directories }).steps[0]?.sentence).toContain(
    "move data/up/B aside, put back data/up/B and data/up/C",
  );
});

test("under `up`, a lost vote is put back with the directories", () => {
  const facts = factsOf([OWN, STOPPED, OWN], "AB");
  const seat = { id: "coordinator:1", address: "127.0.0.1:7401", found: BLANK };
  const state = { ...facts.state, voters: [...(facts.state?.voters ?? []), seat] } as unknown as ClusterState;
  const [problem] = diagnose({ ...facts, state, seats: [...facts.seats, { seat, isDown: true }] });
  expect(explain(problem!, UNDER_UP).steps[0]?.sentence).toContain(
    "put back data/up/B and data/up/cluster.json.voter*",
  );
});

test("a full disk is critical if puts fail, and deletes are only advised if they are accepted", () => {
  const healthy = factsOf([OWN, OWN, OWN]);
  const withFull = (count: number, full: "deletes" | "nothing") => {
    const seats = healthy.seats.map((one, at) => (at < count ? { ...one, full } : one));
    const { severity, steps } = explain(diagnose({ ...healthy, seats })[0]!, BY_HAND);
    return [severity, steps[0]?.sentence.includes("delete")];
  };
  expect([withFull(1, "deletes"), withFull(2, "nothing")]).toEqual([
    ["degraded", true],
    ["critical", false],
  ]);
});

test("sentences fit 80 columns, and a command stays on one line", () => {
  const setup = { ...BY_HAND, connect: ["--connect", `${"long.".repeat(20)}example:7401`] };
  const problems = diagnose(factsOf([OWN, BLANK, STOPPED], "A")).map((problem) => explain(problem, setup));
  const wide = problemLines(problems, picocolors.createColors(false)).filter(({ length }) => length > 80);
  expect(wide).toEqual(problems[0]?.steps[1]?.commands.map((command) => `    ${command}`));
});
