// The collection of million.test.ts. Its records and the guest's writes are functions of their
// numbers, so any process can tell what the store must contain.

const PROJECTS = 100;
/** The guest closes an issue after this many further inserts, and deletes it after twice as many. */
const LIFE = 20;
/** Until then, some of the guest's writes find no issue that is old enough, and change nothing. */
export const WARM_UP_WRITES = 3 * 2 * LIFE;
const START_MS = Date.UTC(2024, 0, 1);

/** `board` has two huge groups, each of which is one partition. */
export const FIRST_DEPLOY = {
  schema: { "~standard": { version: 1, validate: (value) => ({ value }) } },
  unique: { slug: ["slug"] },
  indexes: { board: { by: ["status"], sort: ["created"] } },
};

export const SECOND_DEPLOY = {
  ...FIRST_DEPLOY,
  indexes: { ...FIRST_DEPLOY.indexes, backlog: { by: ["project"], sort: ["rank"] } },
};

/**
 * About 250 bytes of JSON, with an id as long as a UUID.
 * @param {"load" | "guest"} author
 * @param {number} number
 */
export function issueOf(author, number) {
  return {
    id: `${author}-${number}-`.padEnd(36, "0"),
    slug: `${author}-${number}`,
    author,
    number,
    status: author === "guest" || number % 4 === 0 ? "todo" : "done",
    project: number % PROJECTS,
    rank: (number * 7919) % 1_000_003,
    created: new Date(START_MS + number * 1_000).toISOString(),
    title: "The export omits the last row if the table has a filter",
  };
}

/** Inserts, updates and deletes take turns. @param {number} at How many writes precede it. */
export function guestWrite(at) {
  const inserts = Math.floor(at / 3);
  const isEarly = inserts < (at % 3) * LIFE;
  if (at % 3 === 0) return { kind: "insert", issue: issueOf("guest", inserts) };
  if (isEarly) return { kind: "update", issue: issueOf("guest", inserts) };
  if (at % 3 === 1) return { kind: "update", issue: { ...issueOf("guest", inserts - LIFE), status: "done" } };
  return { kind: "delete", issue: issueOf("guest", inserts - 2 * LIFE) };
}
