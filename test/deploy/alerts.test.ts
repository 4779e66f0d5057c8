// Asks Prometheus's own test tool whether each alert fires for its cause, alone, and is silent
// while the cluster is healthy. Also lets it check the configuration and the queries of the
// dashboard.
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { parse } from "yaml";
import { PURGE_OVERDUE_WARNING_MS } from "../../coordinator/core/requests/status.ts";
import { blockWith, deployFile } from "./services.ts";

const DEPLOY = fileURLToPath(new URL("../../deploy/", import.meta.url));
const isInstalled = spawnSync("promtool", ["--version"]).status === 0;

/** Values of a series, four a minute: `0+0x9` is ten times 0, and `0+1x9` counts from 0 to 9. */
type Series = Readonly<Record<string, string>>;

const always = (value: number): string => `${value}+0x200`;
const burst = `0+0x99 50+0x100`;
const bucket = (le: string): string => `kv_operation_duration_seconds_bucket{operation="get",le="${le}"}`;

const DAY_S = 86_400;
const expiry = (instance: string): string =>
  `kv_certificate_expiry_timestamp_seconds{holder="node A",part="leaf",instance="${instance}"}`;

const overdue = (instance: string): string => `kv_purge_overdue_seconds{instance="${instance}"}`;
/** The alert and the warning of `status` have the same threshold. */
const OVERDUE_S = PURGE_OVERDUE_WARNING_MS / 1_000;

const HEALTHY: Series = {
  [expiry("c1")]: always(14 * DAY_S + 3_600),
  'up{job="holdfast",instance="n1"}': always(1),
  'kv_leader{instance="c1"}': always(1),
  'kv_leader{instance="c2"}': always(0),
  'kv_node_up{node="A"}': always(1),
  kv_slots_under_replicated: always(0),
  kv_rebalance_operations: always(0),
  'kv_zone_slots_stopped{zone="eu-1a"}': always(0),
  kv_voters: always(3),
  kv_voters_answering: always(3),
  kv_standbys: always(1),
  'kv_secrets_usable{holder="node A"}': always(1),
  kv_nodes: always(3),
  kv_copies_wanted: always(3),
  'kv_node_lag_seconds{node="A"}': always(0),
  'kv_node_slots_missed{node="A"}': always(0),
  'kv_node_disk_delay_seconds{node="A"}': always(0.01),
  'kv_node_event_loop_delay_seconds{node="A"}': always(0.01),
  'kv_node_disk_full{node="A"}': always(0),
  'kv_node_damaged{node="A"}': always(0),
  'kv_node_damage_age_seconds{node="A"}': "0+15x200",
  'kv_node_scrub_age_seconds{node="A"}': always(7 * DAY_S),
  'kv_follower_behind_seconds{follower="backups"}': always(0),
  [overdue("c1")]: always(0),
  kv_operations_shed_total: always(0),
  kv_clients_paused: always(0),
  kv_clients_dropped_total: always(0),
  'kv_operations_total{operation="get",outcome="ok"}': "0+9x200",
  'kv_operations_total{operation="get",outcome="unknown"}': always(0),
  [bucket("0.01")]: "0+9x200",
  [bucket("1")]: "0+9x200",
  [bucket("+Inf")]: "0+9x200",
  kv_disk_writable_bytes: always(50),
  kv_disk_size_bytes: always(100),
};

/** The same Prometheus watches another cluster, whose health must hide nothing. */
const OTHER: Series = Object.fromEntries(
  Object.entries(HEALTHY).map(([name, values]) => {
    const [, metric = "", labels = ""] = /^(\w+)(?:\{(.*)\})?$/.exec(name) ?? [];
    return [`${metric}{${labels}${labels && ","}cluster="other"}`, values];
  }),
);

/** A node in Kubernetes that does not answer. The label `pod` is that of the leader. */
const downInKubernetes = (slots: number): Series => ({
  'kv_node_up{namespace="a",pod="holdfast-coordinator-0",node="holdfast-node-3"}': always(0),
  'kv_node_slots{namespace="a",pod="holdfast-coordinator-0",node="holdfast-node-3"}': always(slots),
});
const podIn = (namespace: string): Series => ({
  [`kv_leader{namespace="${namespace}"}`]: always(1),
  [`up{job="holdfast",namespace="${namespace}",pod="holdfast-node-3"}`]: always(1),
});

/** What differs from a healthy cluster when the alert has to fire. */
const CAUSES: Readonly<Record<string, readonly Series[]>> = {
  HoldfastNotScraped: [{ 'up{job="holdfast",instance="n1"}': always(0) }],
  HoldfastNoLeader: [
    { 'kv_leader{instance="c1"}': always(0) },
    { 'kv_leader{instance="c1"}': "_x200", 'kv_leader{instance="c2"}': "_x200" },
  ],
  HoldfastNodeDown: [{ 'kv_node_up{node="A"}': always(0) }],
  HoldfastMemberWithoutPod: [downInKubernetes(7), { ...downInKubernetes(7), ...podIn("b") }],
  HoldfastUnderReplicated: [{ kv_slots_under_replicated: always(7) }],
  HoldfastZoneNeeded: [{ 'kv_zone_slots_stopped{zone="eu-1a"}': always(7) }],
  HoldfastVotersMissing: [{ kv_voters_answering: always(2) }],
  HoldfastNoStandby: [{ kv_standbys: always(0) }, { kv_standbys: always(0), kv_copies_wanted: always(1) }],
  HoldfastLag: [{ 'kv_node_lag_seconds{node="A"}': always(400), 'kv_node_slots_missed{node="A"}': always(3) }],
  HoldfastSlow: [{ [bucket("0.01")]: always(0) }],
  HoldfastNodeSlow: [
    { 'kv_node_disk_delay_seconds{node="A"}': always(0.5) },
    { 'kv_node_event_loop_delay_seconds{node="A"}': always(0.5) },
  ],
  HoldfastShedding: [{ kv_operations_shed_total: burst }],
  HoldfastGreedyClients: [{ kv_clients_paused: always(1) }, { kv_clients_dropped_total: burst }],
  HoldfastUnknownOutcomes: [{ 'kv_operations_total{operation="get",outcome="unknown"}': burst }],
  HoldfastDiskFull: [{ 'kv_node_disk_full{node="A"}': always(1) }],
  HoldfastPurgeStopped: [{ [overdue("c1")]: "0+15x200" }, { [overdue("c1")]: always(OVERDUE_S + 1) }],
  HoldfastCollectionFilling: [
    {
      'kv_redis_collection_fill_ratio{key="retry",instance="r1"}': always(0.5),
      'kv_redis_collection_fill_ratio{key="retry",instance="r2"}': always(0.5),
    },
  ],
  HoldfastFollowerBehind: [
    { 'kv_follower_behind_seconds{follower="backups"}': always(1_000) },
    { 'kv_follower_behind_seconds{follower="backups"}': "0x20 _x180" },
  ],
  HoldfastCertificateExpires: [{ [expiry("c1")]: always(14 * DAY_S), [expiry("n1")]: always(14 * DAY_S) }],
  HoldfastSecretsUnusable: [{ 'kv_secrets_usable{holder="node A"}': always(0) }],
  HoldfastDiskNearlyFull: [{ kv_disk_writable_bytes: always(9) }],
  HoldfastTableDamaged: [
    { 'kv_node_damaged{node="A"}': always(1) },
    { 'kv_node_damaged{node="A"}': "0x99 1 0x100" },
    { 'kv_node_damage_age_seconds{node="A"}': "_x100 5+15x100" },
    { 'kv_node_damage_age_seconds{node="A"}': "_x100 5+15x100", 'kv_node_damaged{node="A"}': "0x99 1x100" },
  ],
  HoldfastScrubOverdue: [{ 'kv_node_scrub_age_seconds{node="A"}': always(9 * DAY_S) }],
};

/** Alerts that give the reason for another one. */
const ALSO_FIRING: Readonly<Record<string, readonly string[]>> = { HoldfastMemberWithoutPod: ["HoldfastNodeDown"] };

const promtool = (...args: readonly string[]): { readonly status: number | null; readonly said: string } => {
  const { status, stdout, stderr } = spawnSync("promtool", args, { encoding: "utf8" });
  return { status, said: stdout + stderr };
};

let folder = "";
beforeAll(() => void (folder = mkdtempSync(path.join(os.tmpdir(), "holdfast-alerts-"))));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

test("every alert has a cause here", () => {
  const { groups } = parse(readFileSync(path.join(DEPLOY, "alerts.yaml"), "utf8")) as {
    readonly groups: readonly { readonly rules: readonly { readonly alert: string }[] }[];
  };
  expect(groups.flatMap(({ rules }) => rules.map(({ alert }) => alert)).sort()).toEqual(Object.keys(CAUSES).sort());
});

test("every alert is at least a warning, because receivers commonly drop the others", () => {
  expect(new Set(deployFile("alerts.yaml").match(/(?<=severity: )\w+/g))).toEqual(new Set(["warning", "critical"]));
});

describe.skipIf(!isInstalled)("promtool (skipped without Debian's package `prometheus`)", () => {
  /** The alerts that fire after 28 minutes. A burst has begun after 25. */
  function complaints(cases: readonly { readonly series: Series; readonly firing: readonly string[] }[]): string {
    const tests = cases.map(({ series, firing }, at) => ({
      name: `${at}: ${firing.join()}`,
      interval: "15s",
      input_series: Object.entries({ ...OTHER, ...HEALTHY, ...series }).map(([name, values]) => ({
        series: name,
        values,
      })),
      promql_expr_test: [
        {
          expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
          eval_time: "28m",
          exp_samples: firing.map((name) => ({ labels: `{alertname="${name}"}`, value: 1 })),
        },
      ],
    }));
    return failuresOf(deployFile("alerts.yaml"), "15s", tests);
  }

  /** @param series With one value an hour. @param firesAt By hour */
  function complaintsOverDays(rules: string, alert: string, series: Series, firesAt: Record<number, boolean>): string {
    const checks = Object.entries(firesAt).map(([hour, fires]) => ({
      expr: `count(ALERTS{alertname="${alert}",alertstate="firing"})`,
      eval_time: `${hour}h`,
      exp_samples: fires ? [{ labels: "{}", value: 1 }] : [],
    }));
    const input = Object.entries(series).map(([name, values]) => ({ series: name, values }));
    return failuresOf(rules, "1h", [{ interval: "1h", input_series: input, promql_expr_test: checks }]);
  }

  function failuresOf(rules: string, interval: string, tests: readonly object[]): string {
    const file = path.join(folder, "tests.yaml");
    writeFileSync(path.join(folder, "rules.yaml"), rules);
    writeFileSync(file, JSON.stringify({ rule_files: ["rules.yaml"], evaluation_interval: interval, tests }));
    const { status, said } = promtool("test", "rules", file);
    return status === 0 ? "" : said;
  }

  test("each alert fires for its cause, and no other alert does", () => {
    const cases = Object.entries(CAUSES).flatMap(([alert, causes]) =>
      causes.map((series) => ({ series, firing: [alert, ...(ALSO_FIRING[alert] ?? [])] })),
    );
    expect(complaints(cases)).toBe("");
  });

  test("no alert fires while the cluster is healthy, copies what is missing, or is an embedded store", () => {
    const copying = { kv_slots_under_replicated: always(7), kv_rebalance_operations: always(1) };
    const store = { kv_standbys: always(0), kv_nodes: always(1), kv_copies_wanted: always(1) };
    const cases = [{}, copying, store].map((series) => ({ series, firing: [] }));
    expect(complaints(cases)).toBe("");
    expect(complaints([{ series: {}, firing: ["HoldfastNoLeader"] }])).toContain("FAILED");
  });

  test("the alert about purging is silent while slots wait their turn, under a new leader, and once purging resumes", () => {
    const cases = [
      { [overdue("c1")]: "0+15x9 ".repeat(20).trim() },
      { [overdue("c1")]: always(OVERDUE_S) },
      { [overdue("c1")]: "0+15x105 stale", [overdue("c2")]: "_x106 0+15x94" },
      { [overdue("c1")]: "0+15x110 0x90" },
    ];
    expect(complaints(cases.map((series) => ({ series, firing: [] })))).toBe("");
  });

  test("the alert about a follower that no leader lists lasts for 30 days, or until it is back", () => {
    const check = (series: Series, firesAt: Record<number, boolean>): string =>
      complaintsOverDays(deployFile("alerts.yaml"), "HoldfastFollowerBehind", series, firesAt);
    const gone = { 'kv_follower_behind_seconds{follower="backups",instance="c1"}': "0 0 stale" };
    const back = { ...gone, 'kv_follower_behind_seconds{follower="backups",instance="c2"}': "_x48 0x9" };
    expect(check(gone, { 1: false, 3: true, 27: true, [30 * 24]: true, [30 * 24 + 2]: false })).toBe("");
    expect(check(back, { 47: true, 49: false })).toBe("");
  });

  test("the manual's alert fires if the nightly backup fails, has never run, or has lost its machine", () => {
    const [metric] = /\w+_timestamp_seconds/.exec(deployFile("systemd/holdfast-backup.service")) ?? [];
    const check = (values: string, firesAt: Record<number, boolean>): string => {
      const series = { [`${metric}{instance="db3.example:9100"}`]: values };
      return complaintsOverDays(blockWith("HoldfastBackupOld"), "HoldfastBackupOld", series, firesAt);
    };
    expect(check(`0x24 ${DAY_S}x40`, { 24: false, 30: false, 49: false, 51: true })).toBe("");
    expect(check("_x9", { 1: true })).toBe("");
    expect(check("0x3 stale", { 3: false, 5: true })).toBe("");
  });

  test("a node that has a pod, or no data, is only down", () => {
    const cases = [{ ...downInKubernetes(7), ...podIn("a") }, downInKubernetes(0)];
    expect(complaints(cases.map((series) => ({ series, firing: ["HoldfastNodeDown"] })))).toBe("");
  });

  test("the configuration of Prometheus is valid, and so are the texts of the alerts", () => {
    expect(promtool("check", "config", "--syntax-only", path.join(DEPLOY, "prometheus.yaml")).said).toContain(
      "SUCCESS",
    );
    expect(promtool("check", "rules", path.join(DEPLOY, "alerts.yaml"))).toMatchObject({ status: 0 });
  });

  test("every query of the dashboard shows one cluster, and is one that Prometheus can read", () => {
    const { panels } = JSON.parse(readFileSync(path.join(DEPLOY, "grafana-dashboard.json"), "utf8")) as {
      readonly panels: readonly { readonly targets?: readonly { readonly expr: string }[] }[];
    };
    const queries = panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr));
    const selector = /\bkv_\w+(?!\{[^}]*cluster="\$cluster",namespace="\$namespace"\}|\w)/;
    expect(queries.filter((query) => selector.test(query))).toEqual([]);
    const rules = queries.map((expr, at) => ({
      record: `query:${at}`,
      expr: expr.replaceAll("$__rate_interval", "1m"),
    }));
    const file = path.join(folder, "queries.yaml");
    writeFileSync(file, JSON.stringify({ groups: [{ name: "dashboard", rules }] }));
    expect(promtool("check", "rules", file).said).toContain(`SUCCESS: ${queries.length} rules found`);
  });
});
