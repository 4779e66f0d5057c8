// Parses every request that clients send, and routes it to its handler:
//
//   get, put, delete, increment, …    data.ts
//   addnode, removenode, setreplica   topology.ts
//   addapp, addtoken, revoketoken, …  applications.ts
//   status, nodes, ring, …            status.ts
//   usage, appstats, hotkeys          ../usage/requests.ts
//   watch, watches, addwatch, …       ../watch/watches.ts
//   publish, subscribe, …             ../pubsub/relay.ts
//   prepare, accept, …                the coordinator's own vote, see election/local-voter.ts
//
// A coordinator that does not lead answers most requests with the leader's address. The requests of
// applications are checked first, from TCP and REST alike (shared/protocol/boundary.ts).

import { unreachable } from "../../../shared/assert.ts";
import { type AppTable, isPrintable } from "../../../shared/model/applications.ts";
import { memberOf } from "../../../shared/model/cluster-state.ts";
import { PARTITIONED_SEED_MIN } from "../../../shared/model/hash.ts";
import { type Coroutine, Future, run, wait } from "../coroutine.ts";
import { errorAnswer, faultText, KvError, parserRefusal } from "../../../shared/errors.ts";
import { SCANS_MAX, SCANS_WAITING_MAX } from "../../../shared/limits.ts";
import { withOldNames } from "../../../shared/metrics/deprecated-names.ts";
import { checkRequest, idScope } from "../../../shared/protocol/boundary.ts";
import { Callers, type CallersHost, type Presented } from "../../../shared/protocol/callers.ts";
import type {
  ClientHelloRequest,
  ClientStatus,
  CoordinatorRequest,
  MetricsAnswer,
  RepairProgress,
  BatchableRequest,
} from "../../../shared/protocol/client-messages.ts";
import type { VoterRequest } from "../../../shared/protocol/node-messages.ts";
import { isBatchable, isOperation, OPERATIONS, type RequestOf } from "../../../shared/protocol/operations.ts";
import { parseCoordinatorRequest } from "../../../shared/protocol/parse-client-request.ts";
import type { Timers } from "../../../shared/timers.ts";
import { CLIENT_VERSIONS, negotiate } from "../../../shared/protocol/version.ts";
import { ApplicationRequests, type ApplicationRequestsHost } from "./applications.ts";
import { CompactAnswers } from "./compact-answers.ts";
import { DataRequests, type DataRequestsHost, type Replies } from "./data.ts";
import type { Leader, RoleChange } from "../leader.ts";
import { Metrics } from "./metrics.ts";
import { Relay } from "../pubsub/relay.ts";
import { noSuchNode } from "../rebalance/change.ts";
import type { Answer } from "../replicas/link.ts";
import { count } from "../scan/count.ts";
import { Reservations } from "../transactions/reservations.ts";
import { scan } from "../scan/scan.ts";
import type { ClientNumber } from "../sequencer/operation.ts";
import { StaleConnectionCheck } from "./stale-connections.ts";
import { TransitTime } from "./transit-time.ts";
import { holders } from "./slot-map.ts";
import { nodeStatuses, operations, plan, ring, stats, status, where } from "./status.ts";
import { TopologyRequests, type TopologyRequestsHost } from "./topology.ts";
import { UsageRequests } from "../usage/requests.ts";
import { Watches } from "../watch/watches.ts";

/** What the core knows about each connection, for `clients`. */
export type ClientDetails = ReadonlyMap<ClientNumber, Pick<ClientStatus, "watches" | "app" | "token" | "name">>;

export interface RequestsHost extends TopologyRequestsHost, ApplicationRequestsHost {
  readonly callers: CallersHost;
  readonly timers: Timers;
  readonly send: (client: ClientNumber, message: object) => void;
  /** Answers with a list of the connected clients. */
  readonly listClients: (client: ClientNumber, id: number, details: ClientDetails) => void;
  readonly hello: () => Readonly<Record<string, unknown>>;
  /** Where clients reach this coordinator. */
  readonly address: string;
  readonly valueBytesMax: number;
  /** Logs a bug of ours: a request made its parser throw an unexpected error. */
  readonly fault: (text: string) => void;
}

/** What `hello` announces. Clients use a feature only if the coordinator has it. */
const FEATURES = {
  compact: true,
  encodedText: true,
  atomic: true,
  relays: true,
  reserves: true,
  incrementRows: true,
  atomicBounds: true,
  sharesWatches: true,
};

export class Requests {
  /** Everything that this process has answered since it started. */
  readonly metrics = new Metrics((client) => this.#callers.fieldsOf(client));
  readonly #host: RequestsHost;
  readonly #callers: Callers;
  readonly #applications: ApplicationRequests;
  readonly #data: DataRequests;
  /** For requests of the console: they must not change what it shows. */
  readonly #uncounted: DataRequests;
  readonly #topology: TopologyRequests;
  readonly #usage = new UsageRequests(this.metrics);
  readonly #replies: Replies;
  readonly #compact: CompactAnswers;
  readonly #staleConnections: StaleConnectionCheck;
  readonly #transitTimes = new Map<ClientNumber, TransitTime>();
  /** Clients that do not read their answers fast enough. */
  readonly #backlogged = new Set<ClientNumber>();
  readonly #reservations = new Reservations();
  #watches: Watches | undefined;
  #relay: Relay | undefined;
  #runningScans = 0;
  readonly #waitingScans: Future<void>[] = [];

  constructor(host: RequestsHost) {
    this.#host = host;
    this.#callers = new Callers("coordinator", host.callers);
    this.#applications = new ApplicationRequests(host, this.#callers);
    const { timers } = host;
    const { metrics } = this;
    this.#replies = {
      send: host.send,
      answer: (client, id, body) => this.#answer(client, id, body),
      refuse: (client, id, error) => this.#refuse(client, id, error),
    };
    const compact = new CompactAnswers(host.send);
    this.#compact = compact;
    this.#staleConnections = new StaleConnectionCheck(host.address);
    const data: DataRequestsHost = {
      ...this.#replies,
      timers,
      metrics,
      compact,
      leader: () => this.#leader(),
      staleConnections: this.#staleConnections,
    };
    this.#data = new DataRequests(data);
    this.#uncounted = new DataRequests({ ...data, metrics: new Metrics() });
    this.#topology = new TopologyRequests(host, this.#replies);
  }

  handle(client: ClientNumber, line: Readonly<Record<string, unknown>>): void {
    try {
      const grant = this.#callers.admit(client, line);
      const isUncounted = line["uncounted"] === true && (!grant || this.#callers.isLocal(client));
      const data = isUncounted ? this.#uncounted : this.#data;
      data.grant = grant;
      data.ageMs = this.#transitMs(client, line["at"] ?? line["sentAt"]);
      data.transitMs = line["at"] === undefined ? data.ageMs : 0;
      this.#handle(client, this.#parsed(line), data);
    } catch (error) {
      if (!(error instanceof KvError)) throw error;
      this.#refuse(client, typeof line["id"] === "number" ? line["id"] : null, error);
    }
  }

  identified(client: ClientNumber, presented: Presented): void {
    this.#callers.identified(client, presented);
  }

  /** Ends the connections of revoked tokens (A4). */
  tableChanged(table: AppTable): void {
    this.metrics.applications = table;
    this.#callers.tableChanged(table, (client, error) => this.#watches?.end(client, error));
  }

  /** Sends the answers that were collected in this turn. */
  flush(): void {
    this.#relay?.turnEnded();
    this.#compact.flush();
    this.#staleConnections.leaderChanged(this.#host.leader());
  }

  disconnected(client: ClientNumber): void {
    this.#watches?.disconnected(client);
    this.#relay?.disconnected(client);
    this.#host.voters.local.connectionGone(client, this.#host.timers.now);
    this.#topology.disconnected(client);
    this.#compact.disconnected(client);
    this.#staleConnections.disconnected(client);
    this.#transitTimes.delete(client);
    this.#backlogged.delete(client);
    this.#callers.disconnected(client);
  }

  /** Size of the values that are being written. */
  get writeBytes(): number {
    return this.#data.writeBytes + this.#uncounted.writeBytes;
  }

  setBacklogged(client: ClientNumber, isBacklogged: boolean): void {
    if (isBacklogged) this.#backlogged.add(client);
    else if (this.#backlogged.delete(client)) this.#watches?.drained(client);
  }

  /** Whether the client keeps up with reading its answers. */
  canReceive(client: ClientNumber): boolean {
    return this.#backlogged.size === 0 || !this.#backlogged.has(client);
  }

  /** How long a line was in transit. @param sentAt By the client's clock, if it said so. */
  #transitMs(client: ClientNumber, sentAt: unknown): number {
    if (typeof sentAt !== "number" || !Number.isFinite(sentAt)) return 0;
    const known = this.#transitTimes.get(client);
    const transitTime = known ?? new TransitTime();
    if (!known) this.#transitTimes.set(client, transitTime);
    return transitTime.measure(sentAt, this.#host.timers.now);
  }

  /** @throws KvError if the request is refused */
  #parsed(line: Readonly<Record<string, unknown>>): CoordinatorRequest | VoterRequest {
    try {
      return parseCoordinatorRequest(line, this.#host.valueBytesMax);
    } catch (error) {
      const refusal = parserRefusal(error);
      if (refusal !== error) this.#host.fault(faultText(error));
      throw refusal;
    }
  }

  /** @throws KvError if the request is refused */
  #handle(client: ClientNumber, request: CoordinatorRequest | VoterRequest, data: DataRequests): void {
    if (isSharedRequest(request)) return data.handle(client, request);
    if (data.grant) checkRequest(data.grant, request);
    if (changesCluster(request)) this.#audit(client, request);
    const { id } = request;
    switch (request.op) {
      case "hello":
        return this.#hello(client, request);
      case "ping":
        this.#watches?.pinged(client, request);
        this.#relay?.heard(client);
        return this.#answer(client, id, {});
      case "batch":
        for (const item of request.ops) data.handle(client, item);
        return;
      case "addnode":
      case "removenode":
      case "setreplica":
        return this.#topology.change(client, request);
      case "join":
        return this.#topology.join(client, request);
      case "cancel": {
        const refusal = this.#leader().topology.cancel(request.operation);
        if (refusal) throw refusal;
        return this.#answer(client, id, {});
      }
      case "clients":
        // Clients connect to the leader, so only its list is useful.
        return this.#host.listClients(client, id, this.#clientDetails(this.#leader()));
      case "apps":
        return this.#answer(client, id, this.#applications.list(this.#leader()));
      case "exportapps":
        return this.#answer(client, id, this.#applications.export(this.#leader(), request.ballot));
      case "addapp":
      case "removeapp":
      case "addtoken":
      case "revoketoken":
      case "importapps":
        return this.#answerWith(client, id, this.#applications.change(this.#leader(), client, request));
      case "ops":
        return this.#answer(client, id, operations(this.#leader()));
      case "ring":
        return this.#answer(client, id, ring(this.#leader(), request.ballot));
      case "holders":
        return this.#answer(client, id, holders(this.#leader(), request.since));
      case "status":
        return this.#answerWith(client, id, status(this.#leader(), this.#watchesOf(this.#leader()).followers()));
      case "stats":
        return this.#answerWith(client, id, stats(this.#leader()));
      case "watch":
      case "watches":
      case "addwatch":
      case "endwatch":
      case "pausewatch":
      case "getcursor":
        return this.#watchesOf(this.#leader()).handle(client, request);
      case "listen":
      case "publish":
      case "subscribe":
      case "unsubscribe":
      case "channels":
      case "subscribers":
        return this.#relayOf(this.#leader()).handle(client, request, this.#callers.grantOf(client)?.app);
      case "reserve":
        this.#leader(); // all clients must ask the same coordinator
        return this.#answer(client, id, this.#reservations.reserve(client, request, this.#host.timers.now));
      case "where":
        return this.#answerWith(client, id, where(this.#leader(), request.key));
      case "nodes":
        return this.#answerWith(client, id, this.#nodes(this.#leader()));
      case "metrics":
        return this.#answer(client, id, this.#metricsOf(this.#leader()));
      case "slowlog":
        this.#leader(); // only the leader runs operations
        return this.#answer(client, id, { operations: this.metrics.slowOperations(this.#host.timers.now) });
      case "usage":
      case "appstats":
      case "hotkeys":
        return this.#answerWith(client, id, this.#usage.answer(this.#leader().epoch, request, data.grant));
      case "plan":
        return this.#answerWith(client, id, plan(this.#leader(), request.change));
      case "repair":
        return this.#repair(client, request);
      case "scan":
        return this.#scan(client, request, data);
      case "follow":
        return this.#leader().standbys.follow(request, (answer) => this.#host.send(client, { id, ...answer }));
      case "stepdown":
        return this.#answerWith(client, id, stepDown(this.#leader()));
      case "inspect":
      case "prevote":
      case "heartbeat":
      case "prepare":
      case "accept":
        return this.#vote(client, request);
      default:
        unreachable(request);
    }
  }

  #hello(client: ClientNumber, { id, versions, compact, clientId, name }: ClientHelloRequest): void {
    const grant = this.#callers.grantOf(client);
    const seed = this.#host.leader()?.state.seed;
    const protocol = negotiate(versions, CLIENT_VERSIONS);
    const knowsExpiry = protocol > 1; // as compact lines have it
    this.#answer(client, id, {
      protocol,
      ...this.#host.hello(),
      ...(knowsExpiry && FEATURES),
      ...(grant && { grant, sortsKeys: seed === undefined ? undefined : seed >= PARTITIONED_SEED_MIN }),
    });
    if (name !== undefined) this.#callers.named(client, name);
    this.#staleConnections.connected(
      client,
      grant && clientId !== undefined ? idScope(grant.app) + clientId : clientId,
    );
    if (compact === true && knowsExpiry) this.#compact.enable(client);
  }

  /** Logs who asks for a change. The log has its outcome, too, as that of an operation. */
  #audit(client: ClientNumber, { id: _id, op, ...fields }: CoordinatorRequest | VoterRequest): void {
    if (!this.#host.leader()?.active && this.#host.notLeading().code !== "NO_CLUSTER") return;
    const words = Object.entries(fields).map(([name, value]) => `${name}=${String(value)}`);
    this.#host.audit(`${this.#callers.describe(client)}: ${[op, ...words.filter(isPrintable)].join(" ")}`);
  }

  #clientDetails(leader: Leader): ClientDetails {
    const watches = this.#watchesOf(leader);
    const detailsOf = (client: ClientNumber) => ({
      watches: watches.countOf(client),
      ...this.#callers.fieldsOf(client),
    });
    return new Map(this.#callers.clients().map((client) => [client, detailsOf(client)]));
  }

  /** The watches of an earlier leadership end by themselves. */
  #watchesOf(leader: Leader): Watches {
    if (this.#watches?.leader === leader) return this.#watches;
    this.#watches = new Watches(leader, {
      ...this.#replies,
      canReceive: (client) => this.canReceive(client),
      clockOf: (client) => this.#transitTimes.get(client)?.clientClock(this.#host.timers.now),
      appOf: (client) => this.#callers.grantOf(client)?.app,
    });
    return this.#watches;
  }

  #relayOf(leader: Leader): Relay {
    if (this.#relay?.leader === leader) return this.#relay;
    this.#relay?.turnEnded(); // ends the streams of the earlier leadership
    this.#relay = new Relay(leader, { ...this.#replies, canReceive: (client) => this.canReceive(client) });
    return this.#relay;
  }

  #leader(): Leader {
    const leader = this.#host.leader();
    if (!leader?.active) throw this.#host.notLeading();
    return leader;
  }

  #answer(client: ClientNumber, id: number, body: object): void {
    this.#host.send(client, { id, status: "ok", ...body });
  }

  #refuse(client: ClientNumber, id: number | null, error: KvError): void {
    this.#host.send(client, { id, ...errorAnswer(error) });
    this.#callers.refused(client, error, this.#host.timers.now);
  }

  #answerWith(client: ClientNumber, id: number, coroutine: Coroutine<object>): void {
    run(coroutine).whenDone((body) => {
      if (body instanceof KvError) this.#refuse(client, id, body);
      else this.#answer(client, id, body);
    });
  }

  *#nodes(leader: Leader): Coroutine<object> {
    return { nodes: yield* nodeStatuses(leader) };
  }

  #metricsOf({ epoch, sequencer }: Leader): Omit<MetricsAnswer, "id"> {
    const { inFlight, queued, shed } = sequencer;
    const { number, slots, doubts, readRepairs } = epoch;
    const slotsHeld = slots.filter(({ held }) => held).length;
    const operations = this.metrics.rows(this.#host.timers.now);
    const counts = { inFlight, queued, slotsHeld, shed, inDoubt: doubts.count, readRepairs };
    return { status: "ok", epoch: number, operations, ...withOldNames(counts) };
  }

  #repair(client: ClientNumber, { id, node }: RequestOf<"repair">): void {
    const leader = this.#leader();
    if (node !== undefined && !memberOf(leader.state, node)) throw noSuchNode(leader.state, node);
    const report = (progress: RepairProgress): void =>
      this.#answer(client, id, withOldNames({ ...progress, done: false }));
    run(leader.antiEntropy.repair(node, report)).whenDone((result) => {
      if (result instanceof KvError) return this.#refuse(client, id, result);
      const nodesLeft = leader.epoch.peers.all().flatMap((peer) => (peer.up ? [] : [peer.id]));
      this.#answer(client, id, withOldNames({ ...result, done: true, ...(nodesLeft.length > 0 && { nodesLeft }) }));
    });
  }

  #scan(client: ClientNumber, request: RequestOf<"scan">, data: DataRequests): void {
    if (this.#waitingScans.length >= SCANS_WAITING_MAX)
      throw new KvError(
        "OVERLOADED",
        `${SCANS_WAITING_MAX} scans are waiting, which is the limit: try again in a moment`,
      );
    const page = (request.count === true ? count : scan)(this.#leader(), client, request);
    this.#answerWith(client, request.id, this.#measuredScan(client, page, request, data));
  }

  *#measuredScan(
    client: ClientNumber,
    page: Coroutine<object>,
    { prefix = "" }: RequestOf<"scan">,
    { transitMs, metrics }: DataRequests,
  ): Coroutine<object> {
    const startedAt = this.#host.timers.now - transitMs;
    if (this.#runningScans >= SCANS_MAX) {
      const turn = new Future<void>();
      this.#waitingScans.push(turn);
      yield* wait(turn);
    }
    this.#runningScans++;
    const body = yield* page;
    this.#runningScans--;
    this.#waitingScans.shift()?.resolve();
    const error = body instanceof KvError ? body : undefined;
    const now = this.#host.timers.now;
    metrics.ended({ op: "scan", key: prefix, level: "quorum", error, startedAt, now, timing: undefined, client });
    return body;
  }

  /**
   * This coordinator may be a voter, too. It answers like a storage node: when its vote is on disk.
   */
  #vote(client: ClientNumber, request: VoterRequest): void {
    const { id } = request;
    this.#voteOf(client, request).whenDone((answer) => this.#host.send(client, { id, ...answer }));
  }

  #voteOf(client: ClientNumber, request: VoterRequest): Future<Answer> {
    const { local } = this.#host.voters;
    switch (request.op) {
      case "inspect":
        return local.inspection();
      case "prevote":
        return local.prevote(request, this.#host.timers.now);
      case "heartbeat":
        return local.heartbeat(request, client, this.#host.timers.now);
      case "prepare":
        return local.prepare(request);
      case "accept":
        return local.accept(request);
    }
  }
}

function isSharedRequest(request: CoordinatorRequest | VoterRequest): request is BatchableRequest {
  return isBatchable(request.op);
}

/** Changes of applications are logged with their outcome, in applications.ts. */
function changesCluster({ op }: CoordinatorRequest | VoterRequest): boolean {
  return op === "join" || (isOperation(op) && OPERATIONS[op].kind === "topology");
}

function* stepDown(leader: Leader): Coroutine<object> {
  const newLeader = yield* leader.stepDown();
  return newLeader instanceof KvError ? newLeader : { leader: newLeader };
}

/**
 * The error for requests that only a leader can answer.
 * @param leaderHttp Where the leader serves REST, if that is known.
 */
export function notLeading(
  { role, leader, because, missing, asked }: RoleChange,
  leaderHttp: string | undefined,
): KvError {
  if (role === "new") {
    const text = "the cluster has no nodes yet; start one with ./node_server 5001, then type: addnode A 5001";
    return new KvError("NO_CLUSTER", text);
  }
  if (leader !== undefined) {
    const text = `this coordinator does not lead; connect to the leader: ./runtime shell --connect ${leader}`;
    return new KvError("NOT_LEADER", text, { leader, ...(leaderHttp !== undefined && { leaderHttp }) });
  }
  if (role === "standby") return new KvError("NO_LEADER", "another coordinator is taking over; try again in a moment");
  if (because !== undefined) return new KvError("NO_LEADER", `waiting: ${because}`);
  const names = missing.map(({ id, address }) => `${id} (${address})`).join(", ");
  const who = names === "" ? `no answer at ${asked.join(", ")}` : `no answer from ${names}`;
  return new KvError("NO_LEADER", `waiting for a majority of the voters; ${who}: start them with ./node_server`);
}
