// Checks that concurrent commands are atomic: one serial order has to explain all replies, and
// respect real time. An error of the cluster, such as TRYAGAIN, has no explanation either.
//
// The model is the port's own commands on keys in memory, which differential.test.ts compares with
// Redis.
import { type DataCommand, keysIn } from "../../../../coordinator/redis/commands/data-command.ts";
import { DATA_COMMANDS } from "../../../../coordinator/redis/commands/table.ts";
import { type Items, WorkingSet } from "../../../../coordinator/redis/keyspace/working-set.ts";
import { catchErrors } from "../../../../coordinator/redis/replies.ts";
import { encode, type Reply } from "../../../../coordinator/redis/resp.ts";
import { itemsOf, replyAt, type Typed } from "./connection.ts";

/** What has to be atomic. */
export interface Call {
  readonly as: "command" | "multi" | "script";
  readonly commands: readonly (readonly string[])[];
}

/** Those of one pipeline have the same times, and are in their order in the history. */
export interface Operation extends Call {
  readonly sentAt: number;
  readonly answeredAt: number;
  readonly reply: Typed;
}

/** @returns the violation */
export function checkSerialOrder(history: readonly Operation[]): string | undefined {
  const tried = new Set<string>();
  let fewestLeft = history;
  const explains = (left: readonly Operation[], items: Items): boolean => {
    if (left.length < fewestLeft.length) fewestLeft = left;
    const state = JSON.stringify([left.map((one) => history.indexOf(one)), [...items]], withMembers);
    if (tried.has(state)) return false;
    tried.add(state);
    const steps = nextAmong(left).flatMap((operation) => {
      const after = applied(operation, items);
      return after ? [{ operation, after }] : [];
    });
    // A read that fits now need not be tried later.
    const read = steps.find(({ operation }) => !writes(operation));
    const isExplained = ({ operation, after }: (typeof steps)[number]): boolean =>
      explains(left.toSpliced(left.indexOf(operation), 1), after);
    return left.length === 0 || (read ? [read] : steps).some(isExplained);
  };
  if (explains(history, new Map(history.flatMap(keysOf).map((key) => [key, null])))) return undefined;
  const stuck = nextAmong(fewestLeft);
  const shown = history.filter((operation) => writes(operation) || stuck.includes(operation));
  const lines = shown.map((operation) => `${stuck.includes(operation) ? ">" : " "} ${describe(operation)}`);
  return `no order explains those with a ">":\n${lines.join("\n")}`;
}

/** The operations that no other one has to precede. */
function nextAmong(left: readonly Operation[]): Operation[] {
  const firstAnswerAt = Math.min(...left.map(({ answeredAt }) => answeredAt));
  const sent = left.filter(({ sentAt }) => sentAt < firstAnswerAt);
  return sent.filter((later, index) => !sent.slice(0, index).some((earlier) => isPipelinedBefore(earlier, later)));
}

/** A pipeline keeps the order of a write and another command of the same key. */
function isPipelinedBefore(earlier: Operation, later: Operation): boolean {
  const sharesKey = (): boolean => keysOf(earlier).some((key) => keysOf(later).includes(key));
  return earlier.sentAt === later.sentAt && (writes(earlier) || writes(later)) && sharesKey();
}

/** The keys after an operation. Undefined if it would have had another reply. */
function applied({ as, commands, reply }: Operation, before: Items): Items | undefined {
  const data = new WorkingSet(structuredClone(before), 0);
  const replies = as === "command" ? [reply] : itemsOf(reply);
  const fits = commands.every(([name = "", ...args], index) => {
    const expected = replyAt(encode(catchErrors(() => commandOf(name).run(args, data)) as Reply, 2), 0)?.reply;
    return comparable(name, expected) === comparable(name, replies[index]);
  });
  return fits ? data.items : undefined;
}

/** The members of a set have no order. */
function comparable(name: string, reply: Typed | undefined): string {
  if (typeof reply !== "object") return String(reply);
  const items = reply.items.map((item) => JSON.stringify(item));
  return `[${(name === "mget" ? items : items.toSorted()).join()}]`;
}

function commandOf(name: string): DataCommand {
  return DATA_COMMANDS[name] as DataCommand;
}

function writes({ commands }: Call): boolean {
  return commands.some(([name = ""]) => commandOf(name).writes);
}

function keysOf({ commands }: Call): string[] {
  return commands.flatMap(([name = "", ...args]) => keysIn(args, commandOf(name).keys));
}

function withMembers(_name: string, value: unknown): unknown {
  return value instanceof Set ? [...(value as Set<string>)].toSorted() : value;
}

function describe({ as, commands, sentAt, answeredAt, reply }: Operation): string {
  const asked = commands.map((words) => words.join(" ")).join("; ");
  return `${sentAt}–${answeredAt} ${as} ${asked} → ${JSON.stringify(typeof reply === "object" ? reply.items : reply)}`;
}
