// What the validation of a range costs: a transaction scans ten keys and writes one, with `tx.scan`
// and with an unchecked `kv.scan`.
import { startOpen } from "./embedded.ts";
import { RANGE_KEYS } from "./load/transactions.ts";
import { keyOf, workload } from "./load/workload.ts";
import { OURS, type Row } from "./report/figures.ts";
import { inRounds, measureTurn, type Plan, rowsOf, type Runs, type Turn } from "./rounds.ts";
import type { Target } from "./systems/driver.ts";
import { libraryOf } from "./systems/library.ts";
import type { Systems } from "./systems/systems.ts";

const PARTITIONS = 2_000;
const WAYS = [
  { name: OURS, work: "tx.scan" },
  { name: "unchecked", work: "scan" },
] as const;

export async function ranges(systems: Systems, plan: Plan): Promise<Row[]> {
  const runs: Runs = {};
  for (const where of ["cluster", "open"]) {
    const store = where === "open" ? startOpen(systems) : await systems.holdfast();
    await fill(store.target);
    const load = systems.load();
    for (const inFlight of [1, 50]) {
      const row = `range on ${where}, ${inFlight} in flight`;
      const turn = async ({ work }: (typeof WAYS)[number], ms: number): Promise<Turn> => [
        [row, await measureTurn(load, store, workload(row, work, inFlight, { keys: PARTITIONS }), ms)],
      ];
      await inRounds(WAYS, turn, plan, runs);
    }
    await systems.clear();
  }
  return rowsOf(runs);
}

/** It closes an embedded store again, because the load process opens that. */
async function fill({ store, address }: Target): Promise<void> {
  const [{ connect }, { open }] = await Promise.all([libraryOf("."), libraryOf("./embedded")]);
  await using kv = await (store === "embedded" ? open(address) : connect(address));
  for (let row = 0; row < RANGE_KEYS; row++)
    await kv.putMany(Array.from({ length: PARTITIONS }, (_, number) => [`${keyOf(number)}~${row}`, "1"]));
}
