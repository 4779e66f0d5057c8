// The rows of the command line, beside `etcdctl` and `redis-cli`. Each call includes the start of
// its process.
import assert from "node:assert/strict";
import path from "node:path";
import { OWN_BUILD } from "../systems/library.ts";
import {
  checkAnswer,
  checkList,
  checkSet,
  countText,
  type DataSet,
  FEW,
  keysOf,
  type Pair,
  VALUE_PATTERN,
  valueFor,
} from "./data.ts";
import { decoded, type EtcdEntry } from "./rest.ts";
import { type Job, type Sides, type Task, task } from "./task.ts";
import type { Terminal } from "./terminal.ts";

interface Tool {
  readonly terminal: Terminal;
  /** Its output is then in the file `output`. */
  get(key: string): Promise<void>;
}

/** What `etcdctl` offers, too. */
export interface AdminTool extends Tool {
  /** Into `backup`. */
  backup(): Promise<void>;
  checkBackup(keys: number): unknown;
  /** Into `export` or `output`. */
  export(): Promise<void>;
  exportedValues(): string[];
}

/** What `redis-cli` offers, too. */
export interface ScriptTool extends Tool {
  /** Runs the lines of the file `input`. */
  shell(): Promise<void>;
  putLine(pair: Pair): string;
  /** Loads the file `input`. */
  import(): Promise<void>;
  importLine(pair: Pair): string;
}

export function toolOfHoldfast(terminal: Terminal, address: string): AdminTool & ScriptTool {
  const run = (words: readonly string[], input?: string): Promise<void> =>
    terminal.run([process.execPath, path.join(OWN_BUILD, "runtime"), ...words, "--connect", address], input);
  return {
    terminal,
    get: (key) => run(["get", key]),
    backup: () => run(["backup", "backup", "--json"]),
    checkBackup: (keys) => checkAnswer((JSON.parse(terminal.read("output")) as { entries: number }).entries, keys),
    export: () => run(["export", "export"]),
    exportedValues: () => valuesIn(terminal.read("export")),
    shell: () => run(["shell"], "input"),
    putLine: ([key, value]) => `put ${key} ${value}`,
    import: () => run(["import", "input"]),
    importLine: ([key, value]) => JSON.stringify({ key, value }),
  };
}

export function toolOfEtcd(terminal: Terminal, url: string): AdminTool {
  const run = (...words: string[]): Promise<void> =>
    terminal.run(["etcdctl", "--endpoints", url, "--command-timeout", "60s", ...words]);
  return {
    terminal,
    get: (key) => run("get", key),
    backup: () => run("snapshot", "save", "backup"),
    checkBackup: async (keys) => {
      await run("snapshot", "status", "backup", "-w", "json");
      // The total includes old revisions, and etcd's own records.
      const { totalKey } = JSON.parse(terminal.read("output")) as { totalKey: number };
      assert.ok(totalKey >= keys, `expected at least ${keys} keys, got ${totalKey}`);
    },
    export: () => run("get", "", "--prefix", "-w", "json"),
    exportedValues: () => {
      const { kvs = [] } = JSON.parse(terminal.read("output")) as { kvs?: EtcdEntry[] };
      return kvs.map(({ value }) => decoded(value));
    },
  };
}

export function toolOfRedis(terminal: Terminal, port: number): ScriptTool {
  const run = (words: readonly string[], input?: string): Promise<void> =>
    terminal.run(["redis-cli", "-p", String(port), ...words], input);
  const setLine = ([key, value]: Pair): string => `set ${key} ${value}`;
  return {
    terminal,
    get: (key) => run(["get", key]),
    shell: () => run([], "input"),
    putLine: setLine,
    import: () => run(["--pipe"], "input"),
    importLine: setLine,
  };
}

/** It needs a store that holds exactly so many keys. */
export function backupTask(sides: Sides<AdminTool>, keys: number): Task {
  return task(`\`backup\`: ${countText(keys)} keys`, sides, (tool) => ({
    before: () => tool.terminal.remove("backup"),
    call: () => tool.backup(),
    check: () => tool.checkBackup(keys),
  }));
}

/** It needs a store that holds only the data set. */
export function exportTask(sides: Sides<AdminTool>, { keys }: DataSet): Task {
  return task(`\`export\`: ${countText(keys.length)} keys`, sides, (tool) => ({
    before: () => tool.terminal.remove("export"),
    call: () => tool.export(),
    check: () => checkSet(tool.exportedValues(), valuesOf(keys)),
  }));
}

export function getTask(sides: Sides<AdminTool>): Task {
  return task("command: one `get`", sides, (tool) => ({
    call: () => tool.get("order:1"),
    check: () => checkPrinted(tool, valuesOf(["order:1"])),
  }));
}

export function shellTasks(sides: Sides<ScriptTool>, { orders }: DataSet): Task[] {
  const many = orders.length / 5;
  return [
    ...[FEW, many].map((count) =>
      task(`piped shell: ${countText(count)} gets`, sides, (tool) => {
        const keys = orders.slice(0, count);
        const lines = keys.map((key) => `get ${key}`);
        return {
          before: () => tool.terminal.write("input", lines),
          call: () => tool.shell(),
          check: () => checkPrinted(tool, valuesOf(keys)),
        };
      }),
    ),
    task(`piped shell: ${countText(many)} puts`, sides, (tool) => ({
      ...writing(tool, keysOf("piped:", many), (pair) => tool.putLine(pair)),
      call: () => tool.shell(),
    })),
  ];
}

export function importTasks(sides: Sides<ScriptTool>, { keys }: DataSet): Task[] {
  return [FEW, keys.length].map((count) =>
    task(`\`import\`: ${countText(count)} keys`, sides, (tool) => ({
      ...writing(tool, keysOf(`imported:${count}:`, count), (pair) => tool.importLine(pair)),
      call: () => tool.import(),
    })),
  );
}

/** Gives each call a file with new values, and reads the last one back. */
function writing(tool: Tool, keys: readonly string[], lineOf: (pair: Pair) => string): Omit<Job, "call"> {
  let calls = 0;
  const valueOf = (key: string): string => valueFor(`${key}.${calls}`);
  return {
    before: () => {
      calls++;
      const lines = keys.map((key) => lineOf([key, valueOf(key)]));
      tool.terminal.write("input", lines);
    },
    check: async () => {
      const last = keys.at(-1) ?? "";
      await tool.get(last);
      checkPrinted(tool, [valueOf(last)]);
    },
  };
}

function checkPrinted({ terminal }: Tool, values: readonly string[]): void {
  checkList(valuesIn(terminal.read("output")), values);
}

function valuesOf(keys: readonly string[]): string[] {
  return keys.map((key) => valueFor(key));
}

function valuesIn(text: string): string[] {
  return text.match(VALUE_PATTERN) ?? [];
}
