// Checks that transactions are strictly serializable: one order of all operations has to explain
// every response and respect real time.
//
// All keys that a transaction writes get the same version, so versions identify the writer, and in
// which order a key was written. That gives a dependency graph: each operation comes before
//
//   - those that were sent after it had been answered
//   - the one that wrote the next version of a key that it has read or written
//   - those that read what it wrote
//   - the one that inserted a key that its listing lacks, or deleted one that it has (phantoms.ts)
//
// If there is a cycle, no order exists.
import { compare, parsePair } from "../../../shared/model/record.ts";
import { type Listed, listedWriters, rangeOrders } from "./phantoms.ts";

/** A key at a version. Null: the key is absent. */
export interface Seen {
  readonly key: string;
  readonly version: string;
  readonly value: string | null;
}

export interface AtomicRecord {
  readonly name: string;
  readonly invoked: number;
  /** Null: the outcome is unknown. */
  completed: number | null;
  outcome: "ok" | "refused" | "failed" | "unknown";
  /** Of its writes, once it is known. */
  version: string | undefined;
  /** What it wants to write. The text is unique, except for deletes and counters. */
  readonly writes: ReadonlyMap<string, string | null>;
  /** What it has read, or what has to hold before it. */
  reads: readonly Seen[];
  /** Keys that had no value before it. */
  absent: readonly string[];
  /** The ranges that it has read. */
  readonly listed?: Listed[];
}

interface Node {
  readonly name: string;
  readonly invoked: number;
  readonly completed: number;
  readonly after: Set<Node>;
}

/** @returns the violation */
export function checkAtomic(records: readonly AtomicRecord[]): string | undefined {
  const seen = records.flatMap(({ reads }) => reads);
  const writers = new Map<string, AtomicRecord>();
  for (const record of records) if (record.version !== undefined) writers.set(record.version, record);
  for (const { key, version, value } of seen) {
    const writer = value === null ? undefined : records.find(({ writes }) => writes.get(key) === value);
    if (!writer) continue;
    if (writer.outcome === "refused" || writer.outcome === "failed")
      return `${writer.name} was ${writer.outcome}, but its value was read: ${key} = ${value} (${version})`;
    const known = writers.get(version) ?? writer;
    if (known !== writer || (writer.version ?? version) !== version)
      return `${writer.name} has the versions ${writer.version} and ${version}`;
    writer.version = version;
    writers.set(version, writer);
  }
  const revealed = listedWriters(records);
  for (const { name, outcome } of revealed)
    if (outcome === "failed") return `${name} has failed, but its key was listed`;
  return cycleIn(graphOf(records, writers, seen, revealed)) ?? returnedIn(records);
}

/** A key was absent, and later has the value of a write that had ended before. */
function returnedIn(records: readonly AtomicRecord[]): string | undefined {
  for (const absence of records)
    for (const key of absence.absent) {
      const before = records.filter(
        ({ writes, completed, outcome }) =>
          outcome === "ok" && typeof writes.get(key) === "string" && (completed ?? Infinity) < absence.invoked,
      );
      const later = records.filter(({ invoked }) => invoked > (absence.completed ?? Infinity));
      for (const { name, reads } of later)
        for (const { value } of reads.filter((read) => read.key === key)) {
          const writer = value === null ? undefined : before.find(({ writes }) => writes.get(key) === value);
          if (writer) return `${name}: the value of ${writer.name} is back, after ${absence.name}`;
        }
    }
  return undefined;
}

function graphOf(
  records: readonly AtomicRecord[],
  writers: ReadonlyMap<string, AtomicRecord>,
  seen: readonly Seen[],
  revealed: ReadonlySet<AtomicRecord>,
): Node[] {
  const nodes = new Map<AtomicRecord, Node>();
  for (const record of records) {
    const { name, invoked, completed, outcome, version } = record;
    if (outcome === "failed" || (outcome === "unknown" && version === undefined && !revealed.has(record))) continue;
    nodes.set(record, { name, invoked, completed: completed ?? Infinity, after: new Set() });
  }
  /** Versions that no client wrote: the leader has deleted an expired value. */
  const others = new Map<string, Node>();
  const nodeOf = (version: string): Node => {
    const writer = writers.get(version);
    const node = (writer && nodes.get(writer)) ?? others.get(version);
    if (node) return node;
    const other = { name: `version ${version}`, invoked: -Infinity, completed: Infinity, after: new Set<Node>() };
    others.set(version, other);
    return other;
  };
  const versions = versionsOf(records, seen);
  for (const list of versions.values())
    list.forEach((version, index) => {
      const next = list[index + 1];
      if (next !== undefined) nodeOf(version).after.add(nodeOf(next));
    });
  for (const [record, node] of nodes)
    for (const { key, version } of record.reads) {
      const list = versions.get(key) ?? [];
      const writer = nodeOf(version);
      const next = list[list.indexOf(version) + 1];
      if (writer !== node) writer.after.add(node);
      if (next !== undefined && nodeOf(next) !== node) node.after.add(nodeOf(next));
    }
  for (const [earlier, later] of rangeOrders(records)) {
    const next = nodes.get(later);
    if (next && earlier !== later) nodes.get(earlier)?.after.add(next);
  }
  const all = [...nodes.values()];
  for (const one of all) for (const other of all) if (one.completed < other.invoked) one.after.add(other);
  return [...all, ...others.values()];
}

/** All known versions of each key, in their order. */
function versionsOf(records: readonly AtomicRecord[], seen: readonly Seen[]): ReadonlyMap<string, readonly string[]> {
  const versions = new Map<string, Set<string>>();
  const note = (key: string, version: string): void =>
    void versions.set(key, (versions.get(key) ?? new Set()).add(version));
  for (const { key, version } of seen) note(key, version);
  for (const { version, writes, outcome } of records)
    if (version !== undefined && (outcome === "ok" || outcome === "unknown"))
      for (const key of writes.keys()) note(key, version);
  const order = (a: string, b: string): number => compare(parsePair(a) ?? [0, 0], parsePair(b) ?? [0, 0]);
  return new Map([...versions].map(([key, list]) => [key, [...list].sort(order)]));
}

/** @returns a description of a cycle */
function cycleIn(nodes: readonly Node[]): string | undefined {
  const done = new Set<Node>();
  const path: Node[] = [];
  const visit = (node: Node): string | undefined => {
    if (done.has(node)) return undefined;
    const start = path.indexOf(node);
    if (start >= 0)
      return `no order explains these: ${[...path.slice(start), node].map(({ name }) => name).join(" → ")}`;
    path.push(node);
    for (const next of node.after) {
      const found = visit(next);
      if (found !== undefined) return found;
    }
    path.pop();
    done.add(node);
    return undefined;
  };
  for (const node of nodes) {
    const found = visit(node);
    if (found !== undefined) return found;
  }
  return undefined;
}
