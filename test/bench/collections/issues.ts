// The issues of a tracker, with one unique and two sorted indexes, and what each store does with
// them. The number of groups is fixed, so in a larger collection each partition is larger, too.
import type { Answer } from "../everyday/stores.ts";

export type Issue = Readonly<
  Record<"id" | "project" | "slug" | "status" | "owner" | "title", string> & Record<"rank" | "createdAt", number>
>;
export type Group = Pick<Issue, "project" | "status">;
/** MongoDB has another name for the id. */
export type Found = Omit<Issue, "id">;

export interface Issues {
  /** Adds the index by owner. */
  build(): unknown;
  load(issues: Iterable<Issue>): unknown;
  get(id: string): Answer<Found | null>;
  find(project: string, slug: string): Answer<Found | null>;
  page(group: Group, fromRank: number): Answer<Found[]>;
  /** The newest page of `FOLLOWED` owners. */
  feed(owners: readonly string[]): Answer<Found[]>;
  feedByHand?(owners: readonly string[]): Answer<Found[]>;
  count(group: Group): Answer<number>;
  /** Reads every record. @returns their number */
  all(): Answer<number>;
  update(id: string, rank: number): Answer<Found | null>;
  /** Increments the rank. */
  bump(id: string): Answer<Found | null>;
  bumpBatched?(id: string): Answer<Found | null>;
  insert(issue: Issue): unknown;
  /** The same changes, as fast as concurrent callers can make them without a collection. */
  commit(issue: Issue): unknown;
  /** Of one copy with its indexes, without the log. Call it while there is only this collection. */
  bytes(): Answer<number>;
}

/** Opens a table or a collection. A new one lacks the index by owner. */
export type IssueStore = (name: string) => Answer<Issues>;

export const PAGE_RECORDS = 20;
export const FOLLOWED = 200;
export const OWNERS = 500;
export const RANKS = 1e6;
export const TITLE = "The login form forgets the address after a typo";
const STATUSES = ["todo", "doing", "review", "done"];
const PROJECTS = 25;
export const GROUPS = PROJECTS * STATUSES.length;

/** Distinct, and in no order. */
const scattered = (number: number): number => Math.imul(number, 0x9e3779b1) >>> 0;
/** They ascend, and are as long as the default ids. */
export const idOf = (number: number): string => `01900000-0000-7000-8000-${String(number).padStart(12, "0")}`;
export const slugOf = (number: number): string => `fix-${scattered(number).toString(36)}`;
export const ownerOf = (number: number): string => `user-${number % OWNERS}`;

export function groupOf(number: number): Group {
  const status = STATUSES[Math.floor((number % GROUPS) / PROJECTS)] as string;
  return { project: `project-${number % PROJECTS}`, status };
}

export function issueOf(number: number): Issue {
  const { project, status } = groupOf(number);
  return {
    id: idOf(number),
    project,
    slug: slugOf(number),
    status,
    owner: ownerOf(scattered(number)),
    title: TITLE,
    rank: scattered(number) % RANKS,
    createdAt: 1.8e12 + number,
  };
}

export async function lengthOf(records: AsyncIterable<unknown>): Promise<number> {
  let length = 0;
  for await (const _ of records) length++;
  return length;
}
