// The supervisor of `./runtime up`: storage nodes, two coordinators, and optionally a Redis port.
//
// It runs in the first process, which is also one of the coordinators. It starts all others, and
// restarts them if they die. If it dies itself, the other coordinator takes over
// (co-supervisor.ts).

import { EventEmitter } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { UP_DIRECTORY } from "../../../shared/client/connection/default-cluster.ts";
import { LeaderFinder } from "../../../shared/client/connection/leader-finder.ts";
import { openSession, type Session } from "../../../shared/client/connection/session.ts";
import { retryTransient } from "../../../shared/client/requests/retries/retry-transient.ts";
import { KvError } from "../../../shared/errors.ts";
import { openLog } from "../../../shared/process/log.ts";
import type { NodeState, NodeStatus } from "../../../shared/protocol/answers/status.ts";
import type { OperationStatus } from "../../../shared/protocol/answers/rebalance.ts";
import type { NodeId } from "../../../shared/model/record.ts";
import { parseAddress } from "../../../shared/model/address.ts";
import { mayBeStopped } from "../../../shared/model/unreachable.ts";
import { readClusterFile } from "../../../shared/client/connection/cluster-file.ts";
import { rmSync } from "../../../shared/process/stat-calls.ts";
import type { Unopened } from "../../../shared/protocol/node-messages.ts";
import type { Notices } from "../../shell/io/options.ts";
import { RestartBackoff } from "./child-process.ts";
import { logFileOf, refuseCopy } from "../connect.ts";
import {
  askRunningCluster,
  ControlSocket,
  type Restart,
  type RunningCluster,
  type RunningNode,
} from "./control-socket.ts";
import { beginOwnCluster, damagedCopy, nodesWithData } from "./copied-directory.ts";
import { isEmbedded } from "./embedded-store.ts";
import type { Flags, Seat } from "../flags.ts";
import { checkRegrowth, forgetEmbedded, grow, ONE_COPY_LINES } from "./growth.ts";
import { servingOptions } from "./ignored-options.ts";
import { type SupervisedNode, type LocalNode, LocalNodes, nodesInUse } from "./local-nodes.ts";
import { knownPorts, rememberPorts, usualPorts } from "./local-ports.ts";
import { LocalRedis, portCommand } from "./local-redis.ts";
import { waitForAdditions } from "./resumed-additions.ts";
import { Partner } from "./co-supervisor.ts";
import { preloadHttp, startCoordinator, type StartedCoordinator, waitForRole } from "../start.ts";
import { waitForSlowVoters } from "./slow-election.ts";
import { problemsOfOwnNodes } from "./missing-nodes.ts";
import { problemTexts } from "../role-messages.ts";
import { setupOf } from "../setup.ts";
import { SEE_STATUS } from "../../diagnosis/sentences.ts";

const RETRY_MS = 100;
const RETRIES_MAX = 50;
const RETRIES = { pauseMs: RETRY_MS, attemptsMax: RETRIES_MAX + 1 };
const TAKEOVER_ATTEMPTS_MAX = 20;
const ADD_TIMEOUT_MS = 10_000;
const DECISION_MS_MAX = 10_000;
const HEALS_IF_COVERED = 'It heals if the other nodes are intact. Otherwise see "A damaged log" in docs/failures.md.';

export interface ReadyCluster {
  readonly coordinator: StartedCoordinator;
  readonly nodes: readonly LocalNode[];
  readonly redis: number | undefined;
  readonly warnings: readonly string[];
}

interface JoinOptions {
  readonly lostData: boolean;
  readonly report?: (status: OperationStatus) => void;
}

export class LocalCluster {
  readonly notices: Notices = new EventEmitter();
  readonly #flags: Flags;
  readonly #seat: Seat;
  readonly #log = openLog({ name: "runtime", file: logFileOf(UP_DIRECTORY, "coordinator") });
  readonly #nodes: LocalNodes;
  readonly #partner: Partner;
  #partnerStarted: Promise<void> | undefined;
  /** Crash-loop backoff, by process. */
  readonly #pauses = new Map<string, RestartBackoff>();
  /** Shown when the cluster is ready. */
  readonly #warnings: string[] = [];
  #controlSocket: ControlSocket | undefined;
  #coordinator: StartedCoordinator | undefined;
  #redis: LocalRedis | undefined;
  /** The latest attempt to restart it. */
  #redisRestart: Promise<void> | undefined;
  /** Until then, the control socket has no address, even if a node dies and is restarted. */
  #isReady = false;
  #ended: Promise<readonly RunningNode[]> | undefined;

  constructor(flags: Flags) {
    this.#flags = flags;
    this.#seat = flags.partner ?? "first";
    this.#nodes = new LocalNodes(flags, {
      started: (node) => void this.#partner.share(node),
      died: (id, { why, isCrash }) => this.#nodeDied(id, why, isCrash),
      warn: (text) => this.#warn(text),
    });
    this.#partner = new Partner(this.#seat === "first" ? "second" : "first", {
      nodes: () => this.#nodes.kept,
      survives: flags.background === true,
      warn: (text) => this.#report(text),
    });
  }

  /**
   * @param progress Called while an embedded store grows.
   * @throws KvError if a process cannot start. Then call `end`.
   */
  async start(progress: (text: string) => void): Promise<ReadyCluster> {
    const { clusterFile, asCopy, nodes: count } = this.#flags;
    if (!(await this.#openControlSocket()))
      throw new KvError("NODE_UNREACHABLE", `another ./runtime up is starting in ${UP_DIRECTORY}`);
    if (asCopy) await beginOwnCluster(UP_DIRECTORY, clusterFile);
    // The processes of a killed run answer for a moment longer, without a leader.
    else await retryTransient(() => refuseCopy(this.#flags), RETRIES);
    const known = readClusterFile(clusterFile); // if it is damaged, fail before anything is started
    if (known?.copied) this.#nodes.newClusterId = known.cluster;
    const embedded = isEmbedded(UP_DIRECTORY);
    const starting = this.#nodes.start(count, embedded);
    preloadHttp(this.#flags);
    const started = await starting.catch((error: unknown) => {
      throw known?.copied ? damagedCopy(UP_DIRECTORY, error as Error) : error;
    });
    const nodes = await this.#withoutDamaged(started);
    const coordinator = await this.#startCoordinator(
      (known ? started : await this.#inCluster(nodes)).map(({ address }) => address),
    );
    await waitForSlowVoters(coordinator, nodes);
    const served = embedded ? await this.#serveEmbedded(nodes, progress) : await this.#addMissing(nodes);
    const present = started.filter((node) => served.includes(node) || !nodes.includes(node));
    if (count !== undefined) checkRegrowth(count, started, present);
    if (count !== undefined && count < present.length)
      this.#warn(`--nodes ${count} is ignored: the cluster has ${present.length} nodes. To shrink it, use removenode.`);
    this.#warnings.push(...(await this.#missingNodeLines()));
    const redis = await this.#startRedis();
    const partner = this.#startPartner();
    if (this.#flags.background) await partner; // from now on, any process may die
    this.#isReady = true;
    this.#publish({ redis, progress: undefined });
    return { coordinator, nodes: present, redis, warnings: this.#warnings };
  }

  /** Starts only the coordinator of this process, as a standby of the first one. */
  async standBy(): Promise<StartedCoordinator> {
    return await this.#startCoordinator(readClusterFile(this.#flags.clusterFile)?.addresses ?? []);
  }

  /**
   * Adopts the nodes of a first process that was killed in the background.
   * @returns whether the cluster keeps running. Otherwise call `end`.
   */
  async takeOver(nodes: readonly SupervisedNode[]): Promise<boolean> {
    this.#nodes.takeOver(nodes);
    const present = nodesWithData(UP_DIRECTORY);
    if (present.length === 0) return false;
    // The old process may still be exiting. If not, another `up` has just started here.
    for (let attempt = 1; !(await this.#openControlSocket()); attempt++) {
      if (attempt >= TAKEOVER_ATTEMPTS_MAX) return false;
      await sleep(RETRY_MS);
    }
    this.#log.warn("the first process has died: this one takes its place");
    this.#isReady = true;
    this.#publish();
    void this.#startPartner();
    // It was just starting.
    for (const id of present as NodeId[]) if (!nodes.some((node) => node.id === id)) void this.#restartNode(id, 0);
    if (this.#flags.redis !== undefined) this.#redisRestart = this.#restartRedis();
    return true;
  }

  /** Stops everything. Returns the nodes of the cluster that do not belong to this process. */
  end(): Promise<readonly RunningNode[]> {
    return (this.#ended ??= this.#endOnce());
  }

  async #endOnce(): Promise<readonly RunningNode[]> {
    const { running } = this.#nodes;
    const members = this.#controlSocket && this.#coordinator && (await this.#members());
    const others = (members ?? [])
      .filter(({ id, state }) => !isSilent(state) && !running.some((node) => node.id === id))
      .map(({ id, address }) => ({ id, address }));
    this.#controlSocket?.publish({ others });
    await this.#redis?.stop();
    await this.#coordinator?.stop(); // it hands over to the partner, and does not wait for a dead one
    await this.#partner.stop();
    await this.#nodes.stop();
    this.#log.info("stopped");
    this.#controlSocket?.close();
    return others;
  }

  /** Stops everything, and ends the process. */
  readonly leave = (): void => {
    this.notices.emit("notice", "Stopping the cluster.");
    void this.end().then(() => process.exit(0));
  };

  async #openControlSocket(): Promise<boolean> {
    this.#controlSocket = await ControlSocket.open(UP_DIRECTORY, {
      stop: this.leave,
      restart: (wanted) => this.#restart(wanted),
      add: () => this.#addNode(),
      deleted: () => {
        process.stderr.on("error", () => {}); // the reader may be gone
        process.stderr.write(`\nruntime: ${UP_DIRECTORY} was deleted, so this cluster stops\n`);
        void this.end().then(() => {
          // The coordinator writes this file again. Without data, it misleads the next `up`.
          if (nodesWithData(UP_DIRECTORY).length === 0) rmSync(this.#flags.clusterFile, { force: true });
          process.exit(1);
        });
      },
    });
    return this.#controlSocket !== undefined;
  }

  /** Publishes the current addresses and options on the control socket. */
  #publish(changes: Partial<RunningCluster> = {}): void {
    const address = (this.#isReady && this.#coordinator?.server.localAddress) || "";
    const tuning = this.#flags.tuning.map(({ text }) => text);
    const serving = servingOptions(this.#flags, knownPorts("first"));
    this.#controlSocket?.publish({ address, nodes: this.#nodes.running, tuning, serving, ...changes });
  }

  #report(text: string): void {
    this.#log.error(text);
    this.notices.emit("notice", text);
  }

  #warn(text: string): void {
    this.#log.warn(text);
    this.#warnings.push(text);
  }

  async #startCoordinator(join: readonly string[]): Promise<StartedCoordinator> {
    const ports = { ...usualPorts(this.#seat), ...knownPorts(this.#seat) };
    const started = await startCoordinator({
      flags: { ...this.#ownFlags(ports.port), join },
      log: this.#log,
      directory: process.cwd(),
      ports,
      forwardsAdmin: true,
      notify: (line) => this.notices.emit("notice", line),
      startNode: async () => {
        if (this.#controlSocket) return await this.#addNode();
        return (await askRunningCluster(UP_DIRECTORY, "add"))?.restarted?.[0] ?? "";
      },
    });
    const { server, http } = started;
    rememberPorts(this.#seat, { port: parseAddress(server.localAddress).port, http: http?.port });
    this.#coordinator = started;
    this.#nodes.coordinator = server.localAddress;
    await waitForRole(server, DECISION_MS_MAX);
    return started;
  }

  #startPartner(): Promise<void> {
    return (this.#partnerStarted ??= this.#partner.start());
  }

  /** The user has named the ports of the first coordinator only. */
  #ownFlags(ownPort: number): Flags {
    if (this.#seat === "first") return this.#flags;
    const { port: _, http, advertise, ...others } = this.#flags;
    return {
      ...others,
      ...(http === false && { http }),
      ...(advertise && { advertise: { host: advertise.host, port: ownPort } }),
    };
  }

  // Nodes.

  async #missingNodeLines(): Promise<string[]> {
    const problems = await problemsOfOwnNodes(
      () => this.#openLeader(),
      (id) => this.#nodes.isOwn(id),
    );
    return problemTexts(problems, await setupOf(this.#flags, this.#flags.clusterFile));
  }

  /** Leaves out those that cannot open their directory. They heal and join by themselves (N13). */
  async #withoutDamaged(nodes: readonly LocalNode[]): Promise<readonly LocalNode[]> {
    const found: LocalNode[] = [];
    for (const node of nodes) {
      const unopened = await this.#openSession(node.address).then(
        (session) => session.close(),
        (error: KvError) => error.details["unopened"] as Unopened | undefined,
      );
      if (!unopened) found.push(node);
      else this.#warn(`Node ${node.id} is damaged: ${unopened.text}. ${HEALS_IF_COVERED}`);
    }
    return found;
  }

  /** A first start may be killed after its first node has the cluster's id, but no file has. */
  async #inCluster(nodes: readonly LocalNode[]): Promise<readonly LocalNode[]> {
    const clusters = new Map<string, LocalNode[]>();
    for (const node of nodes) {
      await using session = await this.#openSession(node.address);
      const { cluster } = session.hello;
      if (cluster !== null) clusters.set(cluster, [...(clusters.get(cluster) ?? []), node]);
    }
    // A directory may belong to another cluster.
    return [...clusters.values()].toSorted((one, other) => other.length - one.length)[0] ?? [];
  }

  /**
   * Joins nodes that are new, have lost their data or have a new address. Stops nodes that were
   * removed from the cluster, and returns the others.
   */
  async #addMissing(nodes: readonly LocalNode[]): Promise<readonly LocalNode[]> {
    const unfinished = await waitForAdditions(() => this.#openLeader());
    for (const id of unfinished) this.#warn(`Node ${id} is still being added; see \`ops\`.`);
    const members = await this.#members(nodes);
    if (members === undefined) return nodes;
    const cluster = readClusterFile(this.#flags.clusterFile)?.cluster;
    const removed = new Set<LocalNode>();
    for (const node of nodes) {
      const member = members.find(({ id }) => id === node.id);
      await using session = await this.#openSession(node.address);
      const blank = session.hello.cluster === null;
      const isForeign = !blank && session.hello.cluster !== (cluster ?? session.hello.cluster);
      const moved = member !== undefined && member.address !== node.address && !isForeign;
      if (blank || moved) await this.#join(node, { lostData: blank && member !== undefined });
      else if (!member && !unfinished.includes(node.id)) removed.add(node);
      if (moved) await this.#members([node]); // the leader has the new address, but no connection yet
      void this.#startPartner(); // the cluster has to exist before it can have a standby
    }
    for (const { id } of removed) {
      this.#warn(
        `Node ${id} was removed from the cluster, so it does not run. Its files stay in ${UP_DIRECTORY}/${id}.`,
      );
      await this.#nodes.stop(id);
    }
    return nodes.filter((node) => !removed.has(node));
  }

  /**
   * Grows the store of an application if there are nodes for it. The partner starts afterwards: if
   * it took over earlier, it would report a cluster as ready that lacks copies.
   */
  async #serveEmbedded(nodes: readonly LocalNode[], progress: (text: string) => void): Promise<readonly LocalNode[]> {
    if (nodes.length === 1) {
      const members = (await this.#members(nodes)) ?? [];
      if (members.length === 1) this.#warnings.push(...ONE_COPY_LINES);
      if (members.length > 1) forgetEmbedded(); // it was grown with `addnode`
      return await this.#addMissing(nodes);
    }
    const lines = await grow(nodes, {
      join: (node, report) => this.#join(node, { lostData: false, report }),
      openLeader: () => this.#openLeader(),
      progress: (text) => {
        this.#controlSocket?.publish({ progress: text });
        progress(text);
      },
    });
    this.#warnings.push(...lines);
    return nodes;
  }

  /**
   * The cluster's nodes. Undefined if there is no leader: the shell will say why.
   * @param expected Waits until the leader is connected to these, unless their address is new.
   */
  async #members(expected: readonly RunningNode[] = []): Promise<readonly NodeStatus[] | undefined> {
    if (this.#coordinator?.server.role === "new") return [];
    const isExpected = (member: NodeStatus): boolean =>
      isSilent(member.state) && mayAnswerSoon(member) && expected.some(({ address }) => address === member.address);
    try {
      await using session = await this.#openLeader();
      for (let attempt = 0; ; attempt++) {
        const { nodes } = await session.call({ op: "nodes" });
        if (attempt >= RETRIES_MAX || !nodes.some(isExpected)) return nodes;
        await sleep(RETRY_MS);
      }
    } catch {
      return undefined;
    }
  }

  /** For the console's button. */
  async #addNode(): Promise<NodeId> {
    const members = (await this.#members()) ?? [];
    const id = await this.#nodes.add(members.map((member) => member.id));
    this.#publish();
    return id;
  }

  #nodeDied(id: NodeId, why: string, isCrash: boolean): void {
    this.#publish();
    if (this.#ended) return;
    // After a clean stop, the user may want to start the node by hand.
    if (!isCrash) return this.#report(`Node ${id} was stopped. Start it again with: ${this.#nodes.startCommand(id)}`);
    this.#report(`Node ${id} died (${why}). Restarting it.`);
    void this.#restartNode(id, this.#pauseOf(id));
  }

  /** Does nothing if the node was removed from the cluster, or is already running again. */
  async #restartNode(id: NodeId, pauseMs: number): Promise<void> {
    await sleep(pauseMs);
    this.#controlSocket?.check(); // a node also exits when its data is deleted, and must stay down then
    const members = await this.#members();
    const isWanted = members === undefined || members.some((member) => member.id === id);
    const hasEnded = (): boolean => this.#ended !== undefined;
    if (hasEnded() || !isWanted || this.#nodes.running.some((node) => node.id === id)) return;
    try {
      await this.#nodes.restart(id);
    } catch (error) {
      if (hasEnded()) return;
      this.#report((error as Error).message);
      if (!(await nodesInUse()).has(id)) void this.#restartNode(id, this.#pauseOf(id));
    }
    this.#publish();
  }

  #pauseOf(name: string): number {
    const pause = this.#pauses.get(name) ?? new RestartBackoff();
    this.#pauses.set(name, pause);
    return pause.next();
  }

  /** Restarts the dead nodes, and does what else a second `up` wants. Returns lines for the user. */
  async #restart(wanted: Restart): Promise<readonly string[]> {
    const members = await this.#members();
    // The user may have started or removed some of them.
    const isMissing = (id: NodeId): boolean =>
      members === undefined || members.some((member) => member.id === id && isSilent(member.state));
    const running = this.#nodes.running.map(({ id }) => id as NodeId);
    const dead = (await this.#nodes.dead()).filter(isMissing);
    const inUse = await nodesInUse();
    const absent = (members ?? [])
      .map(({ id }) => id)
      .filter((id) => isMissing(id) && this.#nodes.isOwn(id) && !inUse.has(id));
    const stopped = wanted.acceptOldData === true ? running : [];
    await Promise.all(stopped.map((id) => this.#nodes.stop(id)));
    const ids = new Set([
      ...dead,
      ...stopped,
      ...(wanted.nodes === undefined ? [] : absent.filter((id) => !running.includes(id))),
    ]);
    const restarted = [...ids].map(async (id) => {
      try {
        await this.#nodes.restart(id, wanted);
        return `Started node ${id} again.`;
      } catch (error) {
        return (error as Error).message;
      }
    });
    const lines = await Promise.all(restarted);
    if (this.#coordinator) await waitForSlowVoters(this.#coordinator, this.#nodes.running);
    if (lines.length > 0) await this.#members(this.#nodes.running);
    if (wanted.nodes !== undefined) lines.push(...(await this.#fill(wanted.nodes, [...ids])));
    await this.#redisRestart; // otherwise the cluster seems to have no Redis port
    this.#publish();
    if (lines.length > 0) return lines;
    // Nothing has changed, so the problems are current.
    return this.#coordinator?.server.role === "waiting"
      ? await this.#coordinator.lines()
      : await this.#missingNodeLines();
  }

  /**
   * Joins the blank nodes that run, and starts further ones. Returns lines for the user.
   * @param joining These have just been started, and join by themselves.
   */
  async #fill(count: number, joining: readonly NodeId[]): Promise<string[]> {
    const before = this.#warnings.length;
    try {
      const running = this.#nodes.running.filter(({ id }) => !joining.includes(id as NodeId));
      await this.#addMissing(
        await this.#withoutDamaged(running.map((node) => ({ ...node, id: node.id as NodeId, http: undefined }))),
      );
      const members = await this.#members();
      if (!members) return [`--nodes ${count} has to wait for a leader; ${SEE_STATUS}.`];
      const present = new Set([...members, ...this.#nodes.running].map(({ id }) => id));
      for (let nodes = present.size; nodes < count; nodes++)
        this.#warn(`Node ${await this.#addNode()} is being added; see \`ops\`.`);
      return this.#warnings.splice(before);
    } catch (error) {
      return [...this.#warnings.splice(before), (error as Error).message];
    }
  }

  /**
   * Adds a node, and waits until that is done. If it replaces a member that has lost its data, only
   * waits until the rebuild has begun, because that may take long.
   */
  async #join({ id, address }: LocalNode, { lostData, report }: JoinOptions): Promise<void> {
    const request = async (): Promise<void> => {
      await using session = await this.#openLeader();
      await new Promise((resolve, reject) => {
        session.call({ op: "join", node: id, address }, lostData ? resolve : report).then(resolve, reject);
      });
    };
    try {
      // On a busy machine the leader may change meanwhile. The new one resumes the join.
      await retryTransient(request, RETRIES);
      if (lostData) this.#warn(`Node ${id} has lost its data. It is copied from the other nodes; see \`ops\`.`);
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      // M10: the operator needs a running cluster to give up lost copies.
      const isLeftEmpty = lostData && (error.code === "NO_QUORUM" || error.code === "CANCELLED");
      if (error.code !== "NODE_EXISTS" && !isLeftEmpty) throw error;
      this.#warn(error.message);
    }
  }

  /** Usually the leader is the coordinator of this process. */
  async #openLeader(): Promise<Session> {
    const found = await LeaderFinder.searchOnce([this.#nodes.coordinator], (address) => this.#openSession(address));
    if (found.session === undefined) throw found.error;
    return found.session;
  }

  #openSession(address: string): Promise<Session> {
    return openSession(address, { timeoutMs: ADD_TIMEOUT_MS, credentials: this.#flags.security.credentials });
  }

  // The Redis port.

  /** Returns the port number, if there is one. @throws KvError if it cannot start */
  async #startRedis(): Promise<number | undefined> {
    const { redis: port } = this.#flags;
    const server = this.#coordinator?.server;
    if (port === undefined || server === undefined) return undefined;
    if (server.role === "waiting") {
      this.#warn(`The Redis port was not started: there is no leader. Later, type ${portCommand(this.#flags, port)}`);
      return undefined;
    }
    this.#redis = new LocalRedis(this.#flags, port, server.localAddress);
    await this.#redis.ready(() => {
      this.#report("The Redis port died. Restarting it.");
      this.#publish({ redis: undefined });
      this.#redisRestart = this.#restartRedis();
    });
    return port;
  }

  async #restartRedis(): Promise<void> {
    await sleep(this.#pauseOf("the Redis port"));
    if (this.#ended) return;
    try {
      this.#publish({ redis: await this.#startRedis() });
    } catch (error) {
      this.#report((error as Error).message);
      this.#redisRestart = this.#restartRedis();
    }
  }
}

function isSilent(state: NodeState): boolean {
  return state === "suspect" || state === "down";
}

/** A node that has just started still has the problem of the leader's last attempt to connect. */
function mayAnswerSoon({ problem, unreachable }: NodeStatus): boolean {
  return unreachable === undefined ? problem === undefined : mayBeStopped(unreachable);
}
