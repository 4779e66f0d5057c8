// Runs `redis-benchmark`, the load tool of Redis, against Redis and against our Redis port.
//
// The tool does not send WAIT. So Redis has no replicas here: it confirms a write when it is on one
// disk, and Holdfast when it is on two.
import type { Report, Row } from "../report/figures.ts";
import { outputOf } from "../http-rounds.ts";
import type { RunFigures } from "../load/load-process.ts";
import { cpuByRole, cpuMicros } from "./process-figures.ts";
import { type Server, startPort, startRedisPair } from "./redis-pair.ts";
import { inRounds, type Plan, rowsOf, type Turn, withShortWarmUp } from "../rounds.ts";
import { versionOf } from "./store.ts";
import type { Systems } from "./systems.ts";

const KEYS = 100_000;
const TESTS = ["set", "get", "incr"] as const;
/**
 * How many commands a client sends at a time, and how many all clients send per second of a turn.
 */
const PIPELINES = { 1: 20_000, 16: 80_000 };
/** Before the first turn, so that the keys exist and the processes have compiled their code. */
const WARM_UP = 300_000;

/** Nothing, with a note, if Redis or its tool is not installed. */
export async function besideRedis(systems: Systems, plan: Plan): Promise<Pick<Report, "rows" | "versions">> {
  if (versionOf("redis-benchmark", "--version") === undefined) {
    plan.note("redis-benchmark is not installed (apt-get install redis-tools): it is left out");
    return { rows: [], versions: {} };
  }
  const pair = await startRedisPair(systems, plan.note);
  if (pair === undefined) return { rows: [], versions: {} };
  const rows = await measure(pair.servers, plan);
  await pair.stop();
  return { rows, versions: pair.versions };
}

/** The port of this build beside that of another one, each with a cluster of its own. */
export async function besideOtherPort(systems: Systems, build: string, plan: Plan): Promise<Pick<Report, "rows">> {
  const ports = [await startPort(systems), await startPort(systems, build)];
  const rows = await measure(ports, plan);
  await Promise.all(ports.map(({ stop }) => stop()));
  return { rows };
}

async function measure(servers: readonly Server[], plan: Plan): Promise<Row[]> {
  const rows: Row[] = [];
  for (const test of TESTS) {
    for (const server of servers) await run(server, { test, pipeline: 16, requests: WARM_UP });
    for (const [pipeline, perSecond] of Object.entries(PIPELINES)) {
      const turn = async (server: Server, ms: number): Promise<Turn> => {
        const asked = { test, pipeline: Number(pipeline), requests: Math.ceil((perSecond * ms) / 1_000) };
        return [[`redis-benchmark ${test}, pipeline ${pipeline}`, await run(server, asked)]];
      };
      rows.push(...rowsOf(await inRounds(servers, turn, withShortWarmUp(plan))));
    }
  }
  return rows;
}

/** @throws Error if the server answers with an error, since the tool then ends */
async function run(
  { port, roles }: Server,
  { test, pipeline, requests }: { readonly test: string; readonly pipeline: number; readonly requests: number },
): Promise<RunFigures> {
  const load = ["-c", "50", "-d", "100", "-r", KEYS, "-t", test, "-P", pipeline, "-n", requests];
  const before = cpuByRole(roles);
  const text = await outputOf("redis-benchmark", ["-p", port, ...load, "--csv"].map(String));
  const cpu = cpuMicros(before, cpuByRole(roles), requests);
  // "test","rps","avg_latency_ms","min_latency_ms","p50_latency_ms","p95_latency_ms","p99_latency_ms","max_latency_ms"
  const [rate = 0, , , p50Ms = 0, , p99Ms = 0, maxMs = 0] = (text.trim().split("\n").at(-1) ?? "")
    .split(",")
    .slice(1)
    .map((cell) => Number(cell.replaceAll('"', "")));
  // The tool does not report the 99.9th percentile. The maximum is not lower.
  return { operations: requests, seconds: requests / rate, p50Ms, p99Ms, p999Ms: maxMs, maxMs, errors: {}, cpu };
}
