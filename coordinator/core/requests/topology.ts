// Handles requests that change which nodes are in the cluster. Each starts a change
// (rebalance/topology.ts) and is answered with its progress: one line after another, until one is
// `done`. If the client disconnects, the change continues.

import { type Coroutine, Future, run, wait } from "../coroutine.ts";
import { KvError } from "../../../shared/errors.ts";
import type { OperationChange, TopologyChange } from "../../../shared/protocol/client-messages.ts";
import type { RequestOf } from "../../../shared/protocol/operations.ts";
import type { Replies } from "./data.ts";
import type { Voters } from "../election/voters.ts";
import type { Leader } from "../leader.ts";
import { OperationProgress } from "../rebalance/progress.ts";
import type { ProgressListener } from "../rebalance/topology.ts";
import { rejoin } from "./rejoin.ts";
import type { Links } from "../replicas/links.ts";
import type { ClientNumber } from "../sequencer/operation.ts";

type AddNode = Extract<TopologyChange, { op: "addnode" }>;

export interface TopologyRequestsHost {
  readonly links: Links;
  readonly voters: Voters;
  readonly leader: () => Leader | undefined;
  readonly notLeading: () => KvError;
  /** Creates the cluster with its first node (C0). */
  readonly firstNode: (change: AddNode) => Coroutine<KvError | undefined>;
}

interface Requester {
  readonly client: ClientNumber;
  readonly id: number;
}

export class TopologyRequests {
  readonly #host: TopologyRequestsHost;
  readonly #replies: Replies;
  readonly #listeners = new Map<ClientNumber, Set<ProgressListener>>();
  /** Resolves when the cluster has been created. Undefined: no creation is in progress. */
  #creation: Future<void> | undefined;

  constructor(host: TopologyRequestsHost, replies: Replies) {
    this.#host = host;
    this.#replies = replies;
  }

  disconnected(client: ClientNumber): void {
    for (const listener of this.#listeners.get(client) ?? []) this.#host.leader()?.topology.unwatch(listener);
    this.#listeners.delete(client);
  }

  change(client: ClientNumber, { id, ...change }: RequestOf<TopologyChange["op"]>): void {
    this.#refuseIfFailed({ client, id }, this.#request({ client, id }, change));
  }

  /** A node asks to join by itself (`node_server --join`). */
  join(client: ClientNumber, { id, node, address, weight }: RequestOf<"join">): void {
    const change: AddNode = { op: "addnode", node, address, ...(weight !== undefined && { weight }) };
    this.#refuseIfFailed({ client, id }, this.#join({ client, id }, change));
  }

  #refuseIfFailed({ client, id }: Requester, coroutine: Coroutine<KvError | undefined>): void {
    run(coroutine).whenDone((refusal) => {
      if (refusal) this.#replies.refuse(client, id, refusal);
    });
  }

  *#request(requester: Requester, change: TopologyChange): Coroutine<KvError | undefined> {
    // Several nodes may join a new coordinator at once. Only one of them creates the cluster.
    while (this.#creation) yield* wait(this.#creation);
    const leader = this.#host.leader();
    if (!leader?.active) {
      const error = this.#host.notLeading();
      if (error.code !== "NO_CLUSTER" || change.op !== "addnode") return error;
      const creation = new Future<void>();
      this.#creation = creation;
      const refusal = yield* this.#host.firstNode(change);
      this.#creation = undefined;
      creation.resolve();
      if (!refusal) this.#doneAlready(requester, change);
      return refusal;
    }
    const result = yield* leader.topology.request(change, this.#listener(requester));
    return result instanceof KvError ? result : undefined;
  }

  *#join(requester: Requester, change: AddNode): Coroutine<KvError | undefined> {
    const leader = this.#host.leader();
    if (!leader?.active) {
      // It may be a voter that has moved. Without its vote, there may be no majority.
      this.#host.voters.addKnownAddress(change.address);
      return yield* this.#request(requester, change);
    }
    const running = leader.state.operations.find(({ change: other }) => isSameNode(other, change));
    if (running) {
      const listener = this.#listener(requester);
      leader.topology.watch(running.id, listener);
      const status = leader.topology.operations().find(({ operation }) => operation === running.id);
      if (status) listener(status, { done: false });
      return undefined;
    }
    const found = yield* rejoin(this.#host, leader, change);
    if (found instanceof KvError) return found;
    if (found === "new") return yield* this.#request(requester, change);
    if (found === "lostDisk") return yield* this.#replace(requester, leader, change);
    this.#doneAlready(requester, change);
    return undefined;
  }

  /** The node has lost its disk. Removes the old member, then adds the node as a new one. */
  *#replace(requester: Requester, leader: Leader, change: AddNode): Coroutine<KvError | undefined> {
    const { node } = change;
    const removed: ProgressListener = (progress, { done, error }) => {
      if (!done) this.#replies.answer(requester.client, requester.id, { ...progress, done: false });
      else if (error) this.#replies.refuse(requester.client, requester.id, error);
      else this.#refuseIfFailed(requester, this.#request(requester, change));
    };
    const result = yield* leader.topology.request({ op: "removenode", node }, removed);
    return result instanceof KvError ? result : undefined;
  }

  #listener({ client, id }: Requester): ProgressListener {
    const listeners = this.#listeners.get(client) ?? new Set();
    const listener: ProgressListener = (progress, { done, error }) => {
      if (done) listeners.delete(listener);
      if (error) this.#replies.refuse(client, id, error);
      else this.#replies.answer(client, id, { ...progress, done });
    };
    this.#listeners.set(client, listeners.add(listener));
    return listener;
  }

  /** The node needs no data: it is the first one, or a member already. */
  #doneAlready({ client, id }: Requester, change: AddNode): void {
    const { now } = this.#host.links.timers;
    const progress = new OperationProgress(now);
    progress.ended("done", now);
    this.#replies.answer(client, id, { ...progress.status({ id: "0", change }, now), done: true });
  }
}

function isSameNode(change: OperationChange, { node, address }: AddNode): boolean {
  return change.op === "addnode" && change.node === node && change.address === address;
}
