// Gives every option of every command a value that is empty, missing, repeated or unusable. The
// options come from the parsers' own tables, so a new one is tested without a change here.
//
// Shell commands run on a real store. The other commands would start servers, so only their parser
// runs, which comes before any connection.
import fs from "node:fs";
import path from "node:path";
import type { Option } from "commander";
import { beforeAll, describe, expect, test } from "vitest";
import { shellOptions } from "../../../coordinator/cli/connect.ts";
import { isProgramCommand, optionsOf, parseInvocation, PROGRAM_COMMAND_NAMES } from "../../../coordinator/cli/flags.ts";
import { recover } from "../../../coordinator/cli/recover.ts";
import { loadSchema } from "../../../coordinator/records/schema/load.ts";
import { type CommandSpec, JSON_OPTION, type OptionSpec } from "../../../coordinator/shell/command.ts";
import { COMMANDS } from "../../../coordinator/shell/commands/catalogue.ts";
import { buildCommand, parseConfig } from "../../../storage-node/config.ts";
import { freePort } from "../../support/ports.ts";
import { toArray } from "../../support/to-array.ts";
import { backUp } from "../records/backups.ts";
import { ANN, folder, kv, useUsers, users } from "../records/store.ts";
import { runLines, runWords } from "../shell/run-shell.ts";
import { parsed } from "./exit-status.ts";

const UNUSABLE = "no such/thing";

/** The exceptions, each with its words in docs/reference/operations.md. */
const MEANINGS: readonly (readonly [cases: RegExp, manual: string])[] = [
  [/^(scan|count) --(from|to) empty$/, "The bounds of `scan` and `count` can be empty"],
  [/^node_server --zone empty$/, "An empty `--zone` is no zone"],
  [/^(scan|count) --(from|to) unusable$| --(prefix|tenant) unusable$/, "Any text is a valid prefix, bound or tenant"],
  [/^(serve)? --cluster-file unusable$/, "A coordinator creates its `--cluster-file`"],
  [/^node_server --(data-dir|log-file) unusable$/, "a node its `--data-dir` and `--log-file`"],
  [/^restore --into unusable$/, "`restore` the directory of `--into`"],
  [/ --host unusable$/, "A server exits with status 1 if it cannot listen there"],
  [/^node_server --(tls-\w+|(read-)?token-file) unusable$/, "a node that cannot read its secrets"],
  [/ --join repeated$/, "`--join` collects its values"],
];

function hasMeaning(name: string): boolean {
  return MEANINGS.some(([cases]) => cases.test(name));
}

test("the manual has each exception", () => {
  const manual = fs.readFileSync(new URL("../../../docs/reference/operations.md", import.meta.url), "utf8");
  expect(MEANINGS.map(([, words]) => words).filter((words) => !manual.includes(words))).toEqual([]);
});

type Mistake = readonly [kind: string, words: readonly string[]];

/** @param others Options that can follow it. */
function mistakesWith(flag: string, value: "none" | "optional" | "required", others: readonly string[]): Mistake[] {
  if (value === "none") return ["", "false"].map((text) => ["with a value", [`${flag}=${text}`]]);
  const missing = [[], ["--"], ...others.map((other) => other.split(" "))];
  return [
    ["empty", [flag, ""]],
    ["empty", [`${flag}=`]],
    ["unusable", [flag, UNUSABLE]],
    ...(value === "optional" ? [] : missing).map((next): Mistake => ["missing", [flag, ...next]]),
  ];
}

describe("a shell command", () => {
  useUsers();
  /** The words before an option, if the command's first example does not reach that option. */
  let lines: Readonly<Record<string, string>>;
  let clusterFile: string;

  beforeAll(async () => {
    await users.prepare();
    await users.insert(ANN);
    const { backups } = await backUp();
    const redis = `import rediss://127.0.0.1:${await freePort()}`;
    clusterFile = path.join(folder, "data", "up", "cluster.json");
    lines = {
      "put --file": "put apple",
      "del --prefix": "del --yes",
      scan: "scan orders:ann~",
      "stream read": "stream read chat --no-wait",
      records: "records users list",
      "records --prefix": "records users delete 1",
      "records --tenant": "records users delete 1",
      "records --encoding": "records users import -",
      "records --from": "records users restore 1",
      "records --at": `records users restore 1 --from ${backups}`,
      restore: `restore ${backups} --at now`,
      "restore --at": `restore ${backups}`,
      "import --from-password-file": redis,
      "import --from-tls-ca": redis,
      "import --from-tls-cert": `${redis} --from-tls-key ${clusterFile}`,
      "import --from-tls-key": `${redis} --from-tls-cert ${clusterFile}`,
    };
  });

  async function runAsTyped(argv: readonly string[]): Promise<{ readonly status: unknown; readonly errors: string }> {
    const outcome = parsed(() => parseInvocation(["--cluster-file", clusterFile, ...argv]));
    if (!("result" in outcome)) return outcome;
    const { connect, client, directories } = shellOptions(outcome.result.flags);
    const options = { connect, ...(client && { client }), ...(directories && { directories }) };
    const { status, output, errors } = await runWords(outcome.result.words, {
      ...options,
      loadSchema,
    });
    return { status, errors: errors + output };
  }

  const stored = async (): Promise<string[]> =>
    (await toArray(kv.scan({ values: true }))).map(({ key, version }) => `${key} ${version}`).sort();

  function casesOf({ name, examples }: CommandSpec, option: OptionSpec): (readonly [name: string, argv: string[]])[] {
    const flag = `--${option.name}`;
    const line = lines[`${name} ${flag}`] ?? lines[name] ?? (examples[0] ?? name).replace(new RegExp(` ${flag}.*`), "");
    const value = option.value === undefined ? "none" : option.implied === undefined ? "required" : "optional";
    const repeated: Mistake[] = value === "none" ? [] : [["repeated", [flag, "1", flag, "2"]]];
    // The program takes `--json` away before the shell's parser sees the words.
    return [...mistakesWith(flag, value, ["--dry-run", "--json", "--json all"]), ...repeated].map(([kind, words]) => [
      `${name} ${flag} ${kind}`,
      [...line.split(" "), ...words],
    ]);
  }

  test.each(COMMANDS.filter(({ name }) => !isProgramCommand(name)))("$name", async (command) => {
    await kv.put("apple", "1");
    await users.insert({ ...ANN, age: 31 });
    const before = await stored();
    const wrong: string[] = [];
    for (const option of [...(command.options ?? []), JSON_OPTION])
      for (const [name, argv] of casesOf(command, option)) {
        if (hasMeaning(name)) continue;
        const { status, errors } = await runAsTyped(argv);
        // A refusal for another reason would prove nothing.
        const causes = name.endsWith("unusable") ? [UNUSABLE, option.name, option.value] : [`--${option.name}`];
        const isNamed = causes.some((cause) => errors.toLowerCase().includes(cause ?? option.name));
        const isOnce = !name.endsWith("repeated") || errors.includes("twice");
        if (status !== 2 || !isNamed || !isOnce) wrong.push(`${JSON.stringify(argv)}: ${String(status)} ${errors}`);
      }
    expect(wrong).toEqual([]);
    expect(await stored()).toEqual(before);
  });

  test("takes a value that looks like an option, after = or in quotes, and the same value twice", async () => {
    await kv.putMany(["--a", "--b", "--c", "p~--d", "p~e"].map((key) => [key, "1"]));
    expect((await runAsTyped(["del", "--prefix=--a", "--yes"])).status).toBe(0);
    expect((await runAsTyped(["del", "--prefix=--b", "--prefix=--b", "--yes", "--yes"])).status).toBe(0);
    const { connect } = shellOptions(parseInvocation(["shell", "--cluster-file", clusterFile]).flags);
    expect((await runLines(['del --prefix "--c" --yes'], { connect })).status).toBe(0);
    expect(await toArray(kv.scan({ prefix: "--" }))).toEqual([]);
    expect(await runAsTyped(["count", "p~", "--from", "", "--to=--e"])).toEqual({ status: 0, errors: "1\n" });
    expect(await runAsTyped(["count", "p~", "--to", ""])).toEqual({ status: 0, errors: "0\n" });
  });

  test.each(COMMANDS.filter(({ args }) => args[0]?.kind === "file"))(
    "$name refuses an empty path",
    async ({ name }) => {
      expect(await runAsTyped([name, ""])).toMatchObject({ status: 2, errors: expect.stringContaining("is empty") });
    },
  );
});

interface Program {
  readonly name: string;
  readonly options: readonly Option[];
  readonly parse: (words: readonly string[]) => unknown;
}

const PROGRAMS: readonly Program[] = [
  ...["", ...PROGRAM_COMMAND_NAMES].filter(isProgramCommand).map((name) => ({
    name,
    options: optionsOf(name),
    parse: (words: readonly string[]) => parseInvocation([...(name === "" ? [] : [name]), ...words]).flags,
  })),
  { name: "put", options: optionsOf("shell"), parse: (words) => parseInvocation(["put", "a", "1", ...words]).flags },
  { name: "node_server", options: buildCommand().options, parse: (words) => parseConfig(["5001", ...words]) },
];

/** Whether a second value would choose another store, and not override a server's setting. */
function namesStore({ name }: Program, { long }: Option): boolean {
  return long === "--connect" || long === "--to" || (long === "--cluster-file" && !["", "serve"].includes(name));
}

test.each(PROGRAMS)("the program's command $name", (program) => {
  const wrong: string[] = [];
  const outcomeOf = (words: readonly string[]): string => JSON.stringify(parsed(() => program.parse(words)));
  for (const option of program.options.filter(({ hidden, long }) => !hidden && long !== "--version")) {
    const flag = option.long ?? "";
    const value = option.required ? "required" : option.optional ? "optional" : "none";
    for (const [kind, words] of mistakesWith(flag, value, ["--insecure", "--misspelt"])) {
      if (`${program.name} ${flag} ${kind}` === "recover --cluster-file unusable") continue; // see below
      const isRefused = outcomeOf(words).startsWith('{"status":2,');
      if (isRefused === hasMeaning(`${program.name} ${flag} ${kind}`)) wrong.push(JSON.stringify(words));
    }
    if (value === "none" || hasMeaning(`${program.name} ${flag} repeated`)) continue;
    const [first, last] =
      flag === "--keep" ? ["1d", "2d"] : flag === "--election-timeout" ? ["5000", "6000"] : ["1", "2"];
    const outcome = outcomeOf([flag, first, flag, last]);
    if (namesStore(program, option) ? !/^{"status":2,.* twice/.test(outcome) : outcome !== outcomeOf([flag, last]))
      wrong.push(`${flag} twice: ${outcome}`);
  }
  expect(wrong).toEqual([]);
});

test("recover refuses a missing cluster file with advice of its own", async () => {
  const { flags } = parseInvocation(["recover", "--cluster-file", UNUSABLE]);
  await expect(recover(flags, ["--unsafe"])).rejects.toMatchObject({ code: "BAD_REQUEST" });
});
