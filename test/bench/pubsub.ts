// Measures pub/sub through the Redis port beside Redis, and what messages cost other clients' puts.
//
// On a small machine, the publishers and subscribers themselves take cores from the puts. So the
// puts are also measured while the same messages go through Redis.
import type { LoadProcess, MessageOrder, RunFigures } from "./load/load-process.ts";
import { KEYS, VALUE_BYTES, workload } from "./load/workload.ts";
import { medianOf } from "./report/average.ts";
import { short } from "./report/figure-text.ts";
import { OURS, rateOf, type Report, type Row, rowOf, type Single } from "./report/figures.ts";
import { orderOfRound, type Plan, WARM_UP_MS } from "./rounds.ts";
import { type RedisPair, type Server, startRedisPair } from "./systems/redis-pair.ts";
import type { Systems } from "./systems/systems.ts";
import { undisturbed } from "./undisturbed.ts";

type Traffic = Omit<MessageOrder, "port" | "ms">;

const FLOOD: Traffic = { publishers: 50, subscribers: 10, pace: "flood" };
const ROWS: Readonly<Record<string, Traffic>> = {
  "50 publishers, 10 subscribers": FLOOD,
  "one message at a time": { publishers: 1, subscribers: 1, pace: "single" },
};
const PER_SECOND = 5_000;
const PUTS = workload("put, 64 in flight", "put", 64);
/** The messages begin before the puts are measured, and end after them. */
const MARGIN_MS = 300;

export async function pubsub(systems: Systems, plan: Plan): Promise<Partial<Report>> {
  const pair = await startRedisPair(systems, plan.note);
  if (pair === undefined) return {};
  const load = systems.load();
  const rows: Row[] = [];
  for (const [name, traffic] of Object.entries(ROWS)) {
    for (const { port } of pair.servers) await load.measureMessages({ port, ...traffic, ms: WARM_UP_MS }, []);
    const measure = ({ port, roles }: Server): Promise<RunFigures> =>
      load.measureMessages({ port, ...traffic, ms: plan.measureMs }, roles);
    rows.push(rowOf(name, await inTurns(name, pair.servers, measure, plan)));
  }
  const puts = await putsBesideMessages(pair, load, systems.load(), plan);
  await pair.stop();
  const costs = pair.servers.map(({ name }) => costOf(name, puts));
  return {
    rows: [...rows, rowOf(`${PUTS.name}, with messages through`, puts)],
    singles: costs,
    versions: pair.versions,
  };
}

async function putsBesideMessages(
  { holdfast, servers }: RedisPair,
  messageLoad: LoadProcess,
  putLoad: LoadProcess,
  plan: Plan,
): Promise<Record<string, RunFigures[]>> {
  const { target, roles } = holdfast;
  const puts = { target, workload: PUTS, seed: 1, warmMs: MARGIN_MS, measureMs: plan.measureMs };
  await putLoad.fill(target, KEYS, VALUE_BYTES);
  await putLoad.measure({ ...puts, measureMs: WARM_UP_MS }, roles);
  const measure = async ({ port }: { readonly port?: number }): Promise<RunFigures> => {
    const traffic = { ...FLOOD, pace: { perSecond: PER_SECOND }, ms: plan.measureMs + 2 * MARGIN_MS };
    const messages = port === undefined ? undefined : messageLoad.measureMessages({ port, ...traffic }, []);
    const [figures] = await Promise.all([putLoad.measure(puts, roles), messages]);
    return figures;
  };
  return await inTurns<{ name: string; port?: number }>(PUTS.name, [{ name: "none" }, ...servers], measure, plan);
}

/** The median over the rounds. */
function costOf(server: string, puts: Readonly<Record<string, readonly RunFigures[]>>): Single {
  const alone = puts["none"] ?? [];
  const shares = (puts[server] ?? []).map((run, round) => rateOf(run) / rateOf(alone[round] as RunFigures));
  const name = `${OURS}: fewer puts beside ${PER_SECOND} messages a second through ${server}`;
  return { name, value: 100 * (1 - medianOf(shares)), unit: "%" };
}

async function inTurns<Contestant extends { readonly name: string }>(
  title: string,
  contestants: readonly Contestant[],
  measure: (contestant: Contestant) => Promise<RunFigures>,
  { rounds, note }: Plan,
): Promise<Record<string, RunFigures[]>> {
  const runs: Record<string, RunFigures[]> = {};
  for (let round = 1; round <= rounds; round++) {
    for (const contestant of orderOfRound(contestants, round)) {
      const figures = await undisturbed(() => measure(contestant));
      (runs[contestant.name] ??= []).push(figures);
      note(`${title} · round ${round} · ${contestant.name}: ${short(rateOf(figures))}/s`);
    }
  }
  return runs;
}
