// A coordinator in the simulator: the real core, with virtual connections, files and clock. Its two
// files survive a crash.
import { Coordinator, type CoordinatorEffect, type CoordinatorEvent } from "../../../coordinator/core/coordinator.ts";
import type { ClusterFile, ClusterState } from "../../../shared/model/cluster-state.ts";
import type { LocalVoterFile } from "../../../coordinator/core/election/local-voter.ts";
import { CHANNELS, type Channel } from "../../../coordinator/core/replicas/link.ts";
import { Future } from "../../../coordinator/core/coroutine.ts";
import { PROBE_MS_MAX, type ProbeResult } from "../../../coordinator/core/requests/reach.ts";
import { NO_ANSWER, type Unreachable } from "../../../shared/model/unreachable.ts";
import { HELLO } from "../../../shared/protocol/version.ts";
import type { Maintenance } from "../../../coordinator/core/leader.ts";
import type { OwnerId } from "../../../shared/model/record.ts";
import { VALUE_BYTES_MAX_DEFAULT } from "../../../shared/limits.ts";
import type { Alone } from "../../../coordinator/core/alone.ts";
import type { CoordinatorRole } from "../../../shared/protocol/answers/status.ts";
import type { Timers } from "../../../shared/timers.ts";
import { CLOSE_MS, guarded, seededToken } from "./app-tokens.ts";
import type { Connection, Message, Network } from "./network.ts";
import { asSent } from "../../support/compact-line.ts";
import type { Process } from "./process.ts";
import type { SimulatedEtcd } from "./simulated-etcd.ts";
import { uuid, type Streams } from "./random.ts";
import { HonestyCheck } from "../checkers/honesty.ts";
import type { Lineage } from "../checkers/lineage.ts";
import { SealCheck } from "../checkers/seal-check.ts";

const REDIAL_MS_MAX = 200;
const FILE_MS_MAX = 3;
/** Backpressure: responses wait while a client has this much unread, as in the real server. */
const CLIENT_OUTPUT_BYTES = 1024 * 1024;
const CATCH_UP_MS = 20;

export interface CoordinatorHost {
  readonly timers: Timers;
  readonly network: Network;
  readonly stream: Streams;
  readonly maintenance: Partial<Maintenance>;
  readonly electionTimeoutMs: (() => number | undefined) | undefined;
  readonly readCache: boolean;
  /** Undefined: voters elect the leader. */
  readonly etcd: SimulatedEtcd | undefined;
  readonly alone: () => Alone | undefined;
  readonly lineage: Lineage | undefined;
  readonly request: (coordinator: SimulatedCoordinator, message: Message) => void;
  readonly role: (coordinator: SimulatedCoordinator, role: CoordinatorRole) => void;
  readonly notice: (coordinator: SimulatedCoordinator, text: string) => void;
}

export class SimulatedCoordinator {
  readonly process: Process;
  clusterFile: ClusterFile | undefined;
  voterFile: LocalVoterFile | undefined;
  /** Whether writes to its files fail. */
  diskFull = false;
  /** `--advertise`, from its next start on. */
  advertise: string | undefined;
  /** `--join`, from its next start on. */
  join: readonly string[] = [];
  core: Coordinator | undefined;
  owner = "" as OwnerId;
  readonly #host: CoordinatorHost;
  readonly #clients = new Map<number, Connection>();
  /** Answers for clients that are behind with reading. */
  readonly #delayed = new Map<number, object[]>();
  readonly #links = new Map<string, Map<Channel, Connection | undefined>>();
  #seals = new SealCheck();
  /** Undefined in an embedded store, which does not watch its node. */
  #honesty: HonestyCheck | undefined;
  /** The last state that this process has acted on as the leader. */
  #state: ClusterState | undefined;
  /** Pending writes of the voter file, which keep their order. */
  #saves: Extract<CoordinatorEffect, { type: "saveVoter" }>[] = [];
  #wakeAt: number | undefined;
  #onDrained = (): void => undefined;

  constructor(process: Process, host: CoordinatorHost) {
    this.process = process;
    this.#host = host;
    host.network.listen(process, {
      line: (connection, message) => {
        this.#clients.set(connection.id, connection);
        const line = guarded(connection, message, (event) => this.#handle(event));
        this.#handle({ type: "line", client: connection.id, line });
      },
      down: ({ id }) => {
        this.#clients.delete(id);
        this.#delayed.delete(id);
        this.#handle({ type: "clientGone", client: id });
      },
    });
  }

  start(): void {
    const { stream, maintenance, readCache, etcd, alone } = this.#host;
    const random = stream(`coordinator ${this.process.name}`);
    this.process.start();
    this.#clients.clear();
    this.#delayed.clear();
    this.#links.clear();
    this.#saves = [];
    this.#seals = new SealCheck();
    this.#wakeAt = undefined;
    this.owner = uuid(random) as OwnerId;
    const electionTimeoutMs = this.#host.electionTimeoutMs?.();
    this.#honesty = alone() ? undefined : new HonestyCheck(electionTimeoutMs);
    this.core = new Coordinator(
      {
        owner: this.owner,
        address: this.advertise ?? this.process.name,
        clusterFile: this.clusterFile,
        join: this.join,
        voterFile: this.voterFile,
        voterId: `coordinator:${uuid(random)}`,
        valueBytesMax: VALUE_BYTES_MAX_DEFAULT,
        http: () => undefined,
        uuid: () => uuid(random),
        newToken: () => seededToken(stream(`tokens ${this.process.name}`)),
        random,
        wallClock: () => this.process.wallTime,
        maintenance,
        electionTimeoutMs,
        alone: alone(),
        ...(!readCache && { readCacheBytes: 0 }),
        ...(etcd && { etcd: { location: "etcd://simulated/k", prefix: "k" } }),
      },
      this.process.now,
    );
    this.#handle({ type: "start" });
  }

  /** The first steps after SIGTERM: hands over or resigns, and waits for its open requests. */
  retire(onDrained: () => void): void {
    this.#onDrained = onDrained;
    this.#handle({ type: "retire" });
  }

  /** Ends its open requests, as the last step after SIGTERM. It keeps answering until `crash`. */
  stop(): void {
    for (const effect of this.core?.stop() ?? []) this.#execute(effect);
  }

  /** The log of its own node is on disk up to this position. */
  becameDurable(position: number): void {
    this.process.inLife(this.process.life, () => this.#handle({ type: "durable", position }));
  }

  crash(): void {
    if (!this.process.up) return;
    this.process.die();
    this.core = undefined;
    this.#host.network.breakAll(this.process);
  }

  #handle(event: CoordinatorEvent): void {
    const { core } = this;
    if (!core) return;
    const effects = core.handle([event], this.process.now);
    if (core.state && core.state !== this.#state) this.#host.lineage?.confirmed(core.state);
    this.#state = core.state;
    this.#honesty?.handled(event, core, this.process.now);
    for (const effect of effects) this.#execute(effect);
    this.#wake(core.wakeAt);
  }

  #wake(at: number | undefined): void {
    const { now } = this.process;
    if (at === undefined || (this.#wakeAt !== undefined && this.#wakeAt <= at && this.#wakeAt > now)) return;
    this.#wakeAt = at;
    this.process.after(at - now, () => {
      if (this.#wakeAt !== at) return;
      this.#wakeAt = undefined;
      this.#handle({ type: "tick" });
    });
  }

  #execute(effect: CoordinatorEffect): void {
    this.#host.lineage?.observe(effect);
    switch (effect.type) {
      case "answer":
        return this.#answer(effect.client, effect.message);
      case "send":
        this.#host.request(this, effect.message as Message);
        this.#seals.sent(effect.address, effect.message);
        return this.#links.get(effect.address)?.get(effect.channel)?.send(this.process, asSent(effect.message));
      case "dial":
        this.#links.set(effect.address, new Map());
        for (const channel of CHANNELS) this.#dial(effect.address, channel);
        return;
      case "hangUp":
        return this.#hangUp(effect.address);
      case "redial":
        for (const connection of this.#links.get(effect.address)?.values() ?? []) connection?.break();
        return;
      case "probe":
        return this.#probe(effect.address);
      case "saveVoter":
        this.#saves.push(effect);
        return this.process.after(this.#host.stream(`disk ${this.process.name}`)() * FILE_MS_MAX, () => this.#save());
      case "saveCluster":
        if (!this.diskFull || !this.clusterFile) this.clusterFile = effect.file; // the real coordinator tries again
        return;
      case "etcdRequest":
        return this.#host.etcd?.call(this.process, effect.request, (answer) =>
          this.#handle({ type: "etcdAnswer", call: effect.call, answer }),
        );
      case "role":
        return this.#host.role(this, effect.role);
      case "retired":
        return this.process.after(0, () => this.#handle({ type: "drain" }));
      case "drained":
        return this.process.after(0, this.#onDrained);
      case "swept":
      case "clients":
      case "audit":
      case "refused":
        return;
      case "disconnect":
        return this.process.after(CLOSE_MS, () => this.#clients.get(effect.client)?.break());
      case "notice":
        return this.#host.notice(this, effect.text);
      case "fault":
        throw new Error(effect.text);
    }
  }

  #save(): void {
    const { file, token } = this.#saves.shift()!;
    const durable = !this.diskFull;
    if (durable) this.voterFile = file;
    this.#handle({ type: "voterSaved", token, durable });
  }

  #answer(client: number, message: object): void {
    const connection = this.#clients.get(client);
    const delayed = this.#delayed.get(client);
    if (!connection) return;
    if (delayed) return void delayed.push(message);
    if (connection.unsentBytes(this.process) <= CLIENT_OUTPUT_BYTES) return connection.send(this.process, message);
    this.#delayed.set(client, [message]);
    this.process.after(0, () => this.#handle({ type: "clientBehind", client, behind: true }));
    this.#sendDelayed(client, connection);
  }

  #sendDelayed(client: number, connection: Connection): void {
    this.process.after(CATCH_UP_MS, () => {
      const delayed = this.#delayed.get(client);
      if (!delayed) return;
      while (delayed.length > 0 && connection.unsentBytes(this.process) <= CLIENT_OUTPUT_BYTES)
        connection.send(this.process, delayed.shift() as object);
      if (delayed.length > 0) return this.#sendDelayed(client, connection);
      this.#delayed.delete(client);
      this.#handle({ type: "clientBehind", client, behind: false });
    });
  }

  #dial(address: string, channel: Channel): void {
    const channels = this.#links.get(address);
    if (!channels) return;
    const wanted = (): boolean => this.#links.get(address) === channels;
    this.#host.network.connect(this.process, address, {
      up: (connection) => {
        if (!wanted()) return connection.break();
        channels.set(channel, connection);
        this.#handle({ type: "linkUp", address, channel });
      },
      line: (_connection, message) => {
        if (wanted()) this.#handle({ type: "linkLine", address, line: message });
      },
      down: (connection) => {
        if (!wanted()) return;
        if (channels.get(channel) === connection) {
          channels.set(channel, undefined);
          this.#handle({ type: "linkDown", address, channel });
        }
        if (connection.id === 0 && channel === "control")
          this.#handle({ type: "linkFailed", address, why: this.#whyFailed(address) });
        const random = this.#host.stream(`redial ${this.process.name}>${address}`);
        if (wanted()) this.process.after(random() * REDIAL_MS_MAX, () => this.#redial(address, channel, channels));
      },
    });
  }

  #whyFailed(address: string): Unreachable {
    return this.#host.network.isCut(this.process.name, address) ? NO_ANSWER : { reason: "refused" };
  }

  #probe(address: string): void {
    const result = new Future<ProbeResult>();
    let opened: Connection | undefined;
    result.whenDone((found) => {
      opened?.break();
      this.#handle({ type: "probed", address, result: found });
    });
    this.#host.network.connect(this.process, address, {
      up: (connection) => (opened = connection).send(this.process, { id: 1, ...HELLO }),
      line: (_connection, hello) => result.resolve({ hello }),
      down: () => result.resolve({ why: this.#whyFailed(address) }),
    });
    this.process.after(PROBE_MS_MAX, () => result.resolve({ why: NO_ANSWER }));
  }

  #redial(address: string, channel: Channel, channels: unknown): void {
    if (this.#links.get(address) === channels) this.#dial(address, channel);
  }

  #hangUp(address: string): void {
    const channels = this.#links.get(address);
    this.#links.delete(address);
    for (const connection of channels?.values() ?? []) connection?.break();
  }
}
