// Measures pub/sub through the Redis port beside Redis, and what messages cost other clients' puts.
//
// On a small machine, the publishers and subscribers themselves take cores from the puts. So the
// puts are also measured while the same messages go through Redis.
import type { LoadProcess, MessageOrder, RunFigures } from "./load/load-process.ts";
import { KEYS, VALUE_BYTES, workload } from "./load/workload.ts";
import { medianOf } from "./report/average.ts";
import { OURS, rateOf, type Report, type Row, rowOf, type Single } from "./report/figures.ts";
import { inRounds, type Plan, rowsOf, type Turn } from "./rounds.ts";
import { type RedisPair, type Server, startRedisPair } from "./systems/redis-pair.ts";
import type { Systems } from "./systems/systems.ts";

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
    const turn = async ({ port, roles }: Server, ms: number): Promise<Turn> => [
      [name, await load.measureMessages({ port, ...traffic, ms }, roles)],
    ];
    rows.push(...rowsOf(await inRounds(pair.servers, turn, plan)));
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
  const puts = { target, workload: PUTS, seed: 1, warmMs: MARGIN_MS };
  await putLoad.fill(target, KEYS, VALUE_BYTES);
  const turn = async ({ port }: { readonly name: string; readonly port?: number }, ms: number): Promise<Turn> => {
    const traffic = { ...FLOOD, pace: { perSecond: PER_SECOND }, ms: ms + 2 * MARGIN_MS };
    const messages = port === undefined ? undefined : messageLoad.measureMessages({ port, ...traffic }, []);
    const [figures] = await Promise.all([putLoad.measure({ ...puts, measureMs: ms }, roles), messages]);
    return [[PUTS.name, figures]];
  };
  return (await inRounds([{ name: "none" }, ...servers], turn, plan))[PUTS.name] ?? {};
}

/** The median over the rounds. */
function costOf(server: string, puts: Readonly<Record<string, readonly RunFigures[]>>): Single {
  const alone = puts["none"] ?? [];
  const shares = (puts[server] ?? []).map((run, round) => rateOf(run) / rateOf(alone[round] as RunFigures));
  const name = `${OURS}: fewer puts beside ${PER_SECOND} messages a second through ${server}`;
  return { name, value: 100 * (1 - medianOf(shares)), unit: "%" };
}
