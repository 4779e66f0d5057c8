// Measures the rows of one table: a collection of Holdfast beside its peer, with the same records.
import { setTimeout as sleep } from "node:timers/promises";
import { besideTargets, type Contestant } from "../embedded.ts";
import { REST_MS } from "../embedded-applications.ts";
import { untilIdle } from "../growth.ts";
import type { CollectionOrder, RunFigures } from "../load/load-process.ts";
import { ratioOfRounds, type Report, type Single, withLimit } from "../report/figures.ts";
import { inRounds, type Plan, rowsOf, type Runs, type Turn } from "../rounds.ts";
import type { Call } from "./calls.ts";
import { ROWS, type RowName, SINGLES } from "./rows.ts";

export interface Sized extends Contestant {
  readonly records: number;
  /** Takes the place of the row's own. */
  readonly call?: Call;
}

const BY_HAND = "merged by hand";
const FEED_CPU_SHARE_MAX = 0.25;
/** Each turn of a load and a build has a new collection, with this share of the records. */
const BULK_SHARE = 0.1;

export class Comparison {
  readonly #prefix: string;
  readonly #stores: readonly [ours: Sized, ...peer: Sized[]];
  readonly #plan: Plan;
  readonly #runs: Runs = {};
  readonly #singles: Single[] = [];

  constructor(prefix: string, stores: readonly [ours: Sized, ...peer: Sized[]], plan: Plan) {
    this.#prefix = prefix;
    this.#stores = stores;
    this.#plan = plan;
  }

  /** Waits for checkpoints. Then `open` reads its table, which is slower than the memtable. */
  async rest(others: readonly Sized[] = []): Promise<void> {
    if (this.#stores[0].target.store === "embedded") await sleep(REST_MS);
    const roles = [this.#stores[0], ...others].flatMap((store) => store.roles);
    await untilIdle(roles.filter(({ role }) => role !== "coordinator"));
  }

  async fill(others: readonly Sized[] = []): Promise<void> {
    this.#plan.note(`${this.#prefix}filling in the records …`);
    const all = [...this.#stores, ...others];
    for (const call of ["build", "load"] as const) await Promise.all(all.map((store) => run(store, { call })));
    await this.rest(others);
  }

  async measureSpace(stores: readonly Sized[]): Promise<void> {
    for (const store of stores) {
      const value = (await run(store, { call: "bytes" })).operations / store.records;
      this.#singles.push({ name: `${this.#prefix}${SINGLES.bytes}, ${store.name}`, value, unit: "bytes" });
    }
  }

  async measure(row: RowName, more: readonly Sized[] = []): Promise<void> {
    const { label, ...order } = ROWS[row];
    const turn = async (store: Sized, ms: number): Promise<Turn> => [
      [this.#prefix + label, await run(store, { ...order, ms })],
    ];
    await inRounds([...more, ...this.#stores], turn, row === "all" ? this.#longTurns : this.#plan, this.#runs);
  }

  async measureFeed(): Promise<void> {
    const [ours] = this.#stores;
    await this.measure("feed", [{ ...ours, name: BY_HAND, call: "feedByHand" }]);
    const runs = this.#runs[this.#prefix + ROWS.feed.label] ?? {};
    const cpuOf = (name: string): number[] =>
      (runs[name] ?? []).map(({ cpu }) => Object.values(cpu).reduce((sum, micros) => sum + micros));
    const ratio = ratioOfRounds(this.#prefix + SINGLES.feed, cpuOf(ours.name), cpuOf(BY_HAND));
    this.#singles.push(withLimit(ratio, FEED_CPU_SHARE_MAX));
  }

  async countRoundTrips(): Promise<void> {
    const { operations } = await run(this.#stores[0], { call: "roundTrips" });
    this.#singles.push(withLimit({ name: this.#prefix + SINGLES.roundTrips, value: operations, unit: "×" }, 1));
  }

  async measureLoadAndBuild(): Promise<void> {
    let turns = 0;
    const turn = async (store: Sized): Promise<Turn> => {
      const fresh = { name: `bulk${++turns}`, records: Math.ceil(store.records * BULK_SHARE) };
      const loaded = await run(store, { ...fresh, call: ROWS.load.call });
      const built = await run(store, { ...fresh, call: ROWS.build.call });
      await run(store, { ...fresh, call: "feed" }); // checks the new index
      return [
        [this.#prefix + ROWS.load.label, loaded],
        [this.#prefix + ROWS.build.label, built],
      ];
    };
    await inRounds(this.#stores, turn, this.#longTurns, this.#runs);
  }

  /** @param targets The least rates that we aim for, as multiples of the peer's. */
  report(targets: Partial<Record<RowName, number>> = {}): Pick<Report, "rows" | "singles" | "versions"> {
    const rows = rowsOf(this.#runs);
    const peers = this.#stores.slice(1);
    const wanted = peers.flatMap(({ name: peer }) =>
      Object.entries(targets).map(([row, atLeast]) => ({
        row: this.#prefix + ROWS[row as RowName].label,
        peer,
        atLeast,
      })),
    );
    return {
      rows,
      singles: [...this.#singles, ...besideTargets(rows, wanted, "")],
      versions: Object.fromEntries(peers.map(({ name, version }) => [name, version])),
    };
  }

  /** One such turn is warm-up enough. */
  get #longTurns(): Plan {
    return { ...this.#plan, compilingMsMax: 0 };
  }
}

/** Without `ms`, it makes one call. */
export function run(store: Sized, order: Partial<CollectionOrder> & { readonly call: Call }): Promise<RunFigures> {
  const { load, target, records, call = order.call } = store;
  return load.measureCollection({ target, records, ms: 0, inFlight: 1, ...order, call }, store);
}
