// What the diagnosis decides in an outage, as data. diagnose.test.ts has the printed commands.
import { describe, expect, test } from "vitest";
import { diagnose, otherCluster } from "../../../coordinator/diagnosis/diagnose.ts";
import { type Facts, isCoordinator, type SeatFacts } from "../../../coordinator/diagnosis/facts.ts";
import { silent } from "../../../coordinator/diagnosis/survey.ts";
import type { ClusterState } from "../../../shared/model/cluster-state.ts";
import type { Presence, Problem, Seat, Step } from "../../../shared/protocol/problems.ts";

const OWN: Presence = { is: "own" };
const STOPPED = silent({ reason: "refused" });
const REFUSING = silent({ reason: "token" });
const BLANK: Presence = { is: "blank" };
const OLD: Presence = { is: "old" };
const LEADER = "leader:7401";

/** Each letter is a node. */
interface Cluster extends Partial<Facts> {
  /** Default: all nodes. */
  readonly voters?: string;
  /** The members of each slot. */
  readonly slots?: readonly string[];
  readonly leftOutAt?: Readonly<Record<string, number>>;
  readonly staleSlots?: Readonly<Record<string, readonly number[]>>;
  /** The queued ones. */
  readonly changes?: readonly object[];
}

function factsOf(found: Readonly<Record<string, Presence>>, cluster: Cluster = {}): Facts {
  const ids = Object.keys(found).filter((id) => !isCoordinator({ id }));
  const { voters = ids.join(""), slots = [ids.join("")], leftOutAt, staleSlots, changes = [], ...facts } = cluster;
  const seats = Object.entries(found).map(([id, presence]): SeatFacts => ({
    seat: { id, address: `${id}:5001`, found: presence },
    isDown: presence !== OWN,
    ...(staleSlots?.[id] && { staleSlots: new Set(staleSlots[id]) }),
  }));
  const state = {
    rf: 1,
    leader: { address: LEADER },
    members: ids.map((id) => ({ id, address: `${id}:5001`, leftOutAt: leftOutAt?.[id] })),
    voters: Array.from(voters, (id) => ({ id })),
    operations: changes.map((change) => ({ change })),
    slots: slots.map((members) => ({ members: Array.from(members) })),
  } as unknown as ClusterState;
  return { coordinator: "leads", state, seats, hasMajority: true, outsiders: [], isAlone: false, notes: [], ...facts };
}

function outageIn(found: Readonly<Record<string, Presence>>, cluster?: Cluster): Problem | undefined {
  return diagnose(factsOf(found, cluster)).find(({ severity }) => severity === "critical");
}

const seatsOf = (ids: string): Seat[] => Array.from(ids, (id) => expect.objectContaining({ id }) as Seat);
const ifGone = (ids: string): Pick<Step, "onlyIf"> => ({ onlyIf: { kind: "all disks gone", seats: seatsOf(ids) } });

function start(ids: string): Step {
  return { action: "start", seats: seatsOf(ids), onlyIf: { kind: "any disk exists", seats: seatsOf(ids) } };
}

function nameNodes(asked: string): Step {
  return { action: "name nodes", onlyIf: { kind: "other disk exists", seats: seatsOf(asked) } };
}

function startOver(ids: string): Step {
  return { action: "start over", ...ifGone(ids), loses: [{ what: "everything" }] };
}

function accept(old: string, gone: string): Step {
  return { action: "accept old data", seats: seatsOf(old), ...ifGone(gone), loses: [{ what: "newer writes" }] };
}

test("the most severe problem comes first, and of the notes only an election is critical", () => {
  const notes = [
    { kind: "clocks", detail: "they differ" },
    { kind: "election", detail: "nobody leads" },
  ] as const;
  expect(diagnose(factsOf({ A: OWN, B: OWN, C: STOPPED }, { notes }))).toMatchObject([
    { ...notes[1], severity: "critical", subject: [], steps: [] },
    { kind: "node missing", severity: "degraded" },
    { ...notes[0], severity: "warning", subject: [], steps: [] },
  ]);
});

test("a problem that only waits comes after one with a step, for which it may be waiting", () => {
  const facts = factsOf({ A: OWN, B: BLANK, D: STOPPED }, { slots: ["A"], changes: [{ op: "removenode", node: "B" }] });
  expect(diagnose(facts).map(({ steps }) => steps[0])).toEqual([start("D"), { action: "wait" }]);
});

test("missing copies are a problem only once the outage is over", () => {
  const kindsWith = (B: Presence): string[] => {
    const facts = factsOf({ A: OWN, B }, { slots: ["B"] });
    return diagnose({ ...facts, state: { ...facts.state!, rf: 3 } }).map(({ kind }) => kind);
  };
  expect(kindsWith(STOPPED)).toEqual(["keys unavailable", "node missing"]);
  expect(kindsWith(OWN)).toEqual(["too few nodes"]);
});

test("a node of another cluster leads to a switch, which loses nothing", () => {
  expect(otherCluster("data/node", "A:5001", "cluster.json")).toEqual({
    kind: "other cluster",
    directory: "data/node",
    subject: [],
    severity: "degraded",
    steps: [{ action: "switch cluster", via: "A:5001", file: "cluster.json" }],
  });
});

test.each<[string, Record<string, Presence>, Step[]]>([
  ["starts over if all nodes are blank", { A: BLANK, B: BLANK }, [start("AB"), startOver("AB")]],
  ["does not start over while a stopped node may have it", { A: BLANK, B: STOPPED }, [start("AB")]],
  ["has no step if no address is known", {}, []],
  ["asks for the other nodes if only one without a vote is known", { D: OWN }, [nameNodes("D")]],
  ["asks for them before it starts over", { B: BLANK, D: OWN }, [start("B"), nameNodes("BD"), startOver("B")]],
])("a cluster without a state %s", (_name, found, steps) => {
  const ids = Object.keys(found);
  const subject = seatsOf(ids.filter((id) => found[id] !== OWN).join(""));
  const problem = { kind: "no state", answering: ids.length - subject.length, severity: "critical", subject, steps };
  expect(outageIn(found, { state: undefined })).toEqual(problem);
});

describe("without a majority", () => {
  const LOST = { hasMajority: false, voters: "ABC" };
  const RECOVER = { action: "recover", via: "A:5001", loses: [{ what: "topology changes" }] };

  test("the voters are the subject, and a recovery waits for every disk that may be gone", () => {
    expect(outageIn({ A: OWN, B: STOPPED, C: BLANK, D: STOPPED, E: REFUSING }, LOST)).toStrictEqual({
      kind: "no majority",
      severity: "critical",
      answering: 1,
      voters: 3,
      subject: seatsOf("BC"),
      steps: [start("BCD"), { ...RECOVER, ...ifGone("BCD") }],
    });
  });

  test("a recovery uses the coordinator that remembers a newer state", () => {
    const outage = outageIn({ A: OWN, B: BLANK, C: BLANK }, { ...LOST, rememberedBy: LEADER });
    expect(outage?.steps[1]).toEqual({ ...RECOVER, coordinator: LEADER, ...ifGone("BC") });
  });

  test.each<[string, Record<string, Presence>, Step[]]>([
    ["an old copy is used first", { A: OWN, B: OLD, C: BLANK }, [start("BC"), accept("B", "BC")]],
    ["only a new start is left if no node answers", { A: BLANK, B: STOPPED }, [start("AB"), startOver("AB")]],
    ["nothing is given up while a voter probably runs", { A: OWN, B: REFUSING, C: BLANK }, [start("C")]],
    ["nothing is given up if no voter is known to be missing", { A: OWN, B: OWN, C: OWN, D: BLANK }, [start("D")]],
  ])("%s", (_name, found, steps) => {
    expect(outageIn(found, LOST)?.steps).toEqual(steps);
  });
});

describe("without a coordinator", () => {
  const NONE = { coordinator: "unknown" } as const;
  const STEP = { action: "start coordinator", via: "B:5001", usesEtcd: false };
  const outsidersAt = (...addresses: string[]) => addresses.map((address) => ({ address, isBlankNode: false }));

  test.each<[string, Cluster, object]>([
    ["at the last leader's address", { outsiders: outsidersAt("other:1") }, { ...STEP, address: LEADER }],
    ["elsewhere, if that is taken", { outsiders: outsidersAt("other:1", LEADER) }, STEP],
    ["on etcd, if the cluster has no voters", { voters: "" }, { ...STEP, address: LEADER, usesEtcd: true }],
  ])("one is started %s", (_name, cluster, step) => {
    const outage = outageIn({ A: STOPPED, B: OWN, C: OWN }, { ...NONE, ...cluster });
    expect(outage).toEqual({ kind: "no coordinator", severity: "critical", subject: [], steps: [step] });
  });

  test("it joins at a voter, because another node may have lost the cluster state in a restart", () => {
    const outage = outageIn({ A: OWN, B: OWN, C: OWN, D: OWN }, { ...NONE, voters: "BCD" });
    expect(outage?.steps).toMatchObject([{ action: "start coordinator", via: "B:5001" }]);
  });

  test("the nodes are started first if none answers", () => {
    expect(outageIn({ A: STOPPED }, { ...NONE, voters: "" })?.steps).toEqual([start("A")]);
  });
});

describe("keys", () => {
  const giveUp = (ids: string, ...loses: object[]): object => ({
    action: "give up",
    seats: seatsOf(ids),
    ...ifGone(ids),
    loses,
  });
  const TWO_GONE = { A: OWN, B: BLANK, C: BLANK };

  test("are available with two copies of three, or one of two", () => {
    expect(outageIn({ A: OWN, B: OWN, C: STOPPED }, { slots: ["ABC", "AC"] })).toBeUndefined();
  });

  test("are not judged by a coordinator that waits", () => {
    expect(outageIn(TWO_GONE, { coordinator: "waits" })).toBeUndefined();
  });

  test("that are unavailable concern only their own nodes, and giving those up has its cost by slot", () => {
    const found = { ...TWO_GONE, D: OWN, E: STOPPED };
    expect(outageIn(found, { slots: ["ABC", "ABC", "BC", "ADE"] })).toEqual({
      kind: "keys unavailable",
      severity: "critical",
      slots: 3,
      subject: seatsOf("BC"),
      steps: [start("BC"), giveUp("BC", { what: "all keys", slots: 1 }, { what: "latest writes", slots: 2 })],
    });
  });

  test("are not given up while one of their nodes probably runs", () => {
    expect(outageIn({ A: OWN, B: REFUSING, C: BLANK })?.steps).toEqual([start("C")]);
  });

  test("M6: without any copy wait for the nodes that may have a stale one, and others do not", () => {
    const found = { ...TWO_GONE, D: STOPPED, E: STOPPED, F: STOPPED, G: REFUSING, "coordinator:1": STOPPED };
    const stale = { leftOutAt: { D: 5, G: 5 }, staleSlots: { E: [0], F: [] } };
    expect(outageIn(found, { ...stale, slots: ["B", "ABC"] })?.steps).toMatchObject([
      start("BCDE"),
      { action: "give up", seats: seatsOf("BCDE"), ...ifGone("BCDEG") },
    ]);
    expect(outageIn(found, { ...stale, slots: ["ABC"] })?.steps[0]).toEqual(start("BC"));
  });

  test("M6: go back to the stale copy of the first node that answers and has one", () => {
    const found = { A: OWN, B: BLANK, C: OWN, D: OWN, E: STOPPED, "coordinator:1": OWN };
    const staleSlots = { C: [0, 1], D: [1, 2], E: [3] };
    const outage = outageIn(found, { slots: ["B", "B", "B", "B"], staleSlots, leftOutAt: { C: 5 } });
    expect(outage?.steps[1]?.loses).toStrictEqual([
      { what: "all keys", slots: 1 },
      { what: "writes since", slots: 2, node: "C", since: 5 },
      { what: "writes since", slots: 1, node: "D" },
    ]);
  });

  test("come from an old disk, unless that would overwrite a stale copy", () => {
    const [found, slots] = [{ A: OWN, B: OLD, C: BLANK }, ["BC", "BC"]];
    expect(outageIn(found, { slots })?.steps[1]).toEqual(accept("B", "BC"));
    expect(outageIn(found, { slots, staleSlots: { A: [0] } })?.steps[1]?.action).toBe("give up");
  });

  test("need a new node before the last one can be given up", () => {
    const step = outageIn({ A: BLANK })?.steps[1];
    expect(step).toMatchObject({ action: "add", nodes: [{ id: "B" }], ...ifGone("A") });
  });

  test("only need time once every node that is gone has a forced removal", () => {
    const removal = (node: string, force: boolean): object => ({ op: "removenode", node, force });
    const lastAfter = (...changes: object[]): unknown => outageIn(TWO_GONE, { changes })?.steps[1]?.action;
    expect(lastAfter(removal("B", true), removal("C", false), removal("C", true))).toBe("wait");
    expect(lastAfter(removal("B", true), removal("C", false))).toBe("give up");
  });
});
