// One embedded store: a storage node and the leader, on a network inside this process.
//
// Where a server would crash, the store fails instead: it cuts its connections at once, so that
// nothing untrue is acknowledged, and releases the directory. A failed store never runs again.
// Opening the directory starts a new one, which recovers as after a crash.

import { allSettled } from "../../shared/all-settled.ts";
import { KvError } from "../../shared/errors.ts";
import { VALUE_BYTES_MAX_DEFAULT, WRITE_STUCK_MS } from "../../shared/limits.ts";
import { OwnTime } from "../../shared/model/cluster-time.ts";
import type { ClusterId } from "../../shared/model/record.ts";
import { EMBEDDED_LEADER, EMBEDDED_NODE, InsideNetwork } from "../../shared/net/inside.ts";
import { parseAddress } from "../../shared/model/address.ts";
import type { Transport } from "../../shared/net/sockets.ts";
import { monotonicMs, wallClockMs } from "../../shared/process/clock.ts";
import { DirectoryInUseError } from "../../shared/process/directory-lock.ts";
import { clearInterval, setInterval } from "../../shared/process/timers.ts";
import type { LocalValue } from "../../shared/protocol/node-messages.ts";
import { ENGINE_LIMITS, type EngineLimits } from "../../storage-node/engine/engine.ts";
import { failIfStuck, type FileLayer, isNoSpace, StuckError } from "../../storage-node/engine/wal/files.ts";
import { NodeServer } from "../../storage-node/server.ts";
import { EventLog } from "../http/events.ts";
import { CoordinatorServer } from "../server/server.ts";
import { keepLogShort } from "./checkpoints.ts";
import { causeOf, logCheck, recordPosition } from "./damage.ts";
import { diskIsFull, NODE_ID, servedByCluster, StoreDirectory } from "./directory.ts";
import { followersCaughtUp } from "./followers.ts";
import { type OpenPorts, openPorts, type PortSettings } from "./ports.ts";
import { insideApplication } from "./surroundings.ts";

const MIB = 1024 * 1024;
/**
 * Checkpoints come earlier than in a node of its own: `open` has to replay the log, and the
 * memtable takes the application's memory. The map starts small, because there may be many stores.
 */
const LIMITS: EngineLimits = {
  ...ENGINE_LIMITS,
  memtableBytesMax: 64 * MIB,
  walBytesMax: 64 * MIB,
  walRecordsMax: 150_000,
  segmentBytesMax: 8 * MIB,
  mapBytes: MIB,
};

interface StoreOptions {
  /** How long another process may still hold the directory. */
  readonly waitMs: number;
  readonly files: FileLayer | undefined;
}

export class Store {
  readonly #directory: StoreDirectory;
  readonly #network = new InsideNetwork((error) => this.#fail(error));
  readonly #time = new OwnTime(monotonicMs(), wallClockMs);
  /** For the console. Nothing is printed. */
  readonly #events = new EventLog();
  #node: NodeServer | undefined;
  #leader: CoordinatorServer | undefined;
  #checkpointTimer: NodeJS.Timeout | undefined;
  #ports: Promise<OpenPorts | undefined> = Promise.resolve(undefined);
  #cluster = "" as ClusterId;
  #failure: KvError | undefined;
  /** Then a synchronous write would block the application. */
  #isDiskStuck = false;
  #onFailure: (failure: KvError) => void = () => {};
  #closing: Promise<void> | undefined;

  /** Resolves when it leads. @throws KvError */
  static async open(directory: string, { waitMs, files }: StoreOptions): Promise<Store> {
    let store: Store | undefined;
    try {
      store = new Store(await StoreDirectory.claim(directory, waitMs));
      await store.#start(files);
      return store;
    } catch (error) {
      await store?.close();
      if (isNoSpace(error)) throw diskIsFull(directory);
      if (error instanceof KvError) throw error;
      if (error instanceof DirectoryInUseError) throw servedByCluster(directory, error);
      throw new KvError("STORE_FAILED", `the store in ${directory} cannot be opened: ${causeOf(error)}`);
    }
  }

  private constructor(directory: StoreDirectory) {
    this.#directory = directory;
  }

  get cluster(): ClusterId {
    return this.#cluster;
  }

  /** Why it has stopped, if it has failed. */
  get failure(): KvError | undefined {
    return this.#failure;
  }

  /** Returns whether it works. By itself, it notices a deleted directory only within a second. */
  checkHealth(): boolean {
    if (!this.#directory.isInPlace) this.#fail(new Error("its directory was deleted, moved or replaced"));
    return this.#failure === undefined;
  }

  dial(address: string): Transport {
    return this.#network.dialAsClient(address === EMBEDDED_NODE ? address : EMBEDDED_LEADER);
  }

  /** Undefined if the client has to send a request, which also tells it of a failure. */
  read(key: string): LocalValue | null | undefined {
    if (this.#closing) return undefined;
    try {
      return this.#node?.readAlone(key);
    } catch (error) {
      this.#fail(error);
      return undefined;
    }
  }

  /** Opens the ports, unless they are open. Calls must not overlap. @throws KvError */
  async serve(settings: PortSettings): Promise<void> {
    const known = await this.#ports;
    if (this.#failure) throw this.#failure;
    if (known && JSON.stringify(known.settings) === JSON.stringify(settings)) return;
    if (known) {
      const text = `this process has opened ${this.#directory.path} with other options for its ports`;
      throw new KvError("BAD_REQUEST", `${text}. To change them, close all of its clients, or restart the process`);
    }
    const opening = openPorts(this.#leader as CoordinatorServer, this.#events, settings);
    this.#ports = opening.catch(() => undefined);
    this.#publish((await opening).address);
  }

  /** Releases everything. Never rejects: what was acknowledged is on the disk already. */
  close(): Promise<void> {
    return (this.#closing ??= this.#close());
  }

  async #start(files: FileLayer | undefined): Promise<void> {
    const node = await NodeServer.start({
      ...parseAddress(EMBEDDED_NODE),
      inside: this.#network,
      ownTime: this.#time,
      dataDirectory: this.#directory.node,
      engine: { baseLimits: LIMITS, unref: true, checkLog: logCheck(this.#directory.node), ...(files && { files }) },
      log: (text) => this.#events.notice("node", text),
      failed: (error) => this.#fail(error),
    });
    this.#node = node;
    // The node knows its cluster even if a crash came before the cluster file was written.
    const { identity, voter } = node.engine.recovered;
    if (identity.cluster !== undefined) this.#directory.checkIsAlone(voter?.state ?? "");
    await this.#elect(node, identity.cluster);
    this.#cluster = node.cluster as ClusterId;
    if (identity.cluster === undefined) this.#directory.describe(this.#cluster);
    else this.#publish(undefined);
    this.#recordPosition();
    if (!this.#closing) this.#checkpointTimer = keepLogShort(node.engine, (error) => this.#fail(error));
  }

  /**
   * Has no timeout, because the engine notices a disk that hangs. But an election is a write, and
   * on a full disk the log would wait for space for ever.
   */
  async #elect(node: NodeServer, cluster: ClusterId | undefined): Promise<void> {
    let timer: NodeJS.Timeout | undefined;
    await new Promise<void>((resolve, reject) => {
      const checkSpace = (): void => {
        if (node.engine.admission === "nothing") reject(diskIsFull(this.#directory.path));
      };
      timer = setInterval(checkSpace, WRITE_STUCK_MS);
      this.#onFailure = reject;
      if (this.#failure) reject(this.#failure);
      else this.#lead(cluster, resolve).catch(reject);
    }).finally(() => clearInterval(timer));
  }

  /** @param cluster Undefined: the node is blank, and becomes the first one of a new cluster. */
  async #lead(cluster: ClusterId | undefined, elected: () => void): Promise<void> {
    const leader = new CoordinatorServer({
      ...parseAddress(EMBEDDED_LEADER),
      surroundings: insideApplication(this.#network, this.#time),
      clusterFile: this.#directory.clusterFile,
      foundCluster: cluster && { format: 1, cluster, addresses: [EMBEDDED_NODE] },
      directory: this.#directory.path,
      join: [],
      valueBytesMax: VALUE_BYTES_MAX_DEFAULT,
      role: (change) => {
        this.#events.role(change, EMBEDDED_LEADER);
        if (change.role === "leader") elected();
      },
      notice: (about, text) => this.#events.notice(about, text),
      failed: (error) => this.#fail(error),
    });
    this.#leader = leader;
    await leader.start();
    if (cluster !== undefined) return;
    const client = leader.openLocalClient(({ status, message }) => {
      client.close();
      if (status !== "ok") this.#fail(new Error(String(message)));
    });
    client.send({ id: 1, op: "addnode", node: NODE_ID, address: EMBEDDED_NODE });
  }

  /** Best effort: the store itself does not need the cluster file, and must open on a full disk. */
  #publish(address: string | undefined): void {
    try {
      if (this.#directory.isInPlace) this.#directory.describe(this.#cluster, address);
    } catch (error) {
      this.#events.notice("coordinator", `cannot write ${this.#directory.clusterFile}: ${causeOf(error)}`);
    }
  }

  /** Best effort too. A directory that was refused stays as it is. */
  #recordPosition(): void {
    if (!this.#node || this.#cluster === "" || this.#isDiskStuck || !this.#directory.isInPlace) return;
    try {
      recordPosition(this.#directory.node, this.#node.engine.position);
    } catch (error) {
      this.#events.notice("node", `cannot record the position of the log: ${causeOf(error)}`);
    }
  }

  #fail(error: unknown): void {
    if (this.#failure) return;
    this.#isDiskStuck = error instanceof StuckError;
    const text = `the store in ${this.#directory.path} has failed: ${causeOf(error)}`;
    this.#failure = new KvError("STORE_FAILED", `${text}. Open it again`);
    this.#network.cut("the store has failed");
    this.#leader?.halt();
    this.#onFailure(this.#failure);
    void this.close();
  }

  async #close(): Promise<void> {
    clearInterval(this.#checkpointTimer);
    const ports = await this.#ports;
    if (ports?.address !== undefined && this.#leader && !this.#failure) await followersCaughtUp(this.#leader);
    // The leader answers the open requests of tools, which lets their ports drain.
    await allSettled([ports?.close(), this.#leader?.stop()]);
    this.#network.cut("the store was closed");
    // Otherwise a process that never lives long would never finish one, and its log would only
    // grow.
    if (this.#node && !this.#failure)
      await failIfStuck("a checkpoint", this.#node.engine.checkpointed(), WRITE_STUCK_MS).catch(() => {});
    await this.#node?.abandon();
    this.#recordPosition();
    if (ports) this.#publish(undefined);
    await this.#directory.lock.release().catch(() => {}); // its sockets are closed first
  }
}
