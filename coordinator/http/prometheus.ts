// A coordinator's Prometheus endpoint, `GET /metrics`: process metrics, and cluster metrics while
// it leads. Scrape every process at its own address: standbys do not redirect.
//
// Counters are exported from 0, and standbys export the leader's counters too. Prometheus only sees
// increases, so a series that first appeared with a burst of errors would hide that burst.

import { expiryFamily } from "../../shared/model/certificates.ts";
import { secretsFamily } from "../../shared/model/secret-problems.ts";
import type { Credentials } from "../../shared/net/auth.ts";
import { processMetricsText, PROMETHEUS_CONTENT_TYPE, prometheusText } from "../../shared/process/metrics.ts";
import { counter, type Family, gauge, histogram, histogramSamples } from "../../shared/metrics/families.ts";
import type { MetricsAnswer } from "../../shared/protocol/client-messages.ts";
import type { NodeStatus, StatusAnswer } from "../../shared/protocol/answers/status.ts";
import type { OperationStatus } from "../../shared/protocol/answers/rebalance.ts";
import type { RepairProgress } from "../../shared/protocol/answers/repair.ts";
import { DATA_NAMES, LEVELS } from "../../shared/protocol/operations.ts";
import type { AppStats } from "../../shared/protocol/answers/usage.ts";
import type { LatencySeries } from "../core/requests/metrics.ts";
import { NOTHING_REPAIRED } from "../core/repair/anti-entropy.ts";
import type { Gauges } from "../core/requests/status.ts";
import type { ClientCounts } from "../server/server.ts";
import type { Backend } from "./backend.ts";
import type { Setup } from "../diagnosis/commands.ts";
import type { EventLog } from "./events.ts";
import type { Route } from "./routes.ts";

/** @param version Of this software. */
export function metricsRoute(backend: Backend, processMetrics: ProcessMetrics, version: string): Route {
  return {
    method: "GET",
    path: "/metrics",
    name: "metrics",
    summary: "Metrics of this coordinator, and of the cluster while it leads, as Prometheus text",
    answers: { 200: { description: "exposition format 0.0.4", types: ["text/plain"] } },
    handle: async (_request, reply) => {
      const [families, process] = await Promise.all([
        familiesOf(backend, processMetrics, version),
        processMetricsText(),
      ]);
      return reply.type(PROMETHEUS_CONTENT_TYPE).send(`${await prometheusText(families)}${process}`);
    },
  };
}

async function familiesOf(backend: Backend, processMetrics: ProcessMetrics, version: string): Promise<Family[]> {
  const gauges = processMetrics.gauges();
  const own = [...processFamilies(processMetrics, version), ...operationFamilies(processMetrics.series())];
  const standby = [...own, ...leaderCounters(), ...(processMetrics.secretFamilies?.() ?? [])];
  if (!gauges) return standby;
  try {
    const [status, metrics, { apps }] = await Promise.all([
      backend.call<"status">({ op: "status" }),
      backend.call<"metrics">({ op: "metrics" }),
      backend.call<"appstats">({ op: "appstats" }),
    ]);
    return [
      ...own,
      ...leaderCounters({ ...metrics, ...gauges.repaired, readCacheHits: gauges.readCache.hits }),
      ...sequencerFamilies(metrics),
      ...clusterFamilies(status),
      expiryFamily(status.certificates ?? []),
      secretsOf(status),
      ...nodeFamilies(status.nodes, gauges),
      ...rebalanceFamilies(status.operations),
      ...appFamilies(apps),
      gauge("kv_slots_in_sync", "Slots whose replicas hold the same, as far as the leader knows", {
        value: gauges.slotsInSync,
      }),
      gauge("kv_read_cache_bytes", "Estimated size of the leader's read cache", { value: gauges.readCache.bytes }),
    ];
  } catch {
    return standby; // the leadership has just ended
  }
}

function processFamilies({ gauges, events, clients }: ProcessMetrics, version: string): Family[] {
  const { connected, paused, dropped } = clients();
  return [
    gauge("kv_clients", "TCP connections of clients, without REST", { value: connected }),
    gauge(
      "kv_clients_paused",
      "Clients that are slowed down, because they send too much or do not read their answers",
      { value: paused },
    ),
    counter("kv_clients_dropped_total", "Connections closed because they used too much memory", {
      value: dropped,
    }),
    gauge("kv_build_info", "Always 1. The label has the version of the program", { labels: { version }, value: 1 }),
    gauge("kv_leader", "1 while this coordinator leads, else 0", { value: gauges() ? 1 : 0 }),
    counter("kv_elections_total", "Elections that this process has won", { value: events.elections }),
  ];
}

const OUTCOMES = ["ok", "failed", "unknown"] as const;
const MEASURED = [
  ...DATA_NAMES.flatMap((operation) => LEVELS.map((level) => ({ operation, level }))),
  { operation: "atomic", level: "quorum" },
  { operation: "scan", level: "-" },
].flatMap((labels) => OUTCOMES.map((outcome) => ({ ...labels, outcome })));

function operationFamilies(series: readonly LatencySeries[]): Family[] {
  const countOf = ({ operation, level, outcome }: (typeof MEASURED)[number]): number =>
    series.find((one) => one.operation === operation && one.level === level && one.outcome === outcome)?.count ?? 0;
  const labelled = series.map((one) => {
    const { operation, level, outcome } = one;
    return { labels: { operation, level, outcome }, one };
  });
  return [
    counter(
      "kv_operations_total",
      "Operations answered by this process, by operation, level and outcome",
      ...MEASURED.map((labels) => ({ labels, value: countOf(labels) })),
    ),
    histogram(
      "kv_operation_duration_seconds",
      "From the arrival of an operation to its answer",
      ...labelled.flatMap(({ labels, one }) => histogramSamples(one, labels)),
    ),
  ];
}

interface LeaderCounts extends RepairProgress, Pick<MetricsAnswer, "shed" | "readRepairs"> {
  readonly readCacheHits: number;
}

const NOT_LEADING: LeaderCounts = { ...NOTHING_REPAIRED, shed: 0, readRepairs: 0, readCacheHits: 0 };

/** These reset with each leadership. */
function leaderCounters(counts: LeaderCounts = NOT_LEADING): Family[] {
  const { shed, readRepairs, slotsCompared, slotsDifferent, keysRepaired, readCacheHits } = counts;
  return [
    counter("kv_operations_shed_total", "Operations refused as OVERLOADED", { value: shed }),
    counter("kv_read_repairs_total", "Replicas brought up to date by reads", { value: readRepairs }),
    counter("kv_repair_slots_compared_total", "Slots compared by anti-entropy in this leadership", {
      value: slotsCompared,
    }),
    counter("kv_repair_slots_different_total", "Compared slots whose replicas differed", { value: slotsDifferent }),
    counter("kv_repair_keys_mended_total", "Keys repaired by anti-entropy in this leadership", { value: keysRepaired }),
    counter("kv_read_cache_hits_total", "Updates that found the value in the leader's cache, in this leadership", {
      value: readCacheHits,
    }),
  ];
}

function sequencerFamilies({ inFlight, queued, slotsHeld, inDoubt }: MetricsAnswer): Family[] {
  return [
    gauge("kv_operations_in_flight", "Operations in progress", { value: inFlight }),
    gauge(
      "kv_operations_queued",
      "Operations that wait because too many are under way, or because no majority answers",
      {
        value: queued,
      },
    ),
    gauge("kv_slots_held", "Slots whose writes wait because the slot is moving", { value: slotsHeld }),
    gauge("kv_keys_in_doubt", "Keys whose last write has an unknown outcome", { value: inDoubt }),
  ];
}

/** A node that does not answer has no sample. */
function secretsOf({ coordinatorVersions = [], nodes, secretProblems = [] }: StatusAnswer): Family {
  const holders = [
    ...coordinatorVersions.map(({ address }) => `coordinator ${address}`),
    ...nodes.filter(({ keys }) => keys !== null).map(({ id }) => `node ${id}`),
  ];
  return secretsFamily(
    new Map(holders.map((holder) => [holder, !secretProblems.some((one) => one.holder === holder)])),
  );
}

function clusterFamilies(status: StatusAnswer): Family[] {
  const { epoch, standbys, voters, rf, copies, underReplicatedSlots, nodes, zones = [], followers = [] } = status;
  const answering = voters.filter(({ answers }) => answers).length;
  return [
    gauge("kv_epoch", "Epoch of this leadership", { value: epoch }),
    gauge("kv_standbys", "Standby coordinators", { value: standbys.length }),
    gauge(
      "kv_follower_behind_seconds",
      "Replication lag of a follower (`./runtime follow`); 0 while it is up to date",
      ...followers.map(({ name, behindMs }) => ({ labels: { follower: name }, value: behindMs / 1_000 })),
    ),
    gauge("kv_voters", "Voters of the cluster", { value: voters.length }),
    gauge("kv_voters_answering", "Voters that answer", { value: answering }),
    gauge("kv_nodes", "Members of the cluster", { value: nodes.length }),
    gauge("kv_copies_wanted", "Configured number of copies of each key", { value: rf }),
    gauge("kv_copies", "Possible number of copies with the present nodes", { value: copies }),
    gauge("kv_slots_under_replicated", "Slots with fewer copies than configured", { value: underReplicatedSlots }),
    gauge(
      "kv_purge_overdue_seconds",
      "Longest time that a slot has been due for a purge of its tombstones, in this leadership",
      ...(status.purgeOverdueMs === undefined ? [] : [{ value: status.purgeOverdueMs / 1_000 }]),
    ),
    gauge(
      "kv_zone_slots_stopped",
      "Slots that could not be written without the zone",
      ...zones.map(({ zone, slotsStopped }) => ({ labels: { zone }, value: slotsStopped })),
    ),
  ];
}

function nodeFamilies(nodes: readonly NodeStatus[], gauges: Gauges): Family[] {
  /** One line for each node whose value is known. */
  const each = (name: string, help: string, valueOf: (node: NodeStatus) => number | null): Family =>
    gauge(
      name,
      help,
      ...nodes.flatMap((node) => {
        const value = valueOf(node);
        return value === null ? [] : [{ labels: { node: node.id }, value }];
      }),
    );
  const seconds = (ms: number | null): number | null => (ms === null ? null : ms / 1_000);
  const sent = gauges.nodes.flatMap(({ id, reads, writes }) => [
    { labels: { node: id, kind: "read" }, value: reads },
    { labels: { node: id, kind: "write" }, value: writes },
  ]);
  const read = gauges.nodes.map(({ id, clientReads }) => ({ labels: { node: id }, value: clientReads }));
  return [
    counter("kv_node_client_reads_total", "Values that clients read from the node, without the leader", ...read),
    each("kv_node_up", "1 while the node answers, else 0", ({ state }) => (state === "down" ? 0 : 1)),
    gauge(
      "kv_node_state",
      "1 for the state that the node is in",
      ...nodes.map(({ id, state }) => ({ labels: { node: id, state }, value: 1 })),
    ),
    each("kv_node_heartbeat_age_seconds", "Time since the node's last heartbeat", (node) => seconds(node.lastHeardMs)),
    each("kv_node_slots", "Slots of which the node has a copy", ({ slots }) => slots),
    each("kv_node_keys", "Live keys on the node", ({ keys }) => keys),
    each("kv_node_bytes", "Bytes of live keys and values on the node", ({ bytes }) => bytes),
    each(
      "kv_node_tombstones",
      "Deleted or expired keys that the node has not purged yet",
      (node) => node.tombstones ?? null,
    ),
    each("kv_node_table_bytes", "Size of the file of the node's table", (node) => node.tableBytes ?? null),
    each(
      "kv_node_table_used_bytes",
      "Part of that file that is in use. New data reuses the rest",
      (node) => node.tableUsedBytes ?? null,
    ),
    each("kv_node_damaged", "1 while a file of the node is known to be damaged", ({ damage }) =>
      Number(damage !== undefined),
    ),
    each(
      "kv_node_scrub_age_seconds",
      "Time since the node's last complete scrub, or else since its first one began",
      (node) => seconds(node.scrubbedAgoMs ?? node.unscrubbedMs ?? null),
    ),
    each("kv_node_damage_age_seconds", "Time since the node last found damage, even if that is repaired", (node) =>
      seconds(node.damageFoundAgoMs ?? null),
    ),
    each("kv_node_slots_missed", "Slots in which the node missed a write", ({ missed }) => missed),
    each("kv_node_slots_unchecked", "Slots that this leader has not compared yet", ({ unchecked }) => unchecked),
    each("kv_node_lag_seconds", "How long the node has been behind", (node) => seconds(node.behindMs ?? 0)),
    each("kv_node_event_loop_delay_seconds", "Longest stall of the node's event loop recently", (node) =>
      seconds(node.eventLoopDelayMs),
    ),
    each("kv_node_disk_delay_seconds", "Slowest writes to the node's disk recently", (node) =>
      seconds(node.diskDelayMs),
    ),
    each("kv_node_disk_full", "1 while the node refuses puts because its disk is full", (node) =>
      Number(node.diskFull),
    ),
    each("kv_node_disk_free_bytes", "Free space on the node's disk", (node) => node.diskFreeBytes ?? null),
    counter("kv_node_requests_total", "Data operations sent to the node, by kind", ...sent),
  ];
}

/** An application has no size until it was measured once. */
function appFamilies(apps: readonly AppStats[]): Family[] {
  const each = (name: string, help: string, unit: "keys" | "bytes"): Family =>
    gauge(
      name,
      help,
      ...apps.flatMap(({ app, [unit]: value }) => (value === null ? [] : [{ labels: { app }, value }])),
    );
  return [
    each("kv_app_keys", "Live keys of the application; an estimate if there are many", "keys"),
    each("kv_app_bytes", "Bytes of its live keys and values, for one copy", "bytes"),
    counter(
      "kv_app_operations_total",
      "Reads and writes of the application's keys, including reads that go straight to the nodes",
      ...apps.flatMap(({ app, reads, writes }) => [
        { labels: { app, kind: "read" }, value: reads },
        { labels: { app, kind: "write" }, value: writes },
      ]),
    ),
  ];
}

// Metrics of rebalancing. They are zero while nothing moves, so that graphs have no holes.

const ENDED: readonly string[] = ["done", "failed", "cancelled"];

/** @param operations Running ones first, then those that ended recently. */
export function rebalanceFamilies(operations: readonly OperationStatus[]): Family[] {
  const open = operations.filter(({ phase }) => !ENDED.includes(phase));
  const sum = (valueOf: (operation: OperationStatus) => number): number =>
    open.reduce((total, operation) => total + valueOf(operation), 0);
  const left = (total: number, moved: number): number => Math.max(0, total - moved);
  return [
    gauge("kv_rebalance_operations", "Topology operations running or waiting", { value: open.length }),
    gauge("kv_rebalance_slots_moved", "Slots that open operations have moved", { value: sum((one) => one.slotsMoved) }),
    gauge("kv_rebalance_slots_remaining", "Slots that open operations still have to move", {
      value: sum(({ slotsTotal, slotsMoved }) => left(slotsTotal, slotsMoved)),
    }),
    gauge("kv_rebalance_keys_moved", "Keys that open operations have moved", { value: sum((one) => one.keysMoved) }),
    gauge("kv_rebalance_keys_remaining", "Keys that open operations still have to move", {
      value: sum(({ keysTotal, keysMoved }) => left(keysTotal, keysMoved)),
    }),
    gauge("kv_rebalance_moved_bytes", "Bytes that open operations have moved", { value: sum((one) => one.bytesMoved) }),
    freezeFamily(operations),
    endedFamily(operations),
  ];
}

/** From the latest operation that held slots. */
function freezeFamily(operations: readonly OperationStatus[]): Family {
  const holdMs = operations.find((operation) => operation.holdMs !== undefined)?.holdMs;
  const { p50, p99, max } = holdMs ?? { p50: 0, p99: 0, max: 0 };
  // Not "quantile": that label is for summaries, which also have a count and a sum.
  const sample = (percentile: string, ms: number): Family["samples"][number] => ({
    labels: { percentile },
    value: ms / 1_000,
  });
  return gauge(
    "kv_rebalance_freeze_seconds",
    "How long operations on a slot were held while it moved, in the latest operation",
    sample("50", p50),
    sample("99", p99),
    sample("100", max),
  );
}

/** Only a few operations are remembered, so this shows recent failures, not all of them. */
function endedFamily(operations: readonly OperationStatus[]): Family {
  return gauge(
    "kv_rebalance_ended",
    "Topology operations that ended recently in this leadership, by phase",
    ...ENDED.map((phase) => ({ labels: { phase }, value: operations.filter((one) => one.phase === phase).length })),
  );
}

export interface ProcessMetrics {
  /** Latencies of all operations so far, as cumulative histograms. */
  readonly series: () => readonly LatencySeries[];
  /** Undefined while this coordinator does not lead. */
  readonly gauges: () => Gauges | undefined;
  readonly clients: () => ClientCounts;
  readonly events: EventLog;
  /** For the commands that the console shows. */
  readonly findSetup: () => Promise<Setup>;
  /** Starts another storage node, which joins by itself, and returns its id. Only under `up`. */
  readonly startNode?: (() => Promise<string>) | undefined;
  /** About this process's certificate and secrets. A leader has that in its status. */
  readonly secretFamilies?: () => readonly Family[];
  /** For requests to other coordinators. */
  readonly credentials: Credentials;
}
