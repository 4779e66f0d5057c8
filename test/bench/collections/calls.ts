// The calls on a collection, and on the same table of SQLite. They run in the load process, and
// check their answers.
//
// The number of groups is fixed, so in a larger collection each partition is larger, too.
import assert from "node:assert/strict";
import { below } from "../everyday/calls.ts";
import { type Notify, repeat } from "../everyday/repeat.ts";
import type { CollectionOrder, Measured } from "../load/load-process.ts";
import { type Issue, type IssueStore, openIssueStore, PAGE_RECORDS } from "./stores.ts";

const STATUSES = ["todo", "doing", "review", "done"];
const PROJECTS = 25;
const GROUPS = PROJECTS * STATUSES.length;
const OWNERS = 1_000;
const TITLE = "The login form forgets the address after a wrong password";

/** A load process has one store. */
let opened: IssueStore | undefined;
let created = 0;
let updates = 0;

/** They ascend, and are as long as the default ids. */
const idOf = (number: number): string => `01900000-0000-7000-8000-${String(number).padStart(12, "0")}`;
const projectOf = (number: number): string => `project-${number % PROJECTS}`;
const statusOf = (number: number): string => STATUSES[Math.floor((number % GROUPS) / PROJECTS)] as string;
/** Distinct, and in no order. */
const slugOf = (number: number): string => `fix-${(Math.imul(number, 0x9e3779b1) >>> 0).toString(36)}`;
/** This record and the later ones of its group. */
const countFrom = (number: number, records: number): number => Math.ceil((records - number) / GROUPS);

function newIssue(): Issue {
  const number = created++;
  return {
    id: idOf(number),
    project: projectOf(number),
    slug: slugOf(number),
    status: statusOf(number),
    owner: `user-${below(OWNERS)}`,
    title: TITLE,
    rank: number,
    createdAt: Date.now(),
  };
}

function* newIssues(records: number): Iterable<Issue> {
  while (created < records) yield newIssue();
}

/** `page` and `count` expect the records as `fill` has left them. */
const CALLS = {
  fill: (store, records) => store.fill(newIssues(records)),
  build: (store) => store.build(),
  get: async (store, records) => assert.equal((await store.get(idOf(below(records))))?.title, TITLE),
  find: async (store, records) => {
    const number = below(records);
    assert.equal((await store.find(projectOf(number), slugOf(number)))?.title, TITLE);
  },
  page: async (store, records) => {
    const number = below(Math.max(1, records - PAGE_RECORDS * GROUPS));
    const page = await store.page(projectOf(number), statusOf(number), number);
    assert.equal(page.length, Math.min(PAGE_RECORDS, countFrom(number, records)));
  },
  count: async (store, records) => {
    const number = below(Math.min(GROUPS, records));
    assert.equal(await store.count(projectOf(number), statusOf(number)), countFrom(number, records));
  },
  update: async (store, records) => {
    const rank = -++updates;
    assert.equal((await store.update(idOf(below(records)), rank))?.rank, rank);
  },
  insert: (store) => store.insert(newIssue()),
  commit: (store) => store.commit(newIssue()),
} satisfies Record<string, (store: IssueStore, records: number) => unknown>;

export type Call = keyof typeof CALLS;

export async function measureCollection(
  { target, call, ms, records, inFlight }: CollectionOrder,
  notify: Notify,
): Promise<Measured> {
  const store = (opened ??= await openIssueStore(target));
  const measured = await repeat(() => CALLS[call as Call](store, records), ms, notify, inFlight);
  return call === "build" ? { ...measured, operations: records } : measured;
}
