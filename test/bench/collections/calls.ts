// The calls that are measured on each store. They run in the load process, and check their answers.
import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { setImmediate as nextTurn } from "node:timers/promises";
import { below } from "../everyday/calls.ts";
import { type Notify, repeat } from "../everyday/repeat.ts";
import type { CollectionOrder, Measured } from "../load/load-process.ts";
import type { Target } from "../systems/driver.ts";
import {
  FOLLOWED,
  type Found,
  groupOf,
  GROUPS,
  idOf,
  type Issue,
  issueOf,
  type Issues,
  type IssueStore,
  ownerOf,
  OWNERS,
  PAGE_RECORDS,
  RANKS,
  slugOf,
  TITLE,
} from "./issues.ts";
import { onDrizzle } from "./on-drizzle.ts";
import { onHoldfast } from "./on-holdfast.ts";
import { onMongo } from "./on-mongodb.ts";

/** A load process has one store. */
let store: IssueStore | undefined;
const opened = new Map<string, Issues>();
/** The number of the next insert. */
let next = 0;

/** One that returns a number counts as so many operations. */
const CALLS = {
  open: () => undefined,
  load: async (issues, records) => {
    await issues.load(firstIssues(records));
    return records;
  },
  build: async (issues, records) => {
    await issues.build();
    return records;
  },
  all: async (issues, records) => {
    assert.equal(await issues.all(), records);
    return records;
  },
  get: async (issues, records) => expectIssue(await issues.get(idOf(below(records)))),
  find: async (issues, records) => {
    const number = below(records);
    expectIssue(await issues.find(groupOf(number).project, slugOf(number)));
  },
  page: async (issues, records) => {
    // About five pages follow, so that this one is full.
    const from = below(RANKS * Math.max(0, 1 - (5 * PAGE_RECORDS * GROUPS) / records));
    expectPage(await issues.page(groupOf(below(records)), from), records);
  },
  feed: async (issues, records) => expectPage(await issues.feed(followed()), records),
  feedByHand: async (issues, records) => expectPage(await issues.feedByHand?.(followed()), records),
  count: (issues, records) => count(issues, below(records), records),
  update: (issues, records) => update(issues, below(records)),
  updateAndCount: async (issues, records) => {
    const number = below(records);
    await update(issues, number);
    await count(issues, number, records);
  },
  bump: async (issues) => expectIssue(await issues.bump(idOf(0))),
  bumpBatched: async (issues) => expectIssue(await issues.bumpBatched?.(idOf(0))),
  insert: (issues) => issues.insert(issueOf(next++)),
  commit: (issues) => issues.commit(issueOf(next++)),
  bytes: (issues) => issues.bytes(),
  roundTrips: (issues) => roundTripsOf(() => issues.insert(issueOf(next++))),
} satisfies Record<string, (issues: Issues, records: number) => unknown>;

export type Call = keyof typeof CALLS;

export async function measureCollection(order: CollectionOrder, notify: Notify): Promise<Measured> {
  const { target, call, ms, records, inFlight, writers = 0, name = "issues" } = order;
  store ??= await openStore(target);
  const issues = opened.get(name) ?? (await store(name));
  opened.set(name, issues);
  next ||= target.shared ? 2 ** 30 : records; // another process has inserted before a guest
  const ending = new AbortController();
  let result: unknown;
  const measuring = repeat(() => (result = CALLS[call as Call](issues, records)), ms, notify, inFlight);
  const writing = Array.from({ length: writers }, () => keepInserting(issues, ending.signal));
  const [measured] = await Promise.all([measuring.finally(() => ending.abort()), ...writing]);
  const each = await result;
  return typeof each === "number" ? { ...measured, operations: each * measured.operations } : measured;
}

async function openStore(target: Target): Promise<IssueStore> {
  if (target.store === "sqlite") return onDrizzle(target);
  return await (target.store === "mongodb" ? onMongo(target) : onHoldfast(target));
}

function* firstIssues(records: number): Iterable<Issue> {
  for (let number = 0; number < records; number++) yield issueOf(number);
}

async function keepInserting(issues: Issues, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    await CALLS.insert(issues);
    await nextTurn();
  }
}

function followed(): string[] {
  const first = below(OWNERS);
  return Array.from({ length: FOLLOWED }, (_, at) => ownerOf(first + at));
}

async function count(issues: Issues, number: number, records: number): Promise<void> {
  assert.ok((await issues.count(groupOf(number))) >= Math.floor(records / GROUPS), "a count is too low");
}

async function update(issues: Issues, number: number): Promise<void> {
  const rank = below(RANKS);
  assert.equal((await issues.update(idOf(number), rank))?.rank, rank);
}

function expectIssue(found: Found | null | undefined): void {
  assert.equal(found?.title, TITLE);
}

function expectPage(page: readonly Found[] | undefined, records: number): void {
  const least = Math.min(PAGE_RECORDS, Math.floor(records / GROUPS));
  assert.ok(page && page.length >= least && page.length <= PAGE_RECORDS, "a page has the wrong size");
}

/** The longest chain of Holdfast's operations in which each began after the one before had ended. */
async function roundTripsOf(call: () => unknown): Promise<number> {
  const depths = new Map<unknown, number>();
  let deepest = 0;
  const listeners = Object.entries({
    "tracing:holdfast:operation:start": (operation: unknown) => depths.set(operation, deepest + 1),
    "tracing:holdfast:operation:asyncStart": (operation: unknown) =>
      (deepest = Math.max(deepest, depths.get(operation) ?? 0)),
  });
  for (const [channel, listener] of listeners) subscribe(channel, listener);
  await call();
  for (const [channel, listener] of listeners) unsubscribe(channel, listener);
  return deepest;
}
