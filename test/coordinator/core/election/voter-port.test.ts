// V1–V3, V5: the vote that a coordinator keeps while there are two nodes.

import { expect, test } from "vitest";
import { LocalVoter, type LocalVoterFile } from "../../../../coordinator/core/election/local-voter.ts";
import type { Answer } from "../../../../coordinator/core/replicas/link.ts";
import type { ClusterId, OwnerId } from "../../../../shared/model/record.ts";
import type { Future } from "../../../../coordinator/core/coroutine.ts";
import { World, type Message } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

simulateSlots(64);

const FIRST = "127.0.0.1:7401";
const SECOND = "127.0.0.1:7402";
const OWNER = "00000000-0000-4000-8000-00000000000a";

/** With two nodes, the coordinator has the third vote (V5). */
function twoNodes(seed: number): World {
  const world = new World(seed);
  world.startCoordinator();
  for (const [node, address] of Object.entries({ A: "127.0.0.1:5001", B: "127.0.0.1:5002" })) {
    world.addNode(address);
    expect(world.ask({ op: "addnode", node, address })).toMatchObject({ phase: "done" });
  }
  return world;
}

function seatOf(world: World): string {
  const voters = world.ask({ op: "status" })["voters"] as { id: string }[];
  return voters.find(({ id }) => id.startsWith("coordinator:"))?.id ?? "";
}

test("V1–V3: a coordinator votes on its port in the same way as a node", () => {
  const world = twoNodes(71);
  const voter = seatOf(world);
  const found = world.ask({ op: "inspect" });
  expect(found).toMatchObject({ status: "ok", voter, node: null, promised: 1, ballot: [1, expect.any(Number)] });
  const { cluster } = JSON.parse(String(found["state"])) as { cluster: string };
  expect(found["cluster"]).toBe(cluster);
  const prepare = (epoch: number): Message => world.ask({ op: "prepare", cluster, voter, epoch, owner: OWNER });
  expect(prepare(1)).toMatchObject({ status: "error", code: "OUT_PROMISED", promised: 1 });
  expect(prepare(7)).toMatchObject({ status: "ok", promised: 7, ballot: found["ballot"], state: found["state"] });
  expect(world.ask({ op: "inspect" })).toMatchObject({ promised: 7 });
  const accept = { op: "accept", cluster, voter, owner: OWNER, ballot: [7, 1], state: found["state"] };
  expect(world.ask(accept)).toMatchObject({ status: "ok" });
  expect(world.ask({ ...accept, ballot: [6, 9] })).toMatchObject({ code: "OUT_PROMISED", promised: 7 });
});

test("a request for another voter, another cluster or without an owner is refused", () => {
  const world = twoNodes(72);
  const { cluster } = world.ask({ op: "inspect" });
  const vote = { op: "prepare", cluster, voter: seatOf(world), epoch: 9, owner: OWNER };
  expect(world.ask({ ...vote, voter: "coordinator:elsewhere" })).toMatchObject({ code: "WRONG_NODE" });
  expect(world.ask({ ...vote, voter: "A" })).toMatchObject({ code: "WRONG_NODE" });
  expect(world.ask({ ...vote, cluster: OWNER })).toMatchObject({ code: "WRONG_NODE" });
  expect(world.ask({ ...vote, owner: "me" })).toMatchObject({ code: "BAD_REQUEST" });
  expect(world.ask({ op: "inspect" })).toMatchObject({ promised: 1 });
});

test("V5: a second coordinator can win with the vote that the first one keeps", () => {
  const world = twoNodes(73);
  expect(world.ask({ op: "put", key: "k", value: "v" })).toMatchObject({ status: "ok" });
  world.crashCoordinator();
  world.crashNode("127.0.0.1:5001");
  world.startCoordinator(SECOND);
  world.runFor(3_000);
  expect(world.coordinators.get(SECOND)?.core?.role).toBe("waiting");
  // The first coordinator returns and does not reach the remaining node, so it cannot win alone.
  world.network.block(FIRST, "127.0.0.1:5002");
  world.network.block("127.0.0.1:5002", FIRST);
  world.startCoordinator(FIRST);
  world.runUntil(() => world.coordinators.get(SECOND)?.core?.role === "leader");
  expect(world.ask({ op: "inspect" })).toMatchObject({ promised: world.coordinators.get(SECOND)?.core?.epoch });
});

test("V2: no answer leaves before the record is on disk, not even a refusal", () => {
  const saved: { readonly file: LocalVoterFile; readonly token: number }[] = [];
  const voter = new LocalVoter("coordinator:1", undefined, {
    persist: (file, token) => void saved.push({ file, token }),
    address: FIRST,
    uuid: () => "2",
    wallClock: () => 0,
  });
  const cluster = "c" as ClusterId;
  const owner = OWNER as OwnerId;
  const request = { cluster, voter: "coordinator:1" };
  const answers = [
    voter.accept({ ...request, owner, ballot: [3, 1], state: "{}", initialize: true }),
    voter.accept({ ...request, owner, ballot: [3, 1], state: "{}" }),
    voter.prepare({ ...request, owner, epoch: 2 }),
    voter.inspection(),
  ];
  expect(answers.map(({ done }) => done)).toEqual([false, false, false, false]);
  for (const { token } of saved) voter.persisted(token, true);
  const received: unknown[] = [];
  for (const answer of answers) answer.whenDone(({ status, promised }) => received.push([status, promised]));
  expect(received).toEqual([
    ["ok", 3],
    ["ok", 3],
    ["error", 3],
    ["ok", 3],
  ]);
  expect(saved.at(-1)?.file.record).toMatchObject({ promised: 3, ballot: [3, 1] });
});

test("V2: a vote that could not be written is refused, and the next request writes it again", () => {
  const files: LocalVoterFile[] = [];
  const tokens: number[] = [];
  let full = false;
  const voter = new LocalVoter("coordinator:1", undefined, {
    persist: (file, token) => {
      if (!full) files.push(file);
      tokens.push(token);
    },
    address: FIRST,
    uuid: () => "2",
    wallClock: () => 0,
  });
  const said = (answer: Future<Answer>): unknown => {
    for (const token of tokens.splice(0)) voter.persisted(token, !full);
    let found: unknown;
    answer.whenDone(({ status, code }) => (found = code ?? status));
    return found;
  };
  const vote = { cluster: "c" as ClusterId, voter: "coordinator:1", owner: OWNER as OwnerId };
  expect(said(voter.accept({ ...vote, ballot: [1, 1], state: "{}", initialize: true }))).toBe("ok");
  full = true;
  expect(said(voter.prepare({ ...vote, epoch: 2 }))).toBe("DISK_FULL");
  expect(said(voter.inspection())).toBe("DISK_FULL");
  expect(files.at(-1)?.record).toMatchObject({ promised: 1 });
  full = false;
  expect(said(voter.prepare({ ...vote, epoch: 2 }))).toBe("ok");
  expect(files.at(-1)?.record).toMatchObject({ promised: 2 });
});
