// The dashboard and the alerts may use only metrics that exist. Otherwise a graph stays empty, or
// an alert never fires.
import fs from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, test } from "vitest";
import { type Kind, servicesOf, TOOLS } from "./services.ts";
import { isScraped } from "./scraping.ts";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const SOURCES: Readonly<Record<Kind, readonly string[]>> = {
  serve: ["coordinator/http/prometheus.ts", "shared/model/certificates.ts", "shared/model/secret-problems.ts"],
  redis: ["coordinator/redis/metrics.ts"],
  node: ["storage-node/metrics.ts"],
  follow: [],
};
const read = (file: string): string => fs.readFileSync(path.join(ROOT, file), "utf8");

/** All metric names in the source, including the three series of each histogram. */
function declaredNames(sources = Object.values(SOURCES).flat()): Set<string> {
  const names = new Set<string>();
  for (const [, kind, name] of sources
    .map(read)
    .join("\n")
    .matchAll(/\b(counter|gauge|histogram|each)\(\s*"(kv_\w+)"/g)) {
    if (name === undefined) continue;
    names.add(name);
    if (kind === "histogram") for (const suffix of ["_bucket", "_sum", "_count"]) names.add(`${name}${suffix}`);
  }
  return names;
}

const namesIn = (text: string): string[] => [...new Set([...text.matchAll(/\bkv_\w+/g)].map(([name]) => name))];

interface Panel {
  readonly title: string;
  readonly type: string;
  readonly targets?: readonly { readonly expr: string }[];
}

describe("metric names", () => {
  const declared = declaredNames();

  test("start with kv_ and have only lower-case words", () => {
    expect(declared.size).toBeGreaterThan(40);
    for (const name of declared) expect(name).toMatch(/^kv_[a-z]+(?:_[a-z]+)*$/);
  });

  test.each(["deploy/grafana-dashboard.json", "deploy/alerts.yaml"])("%s uses only names that exist", (file) => {
    const used = namesIn(read(file));
    expect(used.length).toBeGreaterThan(8);
    expect(used.filter((name) => !declared.has(name))).toEqual([]);
  });
});

test.each(TOOLS)("%s scrapes every coordinator, node and Redis port that it runs", (tool) => {
  const servers = servicesOf(tool).filter(({ kind }) => kind !== "follow");
  expect(servers.length).toBeGreaterThan(1);
  expect(servers.filter((service) => !isScraped(tool, service)).map(({ name }) => name)).toEqual([]);
});

test("each metric of an alert is scraped in at least one deployment", () => {
  const scraped = TOOLS.flatMap((tool) => servicesOf(tool).filter((service) => isScraped(tool, service)));
  const names = declaredNames(scraped.flatMap(({ kind }) => SOURCES[kind]));
  expect(namesIn(read("deploy/alerts.yaml")).filter((name) => !names.has(name))).toEqual([]);
});

test("every panel of the dashboard has a query, and its brackets match", () => {
  const { panels } = JSON.parse(read("deploy/grafana-dashboard.json")) as { readonly panels: readonly Panel[] };
  const empty = panels.filter(({ type, targets }) => type !== "row" && (targets ?? []).length === 0);
  expect(empty).toEqual([]);
  const unbalanced = panels.flatMap(({ targets = [] }) => targets).filter(({ expr }) => !isBalanced(expr));
  expect(unbalanced).toEqual([]);
});

test("every serious problem has an alert, and every alert says what to do", () => {
  const rules = read("deploy/alerts.yaml")
    .split(/^ {6}- alert: /m)
    .slice(1);
  const names = rules.map((rule) => rule.split("\n", 1)[0]);
  for (const name of ["NoLeader", "NodeDown", "UnderReplicated", "DiskNearlyFull", "Lag", "Slow"])
    expect(names).toContain(`Holdfast${name}`);
  for (const rule of rules) {
    for (const part of ["expr:", "for:", "severity:", "summary:", "action:"]) expect(rule).toContain(part);
    expect(isBalanced(/expr: (.*)/.exec(rule)?.[1] ?? "(")).toBe(true);
  }
});

function isBalanced(expression: string): boolean {
  const pairs: Readonly<Record<string, string>> = { ")": "(", "]": "[", "}": "{" };
  const open: string[] = [];
  for (const sign of expression.replace(/"[^"]*"/g, "")) {
    if ("([{".includes(sign)) open.push(sign);
    else if (sign in pairs && open.pop() !== pairs[sign]) return false;
  }
  return open.length === 0;
}
