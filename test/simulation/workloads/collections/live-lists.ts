// Live lists with random queries, which begin beside the writes. Whenever those stop, each has to
// become equal to a fresh `list` (I13).
import { KvError } from "../../../../shared/errors.ts";
import { pick, type Random } from "../../world/random.ts";
import type { World } from "../../world/world.ts";
import { sleep } from "../application.ts";
import type { Deploy } from "./deploys.ts";
import { asResult, insist, isMishap, listArguments } from "./library-calls.ts";
import { Programs, type Query } from "./programs.ts";
import { type Instance, type Records, RELEASES } from "./releases.ts";
import { Viewer } from "./viewer.ts";

const LISTS_PER_DEPLOY = 2;
const START_MS_MAX = 100;
/** Faults have to heal, and an expired record has to wait for its sweep. */
const COMPARISONS_MAX = 120;
const COMPARE_EVERY_MS = 250;

interface Live {
  readonly query: Query;
  readonly records: Records;
  readonly viewer: Viewer;
  mayLoseIndex: boolean;
}

export class LiveLists {
  /** How many pages with records were compared. */
  compared = 0;
  readonly #world: World;
  readonly #random: Random;
  readonly #programs: Programs;
  readonly #instances: readonly Instance[];
  readonly #tenants: readonly (string | undefined)[];
  readonly #lists = new Set<Live>();

  constructor(world: World, instances: readonly Instance[], tenants: readonly (string | undefined)[]) {
    this.#world = world;
    this.#random = world.stream("live lists");
    this.#programs = new Programs(this.#random);
    this.#instances = instances;
    this.#tenants = tenants;
  }

  async add({ during }: Deploy): Promise<void> {
    const random = this.#random;
    for (const list of this.#lists) list.mayLoseIndex ||= during[list.query.release] !== "ready";
    const releases = RELEASES.filter((release) => during[release] !== "absent");
    for (let count = 0; count < LISTS_PER_DEPLOY; count++) {
      await sleep(random() * START_MS_MAX);
      const query = this.#programs.query(pick(random, releases) ?? "new");
      if (query.index === "") continue;
      const [issues, tenant] = [pick(random, this.#instances)![query.release], pick(random, this.#tenants)];
      const records = tenant === undefined ? issues : issues.tenant(tenant);
      const viewer = new Viewer(records.watch(...listArguments(query)), pick(random, [0, 0, 200]));
      this.#lists.add({ query, records, viewer, mayLoseIndex: during[query.release] !== "ready" });
    }
  }

  /** A further fault would hide a missed change, because a reconnect wakes every list. */
  async compare(): Promise<void> {
    this.#world.areFaultsPaused = true;
    await Promise.all([...this.#lists].map((list) => this.#compare(list)));
    this.#world.areFaultsPaused = false;
  }

  async #compare(list: Live): Promise<void> {
    const { query, records, viewer } = list;
    for (let count = 1; !viewer.error; count++) {
      const fresh = await insist(() => records.list(...listArguments(query))).catch(asResult);
      if (fresh instanceof KvError) return; // the tenant's own queries judge refusals
      const page = JSON.stringify(fresh);
      if (page === viewer.page) return void (this.compared += Math.sign(fresh.items.length));
      if (count === COMPARISONS_MAX)
        throw new Error(`the live list ${JSON.stringify(query)} stays at ${viewer.page}, instead of ${page}`);
      await sleep(COMPARE_EVERY_MS);
    }
    this.#lists.delete(list);
    const { error, page } = viewer;
    if (error.code === "NOT_READY" && list.mayLoseIndex) return;
    if (page === undefined && (isMishap(error) || error.code === "TOO_LARGE")) return;
    throw new Error(`the live list ${JSON.stringify(query)} has ended with ${error.code}: ${error.message}`);
  }
}
