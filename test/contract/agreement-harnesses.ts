// The implementations that agreement.ts tests: voters and an etcd in the simulator, and a real
// etcd.

import { LeaderTime } from "../../shared/model/cluster-time.ts";
import { EtcdAgreement, type EtcdConfig } from "../../coordinator/core/election/etcd.ts";
import { EtcdCalls, type EtcdEffect } from "../../coordinator/core/election/etcd-calls.ts";
import { Heartbeats } from "../../coordinator/core/election/heartbeats.ts";
import { LocalVoter } from "../../coordinator/core/election/local-voter.ts";
import type { Leadership, StateLog } from "../../coordinator/core/election/agreement.ts";
import { VoterAgreement } from "../../coordinator/core/election/campaign.ts";
import { Voters } from "../../coordinator/core/election/voters.ts";
import { EtcdGateway } from "../../coordinator/server/etcd/gateway.ts";
import { CHANNELS, type Channel } from "../../coordinator/core/replicas/link.ts";
import { timeoutsOf } from "../../coordinator/core/timeouts.ts";
import { Links } from "../../coordinator/core/replicas/links.ts";
import type { ClusterState } from "../../shared/model/cluster-state.ts";
import type { ClusterId, Incarnation, NodeId, OwnerId } from "../../shared/model/record.ts";
import { type Future, run } from "../../coordinator/core/coroutine.ts";
import { allSlots } from "../../shared/model/hash.ts";
import { Timers } from "../../shared/timers.ts";
import { Process } from "../simulation/world/process.ts";
import { World } from "../simulation/world/world.ts";
import { EtcdProcess } from "../support/processes/etcd-process.ts";
import type { AgreementHarness, Participant } from "./agreement.ts";
import { simulateSlots } from "../simulation/mutants/switches.ts";

const NODES = ["127.0.0.1:5001", "127.0.0.1:5002", "127.0.0.1:5003"];
const FIRST_COORDINATOR = "127.0.0.1:7401";
const CLUSTER = "00000000-0000-4000-8000-000000000001" as ClusterId;
const REDIAL_MS = 30;
const TICK_MS = 2;

/** @param name A single letter. */
const ownerOf = (name: string): OwnerId => `00000000-0000-4000-8000-0000000000${name.charCodeAt(0)}` as OwnerId;
const addressOf = (name: string): string => `127.0.0.1:80${name.charCodeAt(0)}`;

/** A coordinator creates a cluster of three nodes and dies. */
function worldOfThree(seed: number, etcd: boolean): { readonly world: World; readonly cluster: ClusterId } {
  simulateSlots(16);
  const world = new World(seed, { etcd });
  world.startCoordinator();
  NODES.forEach((address, index) => {
    world.addNode(address);
    world.ask({ op: "addnode", node: ["A", "B", "C"][index], address });
  });
  const cluster = world.coordinator?.state?.cluster as ClusterId;
  world.crashCoordinator(FIRST_COORDINATOR);
  world.runFor(5_000);
  return { world, cluster };
}

/** The connections of one coordinator in the simulated network. */
function linksIn(world: World, process: Process): Links {
  const links = new Links(world.timers, (effect) => {
    if (effect.type === "dial") for (const channel of CHANNELS) dial(effect.address, channel);
    if (effect.type === "send") sending.get(`${effect.address} ${effect.channel}`)?.(effect.message);
  });
  const sending = new Map<string, (message: object) => void>();
  const dial = (address: string, channel: Channel): void =>
    world.network.connect(process, address, {
      up: (connection) => {
        sending.set(`${address} ${channel}`, (message) => connection.send(process, message));
        links.up(address, channel);
      },
      line: (_connection, message) => links.received(address, message),
      down: () => {
        sending.delete(`${address} ${channel}`);
        links.down(address, channel);
        process.after(REDIAL_MS, () => dial(address, channel));
      },
    });
  return links;
}

function votersOf(links: Links, name: string): Voters {
  const voters = new Voters(
    links,
    new LocalVoter(`coordinator:${name}`, undefined, {
      address: addressOf(name),
      uuid: () => name,
      persist: () => undefined,
      wallClock: () => 0,
    }),
  );
  for (const address of NODES) voters.addKnownAddress(address);
  return voters;
}

function untilIn(world: World): AgreementHarness["until"] {
  return <T>(future: Future<T>): Promise<T> => {
    world.runUntil(() => future.done);
    return new Promise((resolve) => future.whenDone(resolve));
  };
}

export function simulatedVoters(seed: number): AgreementHarness {
  const { world, cluster } = worldOfThree(seed, false);
  const join = (name: string): Participant => {
    const [owner, address] = [ownerOf(name), addressOf(name)];
    const process = new Process(address, world.timers);
    process.start();
    const voters = votersOf(linksIn(world, process), name);
    const startHeartbeats = (leading: Leadership, stateLog: StateLog): void => {
      const nothing = (): void => {};
      const time = new LeaderTime(leading.epoch, world.timers.now, () => process.wallTime);
      const host = { timers: world.timers, voters, stateLog, time, leading, resumed: nothing, notice: nothing };
      run(new Heartbeats({ ...host, timeouts: timeoutsOf(), answered: nothing }).run());
    };
    return { owner, address, agreement: new VoterAgreement(world.timers, voters), startHeartbeats };
  };
  const setUnreachable = (unreachable: boolean): Promise<void> => {
    for (const address of NODES.slice(1)) if (unreachable) world.crashNode(address);
    for (const address of NODES.slice(1)) if (!unreachable) world.startNode(address);
    return Promise.resolve();
  };
  return {
    timers: world.timers,
    cluster,
    join,
    until: untilIn(world),
    setUnreachable,
    dispose: () => Promise.resolve(),
  };
}

/** @param loss Probability that a request or its answer is lost, or that a request runs twice. */
export function simulatedEtcd(seed: number, loss: number): AgreementHarness {
  const { world, cluster } = worldOfThree(seed, true);
  const { etcd } = world;
  if (!etcd) throw new Error("no etcd");
  etcd.loss = loss;
  const join = (name: string): Participant => {
    const [owner, address] = [ownerOf(name), addressOf(name)];
    const process = new Process(address, world.timers);
    process.start();
    const calls: EtcdCalls = new EtcdCalls(({ call, request }: EtcdEffect) =>
      etcd.call(process, request, (answer) => calls.answered(call, answer)),
    );
    const voters = votersOf(linksIn(world, process), name);
    const config: EtcdConfig = { location: "etcd://simulated/k", prefix: "k" };
    const agreement = new EtcdAgreement({ timers: world.timers, calls, voters, ...config });
    return { owner, address, agreement, startHeartbeats: () => undefined };
  };
  const setUnreachable = (unreachable: boolean): Promise<void> => {
    etcd.gone = unreachable;
    return Promise.resolve();
  };
  return {
    timers: world.timers,
    cluster,
    join,
    until: untilIn(world),
    setUnreachable,
    dispose: () => Promise.resolve(),
  };
}

/** A real etcd behind the gateway. There are no storage nodes that could know a newer epoch. */
export async function realEtcd(): Promise<AgreementHarness> {
  const etcd = await EtcdProcess.start(1);
  const timers = new Timers(performance.now());
  const clock = setInterval(() => timers.advance(performance.now()), TICK_MS);
  const gateways: EtcdGateway[] = [];
  const join = (name: string): Participant => {
    const gateway = new EtcdGateway({ endpoints: etcd.endpoints, tls: false });
    gateways.push(gateway);
    const calls: EtcdCalls = new EtcdCalls(({ call, request }) => {
      void gateway.call(request).then((answer) => calls.answered(call, answer));
    });
    const voters = votersOf(new Links(timers, () => undefined), name);
    const agreement = new EtcdAgreement({ timers, calls, voters, location: "etcd://real/k", prefix: "k" });
    return {
      owner: ownerOf(name),
      address: addressOf(name),
      agreement,
      startHeartbeats: () => undefined,
    };
  };
  const until = <T>(future: Future<T>): Promise<T> => new Promise((resolve) => future.whenDone(resolve));
  const founder = join("Z");
  await until(
    run(
      founder.agreement.createCluster(founder.owner, founder.address, { ballot: [1, 1], state: firstState(founder) }),
    ),
  );
  await until(run(founder.agreement.resign()));
  const setUnreachable = async (unreachable: boolean): Promise<void> => {
    if (unreachable) return await etcd.kill();
    etcd.startAll();
    await etcd.answers();
  };
  const dispose = async (): Promise<void> => {
    clearInterval(clock);
    for (const gateway of gateways) gateway.close();
    await etcd.close();
  };
  return { timers, cluster: CLUSTER, join, until, setUnreachable, dispose };
}

function firstState({ owner, address }: Participant): ClusterState {
  const node = "A" as NodeId;
  return {
    cluster: CLUSTER,
    seed: 1,
    rf: 3,
    leader: { owner, address },
    members: [{ id: node, incarnation: "i" as Incarnation, address: "127.0.0.1:1", weight: 1, state: "up" }],
    voters: [],
    operations: [],
    nextOperation: 1,
    slots: allSlots().map(() => ({ members: [node], stamp: [1, 0] })),
  };
}
