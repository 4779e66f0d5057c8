// The answers that today's build gives differently from PREVIOUS_RELEASE, on purpose.
// A new release empties this table.
import { ODD_MARK } from "./program/answers.ts";

export interface Intended {
  readonly reason: string;
  /** Names, as a failed comparison prints them. */
  readonly answers: readonly string[];
}

/** The answers of a call to some of the odd values. */
function odd(call: string, ...values: string[]): string[] {
  return values.map((value) => `${call}${ODD_MARK}${value}`);
}

const NO_JSON_NUMBERS = ["NaN", "Infinity", "invalid Date"];
const NO_DATES = ["Infinity", "number as text", "non-ASCII text", "invalid Date", "empty array", "unknown option"];

export const INTENDED: readonly Intended[] = [
  {
    reason: "A put in a commit refused these options.",
    answers: ["keepTtl", "ifAbsent", "ifPresent", "ifValue", "ifVersion"].map((option) => `atomic.put with ${option}`),
  },
  {
    reason: "A change in a commit ignored these options, so it deleted unconditionally, or a counter never expired.",
    answers: ["atomic.delete with ifValue", "atomic.delete with ifVersion", "atomic.increment with ttlMs"],
  },
  {
    reason: "The timeoutMs of a transaction bounds all of it, as that of every other call does.",
    answers: ["transaction that outlasts its timeoutMs"],
  },
  {
    reason: "A wrong token is UNAUTHORIZED, as errors.md says. It was a NO_LEADER that no retry could mend.",
    answers: ["connect with a wrong token"],
  },
  {
    reason:
      "A reader that does not ask for text/event-stream takes each data line for a message, so it gets the id alone.",
    answers: [
      "/streams/feed",
      "/streams/feed?last=2",
      "/streams/feed?after=0",
      "/streams/feed?after=2",
      "/watch?prefix=feed:",
      "/watch?prefix=feed:1",
      "/watch?prefix=feed:&since=now",
    ].map((target) => `events of ${target} for */*`),
  },
  {
    reason: "The configured cluster wins over a bare --host, so that a put cannot silently reach another cluster.",
    answers: ["the cluster of --host, with a local cluster", "the cluster of --host, with HOLDFAST_CONNECT"],
  },
  {
    reason: "Sessions and jobs follow JSON.stringify, as their libraries do. These calls failed, and now store null.",
    answers: [
      ...odd("SessionStore.set of a field", "invalid Date"),
      ...odd("addJob of data", "invalid Date"),
      ...odd("addJob of a field", "invalid Date"),
      ...["delay", "priority", "attempts"].flatMap((option) => odd(`addJob with ${option}`, ...NO_JSON_NUMBERS)),
    ],
  },
  {
    reason: "A session without a cookie, or whose expiry is no date, gets the store's TTL. These calls failed.",
    answers: [
      ...odd("SessionStore.set with expires", ...NO_DATES),
      ...odd("SessionStore.set of a session", ...NO_DATES, "NaN", "zero", "negative", "fraction", "empty text", "true"),
    ],
  },
  {
    reason: "A signal of null is no signal. These calls failed with a TypeError, and kept the client from closing.",
    answers: ["put", "delete", "expire", "increment", "append", "count", "atomic.commit", "transaction"].flatMap(
      (call) => odd(`${call} with signal`, "null"),
    ),
  },
];
