// Records a history: each client's requests and responses, with the times of both. The
// linearizability checker sees nothing else, whether the history comes from the simulator or from
// real processes.
//
// There are three outcomes (C8). A timeout is `unknown` and never `failed`, because such a write
// may take effect at any later time, or never.
//
// A history can be written as NDJSON, with one operation per line, so that other checkers can read
// it:
//   {"client":1,"op":"put","key":"k","value":"a","result":{"outcome":"ok","version":"3.1"},"invoked":10,"completed":25}

/**
 * What a client can ask of one key. `cas` requires a version or a value; `create` requires that the
 * key is absent. `append` and `increment` change the value that they find. `expire` gives it
 * another lifetime.
 */
export type OperationName = "put" | "get" | "delete" | "cas" | "create" | "append" | "increment" | "expire";

/** `ok`: done. `failed`: it had no effect. `unknown`: one of the two (C8). */
export type Outcome = "ok" | "failed" | "unknown";

/** What an answer showed of the key. */
export interface Observation {
  /** The value, or null: the key is absent. */
  readonly value: string | null;
  /** The version of that value, if the answer has one. It means nothing if the key is absent. */
  readonly version?: string;
}

/**
 * One operation of one client on one key. All times come from one monotonic clock, in nanoseconds,
 * or are event numbers.
 */
export interface Operation {
  readonly client: number;
  readonly op: OperationName;
  readonly key: string;
  /**
   * The value written, and unique among the writes of its key. For append: what is added at the
   * end, from its first "+" on. For increment: the number that is added, a power of three.
   */
  readonly value?: string;
  /** The version id that must be current: for cas and delete. */
  readonly expected?: string;
  /** The value that must be current: for cas and delete. */
  readonly expectedValue?: string;
  /** How long the value lives after it was written, in the unit of the times. */
  readonly lifetime?: number;
  /** A get that nobody has called: it stands for the value that a write returns. */
  readonly isImplied?: boolean;
  readonly invoked: number;
  /** Null: there was no answer, or the outcome is unknown. */
  readonly completed: number | null;
  readonly outcome: Outcome;
  /**
   * What the answer showed. For a get: what was read. For a refused condition: the current value,
   * if the answer has it. For an ok write: its own version, and for an increment also the new
   * value. For an ok delete: null, and the version of the tombstone. For expire: the value, if the
   * answer has it.
   */
  readonly result?: Observation;
  /** False, and the outcome is `failed`: the condition was false. That counts as a read. */
  readonly conditionMet?: boolean;
  /** For an ok delete or expire: whether there was a value, if the answer has that. */
  readonly found?: boolean;
}

/** The part of an operation that is known when it is sent. */
export type Invocation = Omit<Operation, "invoked" | "completed" | "outcome" | "result" | "conditionMet" | "found">;

/** What an answer may have besides its outcome. */
export type Answer = Pick<Operation, "result" | "conditionMet" | "found">;

/**
 * Ends an operation. Only one of these may be called, and only once. Without a call the outcome
 * stays unknown.
 */
export interface OperationHandle {
  ok(answer?: Answer): void;
  /** The operation had no effect. `conditionMet: false`: because its condition was false. */
  failed(answer?: Answer): void;
  /** The operation may have happened, or may still happen. */
  unknown(): void;
}

/** About 300 MB. */
const OPERATIONS_MAX = 1_000_000;

export class HistoryRecorder {
  readonly #now: () => number;
  readonly #operationsMax: number;
  readonly #operations: Operation[] = [];

  /**
   * @param options.now Monotonic time in nanoseconds, or event numbers. At most 2^53.
   * @param options.operationsMax One more operation is an error.
   */
  constructor(options: { readonly now: () => number; readonly operationsMax?: number }) {
    this.#now = options.now;
    this.#operationsMax = options.operationsMax ?? OPERATIONS_MAX;
  }

  /** Call this before the request is sent. @throws Error beyond `operationsMax` */
  invoke(invocation: Invocation): OperationHandle {
    const index = this.#operations.length;
    if (index >= this.#operationsMax) {
      throw new Error(`a history holds at most ${this.#operationsMax} operations: record in several`);
    }
    // Unknown until there is an answer. So the history is also correct if the client dies here.
    const pending: Operation = { ...invocation, invoked: this.#now(), completed: null, outcome: "unknown" };
    this.#operations.push(pending);
    let settled = false;
    const settle = (replacement: Operation): void => {
      if (settled) throw new Error(`operation ${index} (${pending.op} ${pending.key}) was answered twice`);
      settled = true;
      this.#operations[index] = replacement;
    };
    return {
      ok: (answer = {}) => settle({ ...pending, ...answer, completed: this.#now(), outcome: "ok" }),
      failed: (answer = {}) => settle({ ...pending, ...answer, completed: this.#now(), outcome: "failed" }),
      unknown: () => settle(pending),
    };
  }

  /** All operations so far, in the order in which they were sent. Those in flight are `unknown`. */
  operations(): readonly Operation[] {
    return [...this.#operations];
  }
}

/** One line for each operation, each ended by a newline. */
export function serializeHistory(operations: readonly Operation[]): string {
  return operations.map((operation) => `${JSON.stringify(toLine(operation))}\n`).join("");
}

/** Skips blank lines. @throws Error that names the wrong line and field */
export function parseHistory(text: string): Operation[] {
  const operations: Operation[] = [];
  text.split("\n").forEach((line, index) => {
    if (line.trim() !== "") operations.push(parseLine(line, index + 1));
  });
  return operations;
}

function toLine(operation: Operation): object {
  const { outcome, result, conditionMet, found, invoked, completed, ...asked } = operation;
  // JSON.stringify leaves out undefined fields. It keeps null, which means that the key is absent.
  return { ...asked, result: { outcome, ...result, conditionMet, found }, invoked, completed };
}

const NAMES: readonly unknown[] = [
  "put",
  "get",
  "delete",
  "cas",
  "create",
  "append",
  "increment",
  "expire",
] satisfies OperationName[];
const OUTCOMES: readonly unknown[] = ["ok", "failed", "unknown"] satisfies Outcome[];

type Fields = Readonly<Record<string, unknown>>;
type Check = (value: unknown) => boolean;

const isText: Check = (value) => typeof value === "string";
const isCount: Check = (value) => typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
const isFlag: Check = (value) => value === undefined || typeof value === "boolean";
const orMissing =
  (check: Check): Check =>
  (value) =>
    value === undefined || check(value);
const orNull =
  (check: Check): Check =>
  (value) =>
    value === null || check(value);

const LINE_FIELDS: Readonly<Record<string, Check>> = {
  client: isCount,
  op: (value) => NAMES.includes(value),
  key: isText,
  value: orMissing(isText),
  expected: orMissing(isText),
  expectedValue: orMissing(isText),
  lifetime: orMissing(isCount),
  result: (value) => typeof value === "object" && value !== null && !Array.isArray(value),
  invoked: isCount,
  completed: orNull(isCount),
};
const RESULT_FIELDS: Readonly<Record<string, Check>> = {
  outcome: (value) => OUTCOMES.includes(value),
  value: orMissing(orNull(isText)),
  version: orMissing(isText),
  conditionMet: isFlag,
  found: isFlag,
};

function parseLine(line: string, number: number): Operation {
  let parsed: unknown;
  try {
    parsed = JSON.parse(line);
  } catch {
    throw new Error(`line ${number} of the history is not JSON: ${line.slice(0, 80)}`);
  }
  const { result, ...asked } = checkFields(parsed, LINE_FIELDS, `line ${number}`);
  const { value, version, ...answer } = checkFields(result, RESULT_FIELDS, `line ${number}, result`);
  const observed = { ...(value !== undefined && { value }), ...(version !== undefined && { version }) };
  if (value === undefined && version !== undefined)
    throw new Error(`line ${number} of the history: a version without a value`);
  // The cast is safe: every field was checked, and unknown fields were left out.
  return { ...asked, ...answer, ...(value !== undefined && { result: observed }) } as unknown as Operation;
}

/** @returns the fields that have a check, without unknown ones. @throws Error if a check fails */
function checkFields(parsed: unknown, checks: Readonly<Record<string, Check>>, place: string): Fields {
  if (typeof parsed !== "object" || parsed === null) throw new Error(`${place} of the history is not an object`);
  const source = parsed as Fields;
  const fields: Record<string, unknown> = {};
  for (const [name, check] of Object.entries(checks)) {
    const value = source[name];
    if (!check(value)) throw new Error(`${place} of the history: wrong ${name}: ${JSON.stringify(value)}`);
    if (value !== undefined) fields[name] = value;
  }
  return fields;
}
