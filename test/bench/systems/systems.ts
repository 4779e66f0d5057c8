// Starts the stores of a run, and makes sure that no process and no directory is left over.
import path from "node:path";
import { closeClusters } from "../../support/processes/cluster-process.ts";
import type { Counters } from "./counters.ts";
import { startEtcd } from "./etcd-store.ts";
import { type HoldfastStore, startHoldfast } from "./holdfast-store.ts";
import { LoadProcess } from "../load/load-process.ts";
import { startMongo } from "./mongodb-store.ts";
import { startPostgres } from "./postgres-store.ts";
import { startRedis } from "./redis-store.ts";
import { PeerProcesses, type Store } from "./store.ts";

export class Systems {
  readonly #stores: Store[] = [];
  readonly #loads: LoadProcess[] = [];
  #stopping: Promise<void> | undefined;

  /** @param build Folder of another build to run instead of this one. */
  async holdfast(nodes = 3, build?: string): Promise<HoldfastStore> {
    return this.#kept(await startHoldfast(nodes, build));
  }

  /** Prints a note and returns undefined if Redis is not installed. */
  async redis(note: (text: string) => void, replicas = 2): Promise<Store | undefined> {
    const store = await startRedis(replicas);
    if (store === undefined) note("Redis is not installed (apt-get install redis-server): its column stays empty");
    return store && this.#kept(store);
  }

  /** Prints a note and returns undefined if etcd is not installed. */
  async etcd(note: (text: string) => void): Promise<Store | undefined> {
    const store = await startEtcd();
    if (store === undefined)
      note("etcd is not installed (apt-get install etcd-server etcd-client): its column stays empty");
    return store && this.#kept(store);
  }

  /** Prints a note and returns undefined if PostgreSQL is not installed. */
  async postgres(note: (text: string) => void): Promise<Store | undefined> {
    const store = await startPostgres();
    if (store === undefined) note("PostgreSQL is not installed (apt-get install postgresql): its column stays empty");
    return store && this.#kept(store);
  }

  /** Prints a note and returns undefined if MongoDB is not installed. */
  async mongodb(note: (text: string) => void): Promise<Store | undefined> {
    const store = await startMongo();
    if (store === undefined) note("mongod is not on the PATH (conda-forge has it as mongodb): its column stays empty");
    return store && this.#kept(store);
  }

  /** A store that runs inside a load process of its own, with its files in a temporary folder. */
  inProcess(
    store: "embedded" | "sqlite",
    about: Pick<Store, "name" | "version">,
    { build, counters }: { readonly build?: string | undefined; readonly counters?: Counters } = {},
  ): Store & { load: LoadProcess } {
    const files = new PeerProcesses(store);
    const load = this.load(counters);
    const target = { store, address: path.join(files.folder, "data"), build };
    const roles = [{ role: "application", pid: load.pid }];
    const stop = async (): Promise<void> => {
      await load.stop();
      await files.stop();
    };
    return this.#kept({ ...about, target, http: null, roles, load, stop });
  }

  load(counters?: Counters): LoadProcess {
    const load = new LoadProcess(counters);
    this.#loads.push(load);
    return load;
  }

  /** Stops one store early. */
  async stop(store: Store): Promise<void> {
    this.#stores.splice(this.#stores.indexOf(store), 1);
    await store.stop();
  }

  /** Stops all stores and loads, so that the next measurement has the machine to itself. */
  async clear(): Promise<void> {
    await Promise.all(this.#loads.splice(0).map((load) => load.stop()));
    await Promise.all(this.#stores.splice(0).map((store) => store.stop()));
  }

  /** Stops everything. Can be called more than once. */
  stopAll(): Promise<void> {
    return (this.#stopping ??= this.#stopAll());
  }

  async #stopAll(): Promise<void> {
    await this.clear();
    await closeClusters(); // including one that was still starting
  }

  #kept<Kind extends Store>(store: Kind): Kind {
    this.#stores.push(store);
    return store;
  }
}
