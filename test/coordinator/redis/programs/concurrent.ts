// Random programs for concurrent clients at two ports, on a few keys that they share.
//
// Writers run their pipelines once. A read takes a fraction of a commit's time, so readers repeat
// theirs until the writers are done.
import fc from "fast-check";
import { Connection } from "./connection.ts";
import type { Call, Operation } from "./serial-order.ts";

interface Client {
  /** The index of its port. */
  readonly port: number;
  readonly pipelines: readonly (readonly Call[])[];
}

export interface ConcurrentProgram {
  readonly writers: readonly Client[];
  readonly readers: readonly Client[];
}

const KEYS = ["a", "b", "c"];
/** Stands for a value that no other command of the program has. */
const FRESH = "?";
const READER_PIPELINES_MAX = 40;

const key = fc.constantFrom(...KEYS);
const several = fc.shuffledSubarray(KEYS, { minLength: 2 });
const two = several.map((keys) => keys.slice(0, 2));
const member = fc.constantFrom("x", "y");
const pairs = several.map((keys) => keys.flatMap((name) => [name, FRESH]));

type Commands = Readonly<Record<string, fc.Arbitrary<readonly string[]>>>;

const withKeys = (...names: readonly string[]): Commands => Object.fromEntries(names.map((name) => [name, several]));
const followedBy = (keys: fc.Arbitrary<readonly string[]>, ...words: readonly string[]) =>
  keys.map((names) => [...names, ...words]);

const DELETES: Commands = { ...withKeys("del", "unlink"), getdel: fc.tuple(key) };
const MOVES: Commands = { rename: two, renamenx: two, copy: followedBy(two, "replace") };
const COUNTS = withKeys("exists", "touch");

/** For each type, the commands that write most often, the other writes, and the reads. */
const TYPES: readonly (readonly [usual: Commands, others: Commands, reads: Commands])[] = [
  [{ mset: pairs }, { msetnx: pairs, set: followedBy(fc.tuple(key), FRESH) }, withKeys("mget")],
  [{ mset: pairs, del: several }, { msetnx: pairs }, { ...withKeys("mget"), ...COUNTS }],
  [
    { sadd: fc.tuple(key, member), smove: fc.tuple(two, member).map((parts) => parts.flat()) },
    withKeys("sinterstore", "sunionstore", "sdiffstore"),
    withKeys("sinter", "sunion", "sdiff"),
  ],
  [
    { rpush: followedBy(fc.tuple(key), FRESH), rpoplpush: two },
    { lmove: followedBy(two, "left", "right") },
    { llen: fc.tuple(key), ...COUNTS },
  ],
];

export const CONCURRENT_COMMANDS = [DELETES, MOVES, ...TYPES.flat()].flatMap((commands) => Object.keys(commands));

function commandOf(commands: Commands): fc.Arbitrary<readonly string[]> {
  return fc.oneof(...Object.entries(commands).map(([name, args]) => args.map((words) => [name, ...words])));
}

function callOf(command: fc.Arbitrary<readonly string[]>): fc.Arbitrary<Call> {
  const commands = fc.array(command, { minLength: 2, maxLength: 3 });
  return fc.oneof(
    { weight: 4, arbitrary: fc.record({ as: fc.constant("command" as const), commands: fc.tuple(command) }) },
    { weight: 1, arbitrary: fc.record({ as: fc.constantFrom("multi" as const, "script" as const), commands }) },
  );
}

function clientsOf(call: fc.Arbitrary<Call>, minLength: number, maxLength: number): fc.Arbitrary<Client[]> {
  const pipelines = fc.array(fc.array(call, { minLength: 1, maxLength: 2 }), { minLength, maxLength });
  return fc.array(fc.record({ port: fc.constantFrom(0, 1), pipelines }), { minLength: 1, maxLength: 2 });
}

export const concurrentPrograms: fc.Arbitrary<ConcurrentProgram> = fc.oneof(
  ...TYPES.map(([usual, others, reads]) => {
    const ofWriter = fc.oneof(
      { weight: 6, arbitrary: commandOf(usual) },
      ...[others, DELETES, MOVES, reads].map((commands) => ({ weight: 1, arbitrary: commandOf(commands) })),
    );
    return fc.record({
      writers: clientsOf(callOf(ofWriter), 4, 8),
      readers: clientsOf(callOf(commandOf(reads)), 1, 3),
    });
  }),
);

let programs = 0;

/** Runs a program on keys that no earlier one has used. */
export async function runConcurrently(program: ConcurrentProgram, ports: readonly number[]): Promise<Operation[]> {
  const prefix = `${++programs}:`;
  const history: Operation[] = [];
  let [clock, values, isWriting] = [0, 0, true];
  const spelled = (word: string): string => {
    if (word === FRESH) return `v${++values}`;
    return KEYS.includes(word) ? prefix + word : word;
  };
  const send = async (connection: Connection, pipeline: readonly Call[]): Promise<void> => {
    const calls = pipeline.map(({ as, commands }) => ({ as, commands: commands.map((words) => words.map(spelled)) }));
    const requests = calls.map((call) => requestsOf(call, KEYS.map(spelled)));
    const sentAt = ++clock;
    const replies = await connection.send(...requests.flat());
    const answeredAt = ++clock;
    for (const [index, call] of calls.entries()) {
      const reply = replies.splice(0, requests[index]?.length).at(-1) ?? "";
      history.push({ ...call, sentAt, answeredAt, reply });
    }
  };
  const run = async ({ port, pipelines }: Client, hasNext: (sent: number) => boolean): Promise<void> => {
    const connection = new Connection(ports[port] ?? 0);
    try {
      for (let sent = 0; hasNext(sent); sent++) await send(connection, pipelines[sent % pipelines.length] ?? []);
    } finally {
      connection.close();
    }
  };
  const writers = program.writers.map((client) => run(client, (sent) => sent < client.pipelines.length));
  const readers = program.readers.map((client) => run(client, (sent) => isWriting && sent < READER_PIPELINES_MAX));
  await Promise.all([Promise.all(writers).finally(() => (isWriting = false)), ...readers]);
  return history;
}

/** The last request has the reply. */
function requestsOf({ as, commands }: Call, keys: readonly string[]): readonly (readonly string[])[] {
  if (as === "command") return commands;
  if (as === "multi") return [["multi"], ...commands, ["exec"]];
  const calls = commands.map((words) => `redis.pcall('${words.join("', '")}')`);
  return [["eval", `return {${calls.join(", ")}}`, String(keys.length), ...keys]];
}
