// `npm run test:bullmq` downloads BullMQ's own tests, and runs them on our backend. Exit status 0:
// every failure is in known-failures.txt. 1: there is a new failure, or no test has run. 2: usage
// error, or the download failed.
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import path from "node:path";
import { parseArgs } from "node:util";
import { download, type Suite } from "./download.ts";
import { runSuite, type Selection } from "./run-suite.ts";
import { judge, parseKnownFailures } from "./verdict.ts";

const REPOSITORY = "https://github.com/taskforcesh/bullmq.git";
const { version: PINNED } = createRequire(import.meta.url)("bullmq/package.json") as { version: string };
const USAGE = `usage: npm run test:bullmq -- [options] [part of a file name ...]
  -t <pattern>         only tests whose name matches
  --version <x.y.z>    the version of BullMQ. Default: ${PINNED}
  --tag <tag>          the tag to take the tests from. Default: that of the version
  --source <git>       URL or folder of the repository. Default: ${REPOSITORY}
`;

/** @param argv Arguments without the program's name. */
export async function main(argv: string[]): Promise<void> {
  const flags = parse(argv);
  if (flags === undefined) return refuse(USAGE);
  const known = parseKnownFailures(readFileSync(new URL("known-failures.txt", import.meta.url), "utf8"));
  let folder: string;
  try {
    folder = download(flags);
  } catch (error) {
    return refuse(`${(error as Error).message}\nCheck --source, --tag and --version.\n`);
  }
  process.stderr.write(`The tests of ${flags.tag} on BullMQ ${flags.version}, in ${folder}\n`);
  const { isClean, lines } = judge(await runSuite(folder, flags), known);
  process.stdout.write(`${lines.join("\n")}\n`);
  process.exitCode = isClean ? 0 : 1;
}

function refuse(message: string): void {
  process.stderr.write(message);
  process.exitCode = 2;
}

/** Returns undefined if the arguments are invalid. */
function parse(argv: string[]): (Suite & Selection) | undefined {
  const text = { type: "string" } as const;
  try {
    const { values, positionals: files } = parseArgs({
      args: argv,
      allowPositionals: true,
      options: { source: text, version: text, tag: text, pattern: { ...text, short: "t" } },
    });
    const { source = REPOSITORY, version = PINNED, tag = `v${version}` } = values;
    // Both become part of a folder's name.
    if (!/^\d+\.\d+\.\d+$/.test(version) || !/^\w[\w.-]*$/.test(tag)) return undefined;
    const pattern = values.pattern === undefined ? undefined : new RegExp(values.pattern);
    return { source: existsSync(source) ? path.resolve(source) : source, version, tag, files, pattern };
  } catch {
    return undefined; // an unknown flag, or an invalid pattern
  }
}
