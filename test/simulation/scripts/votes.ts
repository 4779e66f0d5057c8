// Scripts for the identity of votes: replaced disks (N1), and copied coordinators (V8).
import type { Passing } from "../world/network.ts";
import { A, B, C, FIRST, type ScriptedCluster, type Scripts, SECOND, step } from "./script.ts";

export const VOTE_SCRIPTS: Scripts = {
  // C's first disk has promised a candidate, whose machine then sleeps. A is its second vote.
  "N1-promises": {
    run(cluster) {
      const { world } = cluster;
      cluster.startStandby();
      const reachA = cluster.hold(prepareFor(A));
      const reachB = cluster.hold(prepareFor(B));
      sleepAfter(cluster, prepareFor(C), () => {
        replaceC(cluster);
        changeWithoutA(cluster);
      });
      reachA();
      world.runFor(500);
      reachB();
      return fateOfChange(cluster);
    },
    withRule: "kept",
    withoutRule: "forgotten",
  },

  // C's first disk is put back between the discovery and the promises, and B is slow.
  "N1-votes+N1-answers": {
    run(cluster) {
      const { world } = cluster;
      const { disk } = cluster.node(C);
      replaceC(cluster);
      cluster.startStandby();
      const reachA = cluster.hold(prepareFor(A));
      const reachB = cluster.hold(prepareFor(B));
      world.crashNode(C);
      sleepAfter(cluster, prepareFor(A), () => {
        world.startNode(C);
        changeWithoutA(cluster);
        world.crashCoordinator(FIRST);
        world.crashNode(C);
        cluster.node(C).disk = disk;
        world.startNode(C);
      });
      reachA();
      world.runFor(1_500);
      reachB();
      return fateOfChange(cluster);
    },
    withRule: "kept",
    withoutRule: "forgotten",
  },

  // The state changes between the discovery and the promises.
  "C1-adopt": {
    run(cluster) {
      cluster.startStandby();
      const release = cluster.hold(prepareFor(A, B, C));
      sleepAfter(cluster, prepareFor(A), () => changeWithoutA(cluster));
      release();
      return fateOfChange(cluster);
    },
    withRule: "kept",
    withoutRule: "forgotten",
  },

  // The coordinator restarts without its vote, and B dies before the vote is replaced.
  "N1-heartbeats": {
    members: 2,
    run(cluster) {
      const { world } = cluster;
      world.crashCoordinator(FIRST);
      world.coordinators.get(FIRST)!.voterFile = undefined;
      world.startCoordinator(FIRST);
      world.runUntil(() => world.leader !== undefined);
      cluster.drop(({ message }) => message["op"] === "accept");
      world.runFor(500);
      world.crashNode(B);
      world.runFor(3_000);
      return cluster.increment() === "NO_LEADER" ? "no lease" : "lease";
    },
    withRule: "no lease",
    withoutRule: "lease",
  },

  "N1-join": {
    members: 2,
    run(cluster) {
      const { world } = cluster;
      cluster.put("value");
      cluster.send({ op: "addnode", node: "C", address: C });
      cluster.runUntilSent(step("incoming"));
      replaceC(cluster);
      return world.rejoining.has(C) ? "waits" : cluster.stored(C)?.value;
    },
    withRule: "value",
    withoutRule: "waits",
  },

  // The copy first starts while the original is down.
  V8: {
    members: 2,
    run(cluster) {
      cluster.put("old");
      cluster.world.crashCoordinator(FIRST);
      startCopy(cluster);
      return readInOtherHalf(cluster, SECOND, FIRST);
    },
    withRule: "no leader",
    withoutRule: "old",
  },

  // The copy is made while there is one node, so the id of the vote is not in the state yet.
  "V8-follow": {
    members: 1,
    run(cluster) {
      const { world } = cluster;
      startCopy(cluster);
      cluster.must({ op: "addnode", node: "B", address: B });
      const { cluster: id, voter } = cluster.must({ op: "inspect" });
      const { code } = world.ask({ op: "prevote", cluster: id, voter, epoch: 9 }, 1_000, SECOND);
      return code === "WRONG_NODE" ? "own id" : "shared id";
    },
    withRule: "own id",
    withoutRule: "shared id",
  },

  // The standby knows the leader by another name, as from `--join`, and takes over while B is down.
  "V8-alias": {
    members: 2,
    run(cluster) {
      const { world } = cluster;
      const alias = "localhost:7400";
      world.network.alias(alias, FIRST);
      cluster.startStandby();
      world.runFor(1_000);
      const standby = world.coordinators.get(SECOND)!;
      const file = standby.clusterFile!;
      world.crashCoordinator(SECOND);
      standby.clusterFile = { ...file, addresses: [...file.addresses, alias] };
      cluster.startStandby();
      world.crashNode(B);
      world.runFor(12_000);
      cluster.delay(50, ({ to, message }) => message["op"] === "inspect" && to === A);
      let inspections = 0; // the alias is asked second, and answers last
      cluster.delay(20, ({ to, message }) => message["op"] === "inspect" && to === FIRST && ++inspections === 2);
      standby.diskFull = true; // its own vote joins late
      cluster.must({ op: "stepdown" });
      world.runFor(3_000);
      standby.diskFull = false;
      world.runFor(5_000);
      return cluster.increment() === "NO_LEADER" ? "no majority" : "serves";
    },
    withRule: "serves",
    withoutRule: "no majority",
  },

  // The coordinator moves while C is being added, and B dies before C has its data.
  "V8-replace": {
    members: 2,
    run(cluster) {
      const { world } = cluster;
      cluster.put("value");
      const endDelay = cluster.delay(800, (passing) => step("incoming")(passing) || step("copied")(passing));
      cluster.send({ op: "addnode", node: "C", address: C });
      cluster.runUntilSent(step("incoming"));
      world.crashCoordinator(FIRST);
      startCopy(cluster, 0);
      cluster.runUntilSent(step("incoming"));
      world.runFor(1_200);
      world.crashNode(B);
      endDelay();
      world.runFor(30_000);
      return cluster.get();
    },
    withRule: "value",
    withoutRule: "NO_LEADER",
  },

  // The leader's disk is full when its vote is about to join. B dies much later.
  "V5-retry": {
    members: 1,
    run(cluster) {
      const { world } = cluster;
      const leader = world.coordinators.get(FIRST)!;
      cluster.put("value");
      world.runFor(2_000); // the id of the vote is on disk
      leader.diskFull = true;
      cluster.must({ op: "addnode", node: "B", address: B });
      world.runFor(5_000);
      leader.diskFull = false;
      world.runFor(5_000);
      world.crashNode(B);
      world.runFor(30_000);
      return cluster.get();
    },
    withRule: "value",
    withoutRule: "NO_LEADER",
  },
};

function prepareFor(...addresses: readonly string[]): (passing: Passing) => boolean {
  return ({ to, message }) => message["op"] === "prepare" && addresses.includes(to);
}

/** The leader hangs until the standby has sent a request. Then the standby's machine sleeps. */
function sleepAfter(cluster: ScriptedCluster, request: (passing: Passing) => boolean, meanwhile: () => void): void {
  const { world } = cluster;
  const leader = world.coordinators.get(FIRST)!.process;
  const candidate = world.coordinators.get(SECOND)!.process;
  leader.pause();
  cluster.runUntilSent(request);
  world.runFor(20);
  const sleptAt = world.timers.now;
  candidate.pause();
  leader.resume();
  meanwhile();
  candidate.wakeUp(world.timers.now - sleptAt);
}

export function replaceC(cluster: ScriptedCluster): void {
  const { world } = cluster;
  world.crashNode(C);
  cluster.node(C).wipe();
  world.startNode(C);
  world.join({ op: "join", node: "C", address: C });
  world.runFor(10_000);
}

function changeWithoutA(cluster: ScriptedCluster): void {
  cluster.world.runFor(1_000); // the leader renews its lease
  cluster.drop(({ from, to }) => from === FIRST && to === A);
  cluster.must({ op: "addapp", app: "shop" });
}

function fateOfChange({ world }: ScriptedCluster): string {
  world.runUntil(() => (world.leader?.core?.epoch ?? 0) > 1);
  return world.leader?.core?.state?.applications ? "kept" : "forgotten";
}

/** Starts a coordinator at `SECOND` with the files of `FIRST`. */
export function startCopy({ world }: ScriptedCluster, runMs = 3_000): void {
  world.startCoordinator(SECOND);
  world.crashCoordinator(SECOND);
  world.coordinators.get(SECOND)!.voterFile = world.coordinators.get(FIRST)!.voterFile;
  world.startCoordinator(SECOND);
  world.runFor(runMs);
}

/** The leader and A confirm a write alone. Then only the other coordinator and B run. */
export function readInOtherHalf(cluster: ScriptedCluster, leader: string, other: string): unknown {
  const { world } = cluster;
  world.crashCoordinator(other);
  world.crashNode(B);
  world.runFor(12_000);
  cluster.put("new");
  world.crashCoordinator(leader);
  world.crashNode(A);
  world.startNode(B);
  world.startCoordinator(other);
  world.runFor(15_000);
  return world.leader ? cluster.get() : "no leader";
}
