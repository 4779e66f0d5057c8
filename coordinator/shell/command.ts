// What a shell command is: a name, arguments, options, help texts, and a function that runs it.
//
//   export const GET: CommandSpec = { name: "get", args: [{ name: "key", kind: "key" }], run: … };
//
// The function does all I/O through a `ShellContext`, so commands contain no sockets, files or
// terminals, and tests can run them without a cluster. Help texts are generated from the same data.

import type {
  AnswerTo,
  CoordinatorMessage,
  TopologyChange,
  WatchedChange,
} from "../../shared/protocol/client-messages.ts";
import type { StatusAnswer } from "../../shared/protocol/answers/status.ts";
import type { ProgressAnswer } from "../../shared/protocol/answers/rebalance.ts";
import type { Level } from "../../shared/protocol/operations.ts";
import type { Application, Grant } from "../../shared/model/applications.ts";
import type { WireValue } from "../../shared/model/record.ts";
import type { SavedEntry, Snapshot } from "../backup/snapshot.ts";
import type { CompactedDirectory, DirectoryProgress, VerifiedDirectory } from "./directory-results.ts";
import type { ExitStatus, Stage } from "./failure.ts";
import type { RedisSource, RedisSourceOptions } from "./import/redis-source.ts";
import type { Style } from "./text.ts";
import type { Word } from "./words.ts";
import type { Explanation } from "../diagnosis/explain.ts";

/** Decides how an argument is checked, and what Tab offers for it. */
export type ArgumentKind =
  | "key"
  | "value"
  | "integer"
  | "version"
  | "duration"
  | "prefix"
  | "stream"
  | "collection"
  | "action"
  | "node"
  | "newnode"
  | "level"
  | "copies"
  | "address"
  | "target"
  | "file"
  | "operation"
  | "command"
  | "app"
  | "newapp"
  | "token"
  | "newtoken"
  | "change";

export interface ArgumentSpec {
  readonly name: string;
  readonly kind: ArgumentKind;
  readonly optional?: boolean;
  /** Whether it is variadic; the values are in `Arguments.all`. Only for a first argument. */
  readonly many?: boolean;
  /** Whether any words may follow it, which are in `Arguments.rest`. Only for a last argument. */
  readonly rest?: true;
}

/** Every command has it. */
export const JSON_OPTION: OptionSpec = { name: "json", help: "print JSON" };

export const KEY: ArgumentSpec = { name: "key", kind: "key" };
export const VALUE: ArgumentSpec = { name: "value", kind: "value" };
export const LEVEL: ArgumentSpec = { name: "level", kind: "level", optional: true };
export const PREFIX: ArgumentSpec = { name: "prefix", kind: "prefix", optional: true };

export interface OptionSpec {
  /** Without the dashes. */
  readonly name: string;
  /** The name of its value in the help. Undefined for an option without a value. */
  readonly value?: string;
  /** Makes the value optional: this is what the bare option means. */
  readonly implied?: string;
  /** Default: an empty value is refused, because it is most often an unset variable. */
  readonly mayBeEmpty?: true;
  readonly help: string;
  /** Name of an argument that must not be given together with this option. */
  readonly insteadOf?: string;
  /** Name of another option, without which this one is refused. */
  readonly needs?: string;
}

/** Arguments and options by name. An option without a value is "". */
export interface Arguments {
  readonly words: Readonly<Record<string, string>>;
  readonly options: Readonly<Record<string, string>>;
  /** Of an argument that can be given several times. */
  readonly all?: readonly string[];
  readonly rest?: readonly string[];
  /** The value is `-`, which means standard input. */
  readonly readsInput?: true;
  /** For `plan addnode …`: the command that is planned. */
  readonly nested?: { readonly command: CommandSpec; readonly args: Arguments };
}

/** The result of a command: lines for people, and a JSON document for `--json`. */
export interface Reply {
  /** A remark before the lines. A single command prints it to standard error. */
  readonly intro?: string;
  readonly lines: readonly string[];
  /** Printed as they are, instead of lines. */
  readonly bytes?: Uint8Array;
  /** Remarks such as "Key not found". A single command prints them to standard error. */
  readonly notes?: readonly string[];
  readonly json: object;
  /** Default: 0. */
  readonly status?: ExitStatus;
}

type CommandGroup = "data" | "applications" | "cluster" | "inspect" | "shell";

export interface CommandSpec {
  /** One word, or two such as `app add`. Commands with the same first word are a family. */
  readonly name: string;
  readonly aliases?: readonly string[];
  readonly group: CommandGroup;
  readonly args: readonly ArgumentSpec[];
  readonly options?: readonly OptionSpec[];
  /** One short line. */
  readonly help: string;
  /** Further lines for `help <command>`. */
  readonly details?: readonly string[];
  readonly examples: readonly string[];
  /** For commands that have no effect beyond a session: what to use instead in a single command. */
  readonly sessionOnly?: string;
  /** Whether it works with an application's token. Default: it is for operators. */
  readonly forApps?: true;
  /** Whether it may write. Then a lost answer means that the outcome is unknown. */
  readonly writes?: boolean;
  /** Whether these arguments make an exception to `writes`. */
  readonly onlyReads?: (args: Arguments) => boolean;
  /** A command that shows the outcome if it is unknown, such as `get apple`. */
  readonly checkWith?: (args: Arguments) => string | undefined;
  /** Whether it is idempotent, so the user can rerun it if the outcome is unknown. */
  readonly repeatable?: boolean;
  readonly run: (context: ShellContext, args: Arguments) => Promise<Reply>;
  /** For commands that work with `plan`. */
  readonly change?: (context: ShellContext, args: Arguments) => TopologyChange;
}

export function commandNamed(typed: string | undefined, commands: readonly CommandSpec[]): CommandSpec | undefined {
  return commands.find(({ name, aliases = [] }) => [name, ...aliases].includes(typed?.toLowerCase() ?? ""));
}

/** The words with which a command can begin. */
export function commandNames(commands: readonly CommandSpec[]): readonly string[] {
  return [...new Set(commands.flatMap(({ name, aliases = [] }) => [name.replace(/ .*/, ""), ...aliases]))];
}

/** The commands of two words that begin with this one. */
export function familyOf(typed: string | undefined, commands: readonly CommandSpec[]): readonly CommandSpec[] {
  return commands.filter(({ name }) => name.startsWith(`${typed?.toLowerCase()} `));
}

/** What the shell presents to the cluster. */
export type TokenKind = "none" | "operator" | "app";

/** The commands that help and Tab offer. */
export function usableWith(token: TokenKind, commands: readonly CommandSpec[]): readonly CommandSpec[] {
  return token === "app" ? commands.filter(({ forApps }) => forApps) : commands;
}

/** The commands that work with `plan`. */
export function plannable(commands: readonly CommandSpec[]): readonly CommandSpec[] {
  return commands.filter(({ change }) => change !== undefined);
}

/** An operation such as addnode has ended, or the user has left it running in the background. */
export type FollowResult =
  | { readonly ended: true; readonly answer: ProgressAnswer }
  | { readonly ended: false; readonly operation: string };

export interface LogTail {
  readonly path: string;
  /** Last lines, oldest first. */
  readonly lines: readonly string[];
}

/** Its files stay readable until it is closed, also if retention deletes them. */
export interface OpenBackup {
  readonly state: Snapshot;
  /** How the time was interpreted, if it is ambiguous. */
  readonly note: string | undefined;
  /** How far the requested time is in the future, or 0. */
  readonly futureMs: number;
  close(): Promise<void>;
}

/** The collections that a restore of a prefix changes. */
export interface ChangedCollections {
  /** @param key One that the restore would write or delete. */
  note(key: string): void;
  /** Names them on standard error, and may need consent. @throws UsageError, KvError CANCELLED */
  announce(context: ShellContext, args: Arguments): Promise<void>;
}

/** In a single command, `-` means standard input or output. */
export interface ShellFiles {
  /**
   * The whole file, or standard input if it is `-`.
   * @throws UsageError if it cannot be read, or is larger
   */
  readonly read: (file: string, bytesMax: number) => Promise<Uint8Array>;
  /**
   * Writes a file atomically.
   * @throws UsageError if it exists and must not be replaced, or cannot be written
   */
  readonly write: (file: string, texts: AsyncIterable<string>, options: { readonly replace: boolean }) => Promise<void>;
  /** @throws FileAccessError if it cannot be read */
  readonly chunks: (file: string) => AsyncIterable<Uint8Array>;
  /**
   * Opens a backup of `./runtime follow` at a point in time, without keys that have expired since.
   * @param onRead Gets the bytes read so far. It may throw to cancel.
   * @throws UsageError if the time is invalid, or the backup is damaged or does not cover it
   */
  readonly pastState: (folder: string, moment: string, onRead: (bytes: number) => void) => Promise<OpenBackup>;
  /**
   * A time in ISO 8601 with its zone, in ms since 1970.
   * @throws UsageError if there is no such day
   */
  readonly isoTime: (text: string) => number | undefined;
  /** Whether it can be read twice. Standard input and pipes cannot. */
  readonly isRepeatable: (file: string) => Promise<boolean>;
  /** Checks each storage node in a directory. @throws UsageError, KvError LOCKED */
  readonly verify: (directory: string, progress: DirectoryProgress) => Promise<readonly VerifiedDirectory[]>;
  /**
   * Compacts them, one after the other.
   * @throws UsageError, KvError LOCKED, DAMAGED or DISK_FULL
   */
  readonly compact: (
    directory: string,
    salvage: boolean,
    progress: DirectoryProgress,
  ) => AsyncIterable<CompactedDirectory>;
  /** @throws UsageError if `createStore` would refuse the directory */
  readonly checkIsVacant: (directory: string) => Promise<void>;
  /** Creates a store of `open` atomically. @throws UsageError, KvError */
  readonly createStore: (
    directory: string,
    entries: AsyncIterable<SavedEntry>,
    applications: readonly Application[],
    firstEpoch: number,
  ) => Promise<void>;
}

export interface StreamAccess {
  /** Resolves with the id of the message. */
  add(name: string, value: unknown, options: { readonly ttlMs: number | undefined }): Promise<number>;
  /** Delivers messages until the user stops it. Resolves with the id to resume after. */
  read(
    name: string,
    options: { readonly after?: number; readonly last?: number; readonly wait: boolean },
    received: (id: number, value: unknown) => void,
  ): Promise<number>;
}

export const RECORD_ACTIONS = [
  "get",
  "find",
  "list",
  "count",
  "tenants",
  "update",
  "delete",
  "restore",
  "check",
  "repair",
  "drop-index",
  "export",
  "import",
] as const;
export type RecordAction = (typeof RECORD_ACTIONS)[number];

export interface RecordsRequest {
  /** Undefined lists the collections. */
  readonly name: string | undefined;
  readonly action: RecordAction;
  /** Those after the action, as many as it takes. */
  readonly words: readonly string[];
  readonly args: Arguments;
}

type Message<Op> = Extract<CoordinatorMessage, { readonly op: Op }>;
/** These can also change a record of a collection. */
export type RecordWrite = Message<"put" | "delete" | "expire">;
export type KeyWrite = RecordWrite | Message<"increment" | "append" | "atomic">;
/** That of a record may lack its version. */
export type KeyAnswer = Partial<AnswerTo<"put">>;

/** Where commands go. */
export interface Connection {
  readonly kind: "leader" | "coordinator" | "node";
  /** Node id, or the address of a coordinator. */
  readonly name: string;
  readonly address: string;
}

/** Everything that a command may use. */
export interface ShellContext {
  readonly commands: readonly CommandSpec[];
  readonly style: Style;
  /** Width of the terminal, at least 40. */
  readonly columns: number;
  /** Whether the output goes to a terminal. */
  readonly isTerminal: boolean;
  /** Whether the user types at a terminal, and can answer `confirm`. */
  readonly isInteractive: boolean;
  readonly json: boolean;
  /** The default consistency level. */
  readonly level: Level;
  readonly connection: Connection;
  readonly tokenKind: TokenKind;
  /** What an application's token opens. Undefined for an operator. Connects if necessary. */
  readonly grant: () => Promise<Grant | undefined>;
  /** The cluster's limit for values. Connects if necessary. */
  readonly valueBytesMax: () => Promise<number>;
  /** Whether the user has pressed Ctrl-C, or the output pipe is closed. */
  readonly isCancelled: boolean;
  readonly files: ShellFiles;
  readonly streams: StreamAccess;
  /** Runs an action of `records` with the client library. */
  records(context: ShellContext, request: RecordsRequest): Promise<Reply>;
  /** Connects to a Redis to read its keys. @throws KvError, UsageError */
  openRedis(options: RedisSourceOptions): Promise<RedisSource>;
  /** Reports the progress of a long command, rate-limited. */
  progress(text: string): void;
  /** Counts a stored key, for the report of a command that fails or is interrupted. */
  countStored(): void;
  /** Notes how far the command has come, for its report if it fails or is interrupted. */
  reached(stage: Stage): void;
  /**
   * Notes that all keys with this prefix were replaced or deleted. The collections among them are
   * whole, so they need no repair.
   */
  replacedPrefix(prefix: string): void;
  changedCollections(state: Snapshot, prefix: string): ChangedCollections;
  /** Prints to standard error at once, also with `--json`. */
  warn(text: string): void;
  /** Retries idempotent work across a failover. @param work Gets the attempt number, from 1. */
  retry<Result>(work: (attempt: number) => Promise<Result>): Promise<Result>;
  setLevel(level: Level): void;
  call<Op extends CoordinatorMessage["op"]>(
    message: CoordinatorMessage & { readonly op: Op },
    onProgress?: (answer: AnswerTo<Op>) => void,
  ): Promise<AnswerTo<Op>>;
  /**
   * For keys that the user has named: checks a write against the collections that it would reach.
   * @returns a function that sends it, for a record together with its index entries
   * @throws UsageError if it would break a collection
   */
  prepareWrite(write: KeyWrite): Promise<() => Promise<KeyAnswer>>;
  /** Both steps at once. */
  write(write: KeyWrite): Promise<KeyAnswer>;
  /**
   * Starts a topology change, and shows its progress until it ends or the user detaches.
   * @param started Printed when the operation begins.
   */
  follow(change: TopologyChange, started: readonly string[]): Promise<FollowResult>;
  /** Returns the status as soon as any one process may stop. @throws KvError */
  waitUntilStoppable(seconds: number): Promise<StatusAnswer>;
  /** Delivers the current keys with this prefix, then their changes, until the user stops it. */
  watch(prefix: string, changed: (change: WatchedChange) => void): Promise<void>;
  /** Reads from the node that the shell is switched to. Null if the node has no value. */
  readNode(key: string): Promise<{ readonly value: WireValue; readonly version: string } | null>;
  /** Switches to another coordinator or to a storage node. Without a target: back to the leader. */
  switchTo(target: string | undefined): Promise<Connection>;
  /** Turns `5001` into `127.0.0.1:5001`. @throws UsageError */
  address(text: string): string;
  /** The last lines of a log file. Undefined if there is none for this id. */
  logs(id: string | undefined, lines: number): Promise<LogTail | undefined>;
  /** Words the problems of `status`, with the commands for this set-up. */
  readonly explain: (status: StatusAnswer) => Promise<readonly Explanation[]>;
  /**
   * The next line of the input, for a command that needs several. Undefined at its end.
   * @param commands What Tab offers.
   */
  readLine(prompt: string, commands: readonly CommandSpec[]): Promise<string | undefined>;
  /** Splits such a line. If that fails, the rest of the script is skipped. @throws UsageError */
  splitLine(line: string): Promise<readonly Word[]>;
  /** Asks a yes-or-no question. If the shell is not interactive, the answer is no. */
  confirm(question: string): Promise<boolean>;
  /** At a terminal, prints an error that does not end the command. */
  report(error: unknown): void;
  /** Prints one of many results: the line, or the document with `--json`. */
  emit(line: string, document: object): void;
  /** Prints lines before the command has ended. Does nothing with `--json`. */
  print(lines: readonly string[]): void;
  clear(): void;
  /** Ends the shell after this command. */
  exit(): void;
}

export const BANNER = [
  "Distributed KV Store with Consistent Hashing",
  "Commands: addnode <id> <port>, removenode <id>, put <k> <v>, get <k>, del <k>, setreplica <N>, show, stats, exit",
] as const;

/** The names in the banner. `help` lists these commands first, and not again in their groups. */
const BASICS: readonly string[] = BANNER[1].match(/(?<=[:,] )\w+/g) ?? [];

const GROUPS: readonly (readonly [group: CommandGroup, title: string])[] = [
  ["data", "Data"],
  ["applications", "Applications"],
  ["cluster", "Cluster"],
  ["inspect", "Inspect"],
  ["shell", "Shell"],
];

/** An argument in a usage line: `<key>`, or `[prefix]` if it is optional. */
export function argumentText({ kind, name, optional, many, rest }: ArgumentSpec): string {
  if (rest) return `[${name} …]`;
  if (many) return `<${name}…>`;
  if (kind === "address" && !optional) return "[host:]<port>";
  if (!optional) return `<${name}>`;
  return kind === "level" ? "[one|quorum|all]" : `[${name}]`;
}

/** A longer usage line only has `[options]`, so that it fits on a terminal. */
const USAGE_CHARS_MAX = 72;

/** For example `get <key> [one|quorum|all] [--raw]`. */
export function usageLine(command: CommandSpec): string {
  const words = command.args.map(argumentText);
  const options = (command.options ?? []).map((option) => `[${optionText(option)}]`);
  const line = [command.name, ...words, ...options].join(" ");
  return line.length <= USAGE_CHARS_MAX ? line : [command.name, ...words, "[options]"].join(" ");
}

/** The text of `help`: one line for each command. */
export function helpLines(commands: readonly CommandSpec[], style: Style): string[] {
  const shortUsage = (command: CommandSpec): string =>
    usageLine({ ...command, options: [] }).replace("one|quorum|all", "level");
  const width = Math.max(...commands.map((command) => shortUsage(command).length)) + 2;
  const others = commands.filter(({ name }) => !BASICS.includes(name));
  const sections = [
    { title: "Basics", listed: BASICS.flatMap((name) => commandNamed(name, commands) ?? []) },
    ...GROUPS.map(([group, title]) => ({ title, listed: others.filter((command) => command.group === group) })),
  ];
  const lines = sections.flatMap(({ title, listed }) => {
    if (listed.length === 0) return [];
    return [
      style.bold(title),
      ...listed.map((command) => `  ${shortUsage(command).padEnd(width)}${style.dim(command.help)}`),
    ];
  });
  return [
    ...lines,
    "",
    "help <command> explains a command. Use quotes for text with spaces.",
    "Every command takes --json and, outside the shell, --connect host:port.",
    "./runtime --help lists the commands that start and stop a cluster.",
  ];
}

/** The text of `help <command>`. */
export function commandHelpLines(command: CommandSpec, style: Style): string[] {
  const options = [...(command.options ?? []), JSON_OPTION];
  const width = Math.max(...options.map((option) => optionText(option).length)) + 2;
  return [
    style.bold(usageLine(command)),
    `  ${command.help}`,
    ...(command.details ?? []).map((line) => `  ${line}`),
    ...options.map((option) => `  ${optionText(option).padEnd(width)}${option.help}`),
    ...(command.aliases === undefined ? [] : [style.dim(`  also: ${command.aliases.join(", ")}`)]),
    ...command.examples.map((example) => style.dim(`  example: ${example}`)),
  ];
}

export function optionText({ name, value, implied }: Pick<OptionSpec, "name" | "value" | "implied">): string {
  if (implied !== undefined) return `--${name} [${value}]`;
  return value === undefined ? `--${name}` : `--${name} <${value}>`;
}
