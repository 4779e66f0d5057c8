// Rules for all files of the repository that the linter cannot check. Each is a function from files
// to complaints.
//
// tidy.test.ts applies them to the repository, and also to bad samples, which shows that each rule
// can fail.

import { messageReaders } from "./message-readers.ts";
import { codeOnly, importsOf, type SourceFile, withoutComments } from "./source-text.ts";

export type Rule = (files: readonly SourceFile[]) => string[];

const OURS = ["shared", "storage-node", "coordinator"];

const isTypeScript = (file: SourceFile): boolean => file.path.endsWith(".ts");
const isScript = (file: SourceFile): boolean => /\.(?:ts|mjs|js)$/.test(file.path);
const isOurs = (file: SourceFile): boolean => isTypeScript(file) && OURS.includes(topOf(file.path));
const topOf = (path: string): string => path.split("/")[0] ?? "";

/**
 * `holdfast/testing` and `holdfast/embedded` run coordinators and storage nodes in one process, and
 * `verify` and `compact` open the files of a node.
 */
const BOTH_HALVES = /^coordinator\/(?:testing\/test-cluster\.ts$|embedded\/|cli\/data-directories\.ts$)/;

/** The two programs may import `shared`, and nothing from each other. */
export const importsPointOneWay: Rule = (files) =>
  files.filter(isOurs).flatMap((file) => {
    const allowed = BOTH_HALVES.test(file.path) ? OURS : [topOf(file.path), "shared"];
    const wrong = importsOf(file).filter(
      ({ specifier, target }) => specifier.startsWith(".") && !allowed.includes(topOf(target)),
    );
    return wrong.map(({ target }) => `${file.path}: imports ${target}, which is not ${allowed.join(" or ")}`);
  });

/** The Redis port, the shell and the backup use the cluster as any other client does. */
export const clientsStayOutside: Rule = (files) =>
  files
    .filter((file) => isOurs(file) && /^coordinator\/(?:redis|shell|backup|records)\//.test(file.path))
    .flatMap((file) =>
      importsOf(file)
        .filter(({ target }) => /^coordinator\/(?:core|server|embedded)\//.test(target))
        .map(({ target }) => `${file.path}: imports ${target}, although it is a client of the cluster`),
    );

/** The folders of each part, from the bottom up. `.` stands for the files beside them. */
const LAYERS: Readonly<Record<string, readonly string[]>> = {
  shared: [".", "model metrics protocol", "net process", "client", "adapters"],
  "shared/client": [
    "context warnings",
    "values",
    "waits",
    "connection",
    "requests",
    "locks",
    "watches",
    "streams",
    "transactions",
    "collections",
    "live-query",
    ".",
    "embedded",
  ],
  "shared/client/collections": ["model", "values", "store", "queries", "live", "writes", "upkeep", "."],
  "storage-node": ["engine", "core", "."],
  coordinator: [
    "diagnosis",
    "core",
    "server",
    "records",
    "backup",
    "redis",
    "http",
    "embedded",
    "testing",
    "shell",
    "cli",
    ".",
  ],
};

function layerOf(part: string, path: string): number {
  const [folder = "", ...rest] = path.slice(part.length + 1).split("/");
  return LAYERS[part]?.findIndex((layer) => layer.split(" ").includes(rest.length > 0 ? folder : ".")) ?? -1;
}

function upwardImports(part: string, file: SourceFile): string[] {
  if (!file.path.startsWith(`${part}/`)) return [];
  const layer = layerOf(part, file.path);
  if (layer < 0) return [`${file.path}: its folder is missing in LAYERS`];
  return importsOf(file)
    .filter(({ target }) => target.startsWith(`${part}/`) && layerOf(part, target) > layer)
    .map(({ target }) => `${file.path}: imports ${target}, which is in a layer above it`);
}

/** A file imports only from its own layer and from those below it. */
export const noImportRunsUpwards: Rule = (files) =>
  files.filter(isOurs).flatMap((file) => Object.keys(LAYERS).flatMap((part) => upwardImports(part, file)));

const COMMENT_LINE = /^\s*(?:\/\/|\/?\*)/;
const CITED_FILE = /(?<![\w/.*>-])[\w./-]*\w(?<!\.d)\.ts\b/g;

/** A source file that a comment or a page cites exists. A citation may be the end of its path. */
export const citedFilesExist: Rule = (files) => {
  const exists = (cited: string): boolean => {
    const end = `/${cited.replace(/^(?:\.\.?\/)+/, "")}`;
    return files.some(({ path }) => `/${path}`.endsWith(end));
  };
  return files.flatMap((file) => {
    const lines = file.text.split("\n");
    const prose = file.path.endsWith(".md") ? lines : lines.filter((line) => isScript(file) && COMMENT_LINE.test(line));
    const cited = prose.flatMap((line) => line.match(CITED_FILE) ?? []);
    return cited.filter((name) => !exists(name)).map((name) => `${file.path}: cites ${name}, which does not exist`);
  });
};

/** No index files, and no files that only re-export. */
export const noBarrels: Rule = (files) =>
  files.filter(isTypeScript).flatMap((file) => {
    const code = withoutComments(file.text);
    const complaints: string[] = [];
    if (/(?:^|\/)index\.ts$/.test(file.path))
      complaints.push(`${file.path}: is an index file. Name it after its content`);
    if (/^\s*export\s*\*/m.test(code)) complaints.push(`${file.path}: export *`);
    const rest = code.replace(/(?:export|import)\s+(?:type\s+)?\{[^}]*\}\s*from\s*["'][^"']*["'];?/g, "");
    if (code.trim() !== "" && rest.trim() === "") complaints.push(`${file.path}: only re-exports other modules`);
    return complaints;
  });

/** Only one place needs to know the quirks of lmdb, ndjson and the packages for HTTP. */
export const librariesHaveOneHome: Rule = (files) =>
  files.filter(isOurs).flatMap((file) => {
    const wrong = importsOf(file).filter(
      ({ specifier }) =>
        (specifier === "lmdb" && file.path !== "storage-node/engine/table/table.ts") ||
        (specifier === "ndjson" && !file.path.startsWith("shared/net/")) ||
        (/^(?:fastify|ajv)\b/.test(specifier) && !file.path.startsWith("coordinator/http/")),
    );
    return wrong.map(({ specifier }) => `${file.path}: imports ${specifier}, which only one place may do`);
  });

/** The words are split here, so that this file passes. */
export const nothingLeftForLater: Rule = (files) => {
  const words = new RegExp(`\\b(?:${["TO" + "DO", "FIX" + "ME", "XX" + "X"].join("|")})\\b`);
  return matchingLines(files, words, "marks unfinished work");
};

/** No absolute paths that only exist on one machine. */
export const noMachinePaths: Rule = (files) => {
  const folders = ["home", "Users", "root", "work", "tmp"].join("|");
  return matchingLines(
    files,
    new RegExp(`(?<![\\w.~)\\]}*-])/(?:${folders})/[\\w.-]|\\b[A-Z]:\\\\\\w`),
    "is a path on one machine",
  );
};

/** No hosts of package registries. npm knows which one to use. */
export const noRegistryHosts: Rule = (files) => {
  const hosts = ["registry\\.np" + "mjs\\.org", "registry\\.yarn" + "pkg\\.com", "npm\\.pkg\\.git" + "hub\\.com"];
  return matchingLines(files, new RegExp(hosts.join("|")), "names a package registry");
};

/**
 * The programs have no planted bugs, no constants that tests set, and do not ask whether a test
 * runs them. test/simulation/mutants/table.ts adds what tests need.
 */
export const noSwitchesForTests: Rule = (files) =>
  matchingLines(
    files.filter((file) => isScript(file) && OURS.includes(topOf(file.path))),
    /[dD]isabledRules|\bisOff\(|\bexport let\b|\bsimulate[A-Z]\w*|\bVITEST\w*|\b[pP]lant(?:ed| a)? bugs?\b/,
    "is a switch for tests. Add a row to test/simulation/mutants/rows/ instead",
  );

const STAT_CALLS_HOME = "shared/process/stat-calls.ts";
const STAT_CALL = /\b(?:[fl]?statSync|readFileSync|rmSync)\b/g;

/** Node's own versions break the imports of linked packages after a pipe or a socket. */
export const statCallsHaveOneHome: Rule = (files) =>
  files
    .filter((file) => isOurs(file) && file.path !== STAT_CALLS_HOME && file.text.includes('fs"'))
    .flatMap((file) => {
      const imports = withoutComments(file.text).match(/import \{[^}]*\} from "(?:node:)?fs"/g) ?? [];
      const members = codeOnly(file.text).match(/\bfs\.\w+/g) ?? [];
      const calls = [...imports, ...members].join().match(STAT_CALL) ?? [];
      return calls.map((call) => `${file.path}: import ${call} from ${STAT_CALLS_HOME}`);
    });

/** Programs with a command line draw their own seeds, and the benchmark has its own timeouts. */
const isTest = (file: SourceFile): boolean =>
  isTypeScript(file) && /^test\/(?!bench\/|tidy\.test\.ts$|.*\/main\.ts$)/.test(file.path);

/** Each of these has one home in test/support/. */
const OWN_HELPERS = [
  ["SEED", "seed.ts", /\bMath\.random\(|\bDate\.now\(\) %|\brandomInt\(/],
  ["until", "polling.ts", /\bfunction (?:until|soon)\b|\bvi\.wait(?:For|Until)\(/],
  ["PATIENT", "patient.ts", /\b(?:connect|open|openSession)\(.*\btimeoutMs: \d\d_000|\bconst PATIENT\b/],
  ["sizedBy", "long.ts", /\btimeout: (?:0|Infinity)\b/],
] as const;

export const testsShareTheirHelpers: Rule = (files) =>
  OWN_HELPERS.flatMap(([helper, home, pattern]) => {
    const others = files.filter((file) => isTest(file) && file.path !== `test/support/${home}`);
    // Programs in strings run in other processes, and cannot import the helpers.
    const code = others.map(({ path, text }) => ({ path, text: codeOnly(text) }));
    return matchingLines(code, pattern, `does the job of a helper: use ${helper} of test/support/${home}`);
  });

function matchingLines(files: readonly SourceFile[], pattern: RegExp, complaint: string): string[] {
  return files.flatMap((file) =>
    file.text.split("\n").flatMap((line, index) => {
      const found = pattern.exec(line);
      return found === null ? [] : [`${file.path}:${index + 1}: "${found[0]}" ${complaint}`];
    }),
  );
}

/** Every file begins with a comment that says what it does. Test files have names for that. */
export const everyFileHasAHeader: Rule = (files) =>
  files
    .filter((file) => isScript(file) && !file.path.endsWith(".test.ts"))
    .filter((file) => !/^(?:#![^\n]*\n)?(?:\/\/ ?\S|\/\*)/.test(file.text))
    .map((file) => `${file.path}: does not begin with a comment that says what it does`);

const ERROR_TABLE = "shared/errors.ts";

/** Every error code is used by one of the programs. */
export const errorCodesAreUsed: Rule = (files) => {
  const table = files.find((file) => file.path === ERROR_TABLE);
  if (table === undefined) return [];
  const codes = [...withoutComments(table.text).matchAll(/^ {2}([A-Z][A-Z0-9_]+):/gm)].map((match) => match[1] ?? "");
  const sources = files
    .filter((file) => isOurs(file) && file.path !== ERROR_TABLE)
    .map((file) => withoutComments(file.text));
  const used = new Set(sources.flatMap((text) => text.match(/\b[A-Z][A-Z0-9_]+\b/g) ?? []));
  if (codes.length === 0) return [`${ERROR_TABLE}: no codes found in it`];
  return codes.filter((code) => !used.has(code)).map((code) => `${ERROR_TABLE}: ${code} is never used`);
};

export const errorsCarryData: Rule = (files) =>
  files.filter((file) => isScript(file) && OURS.includes(topOf(file.path))).flatMap(messageReaders);

/** The lockfile does not say from which registry packages come. */
export const lockfileNamesNoSource: Rule = (files) =>
  files
    .filter((file) => file.path === "package-lock.json" && /"resolved"\s*:/.test(file.text))
    .map((file) => `${file.path}: has "resolved" fields; npm leaves them out with the .npmrc of this repository`);

/** tidy.test.ts shows the rules under these names. */
export const RULES: Readonly<Record<string, Rule>> = {
  importsPointOneWay,
  clientsStayOutside,
  noImportRunsUpwards,
  citedFilesExist,
  noBarrels,
  librariesHaveOneHome,
  nothingLeftForLater,
  noMachinePaths,
  noRegistryHosts,
  noSwitchesForTests,
  statCallsHaveOneHome,
  testsShareTheirHelpers,
  everyFileHasAHeader,
  errorCodesAreUsed,
  errorsCarryData,
  lockfileNamesNoSource,
};
