// The figures of collections, with their names in the report and in docs/performance.md.

export const PREFIXES = {
  open: "collections: ",
  guest: "collections of a guest: ",
  cluster: "collections on a cluster: ",
} as const;

export const ROWS = {
  get: { label: "get", call: "get" },
  find: { label: "find by a unique value", call: "find" },
  busyFind: { label: "find, beside 64 inserts in flight", call: "find", writers: 64 },
  page: { label: "page of 20", call: "page" },
  feed: { label: "page of 20 from 200 groups", call: "feed" },
  count: { label: "count of an unchanged group", call: "count" },
  updateAndCount: { label: "update, then count of its group", call: "updateAndCount" },
  update: { label: "update of an indexed field", call: "update" },
  hotUpdates: { label: "update of one record, 50 in flight", call: "bump", inFlight: 50 },
  insert: { label: "insert", call: "insert" },
  inserts: { label: "insert, 64 in flight", call: "insert", inFlight: 64 },
  all: { label: "records read by `all`", call: "all" },
  load: { label: "records loaded by `insertMany`", call: "load" },
  build: { label: "records indexed by a build", call: "build" },
} as const;

export type RowName = keyof typeof ROWS;

export const GUEST_ROWS = ["get", "find", "page", "update", "insert", "inserts"] as const;

export const SINGLES = {
  bytes: "bytes of a record on one disk",
  roundTrips: "round trips of an insert",
  feed: "CPU time of `anyOf` over 200 groups, times a merge by hand",
} as const;
