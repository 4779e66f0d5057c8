// Applies the rules of support/tidy-rules.ts to all files of the repository. Each rule is also
// applied to a bad and a good sample, because a rule that cannot fail is useless.

import fs from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { describe, expect, test } from "vitest";
import { codeOnly, importsOf, type SourceFile, withoutComments } from "./support/source-text.ts";
import { RULES } from "./support/tidy-rules.ts";

const ROOT = fileURLToPath(new URL("../", import.meta.url));
/** Folders that are not in the repository. */
const SKIPPED = new Set(["node_modules", "dist", "data", "coverage", ".git"]);

function readTree(folder = ""): SourceFile[] {
  return fs.readdirSync(path.join(ROOT, folder), { withFileTypes: true }).flatMap((entry) => {
    if (SKIPPED.has(entry.name)) return [];
    const file = folder === "" ? entry.name : `${folder}/${entry.name}`;
    if (entry.isDirectory()) return readTree(file);
    if (!entry.isFile()) return [];
    const text = fs.readFileSync(path.join(ROOT, file), "utf8");
    return text.includes("\0") ? [] : [{ path: file, text }]; // binary
  });
}

describe("the repository", () => {
  const files = readTree();

  test("was read completely", () => {
    expect(files.map((file) => file.path)).toEqual(expect.arrayContaining(["package.json", "runtime", ".ci/run"]));
    expect(files.filter((file) => file.path.startsWith("shared/")).length).toBeGreaterThan(5);
  });

  test.each(Object.entries(RULES))("%s", (_name, rule) => {
    expect(rule(files)).toEqual([]);
  });
});

/** These are split, so that this file passes the rules. */
const LATER = "TO" + "DO";
const SLASH = "/";

interface Sample {
  readonly bad: readonly SourceFile[];
  readonly complaints: number;
  readonly good: readonly SourceFile[];
}

const file = (at: string, text: string): SourceFile => ({ path: at, text });

const SAMPLES: Record<keyof typeof RULES, Sample> = {
  importsPointOneWay: {
    bad: [
      file("coordinator/a.ts", 'import { x } from "../storage-node/x.ts";'),
      file("storage-node/b.ts", 'import type { x } from "../coordinator/x.ts";'),
      file("shared/c.ts", 'export { x } from "../coordinator/x.ts";'),
      file("shared/d.ts", 'const x = await import("../test/support/x.ts");'),
    ],
    complaints: 4,
    good: [
      file("coordinator/a.ts", 'import { x } from "../shared/x.ts";\nimport { y } from "./ring/y.ts";'),
      file("test/b.test.ts", 'import { x } from "../coordinator/x.ts";'),
    ],
  },
  clientsStayOutside: {
    bad: [
      file("coordinator/redis/a.ts", 'import { x } from "../core/x.ts";'),
      file("coordinator/shell/io/b.ts", 'import type { x } from "../../server/x.ts";'),
      file("coordinator/backup/c.ts", 'import { x } from "../core/watch/x.ts";'),
    ],
    complaints: 3,
    good: [
      file("coordinator/redis/a.ts", 'import { x } from "./server.ts";'),
      file("coordinator/http/b.ts", 'import { x } from "../core/x.ts";'),
    ],
  },
  noImportRunsUpwards: {
    bad: [
      file("coordinator/embedded/a.ts", 'import type { x } from "../shell/x.ts";'),
      file("coordinator/shell/io/b.ts", 'await import("../../cli/x.ts");'),
      file("storage-node/engine/c.ts", 'import { x } from "../server.ts";'),
      file("shared/d.ts", 'import { x } from "./model/x.ts";'),
      file("coordinator/new/e.ts", ""),
      file("shared/client/connection/f.ts", 'import { x } from "../requests/x.ts";'),
      file("shared/client/collections/store/g.ts", 'import { x } from "../writes/x.ts";'),
    ],
    complaints: 7,
    good: [file("coordinator/shell/a.ts", 'import { x } from "../backup/x.ts";')],
  },
  citedFilesExist: {
    bad: [file("shared/net/a.ts", "// See gone.ts."), file("README.md", "It is in `client/a.ts`.")],
    complaints: 2,
    good: [file("shared/net/a.ts", '// See ../net/a.ts.\nconst name = "gone.ts";'), file("README.md", "`a.ts`")],
  },
  noBarrels: {
    bad: [
      file("shared/index.ts", "export const a = 1;"),
      file("shared/all.ts", 'export * from "./a.ts";'),
      file("shared/some.ts", '// Passes on.\nexport { a } from "./a.ts";\nexport type { B } from "./b.ts";'),
    ],
    complaints: 3,
    good: [file("shared/a.ts", 'import { b } from "./b.ts";\nexport const a = b;')],
  },
  librariesHaveOneHome: {
    bad: [
      file("storage-node/engine/wal.ts", 'import { open } from "lmdb";'),
      file("coordinator/main.ts", 'import ndjson from "ndjson";'),
    ],
    complaints: 2,
    good: [
      file("storage-node/engine/table/table.ts", 'import { open } from "lmdb";'),
      file("shared/net/connection.ts", 'import ndjson from "ndjson";'),
    ],
  },
  nothingLeftForLater: {
    bad: [file("README.md", `Text\n${LATER} write this`), file("shared/a.ts", `// ${LATER}: later`)],
    complaints: 2,
    good: [file("shared/a.ts", "// METHODOLOGY")],
  },
  noMachinePaths: {
    bad: [
      file("README.md", `cd ${SLASH}home/somebody/holdfast`),
      file("shared/a.ts", `const a = "${SLASH}Users/somebody";`),
      file("test/b.ts", `const b = "C:\\Windows";`),
      file("deploy/x.service", `ExecStart=${SLASH}tmp/x`),
    ],
    complaints: 4,
    good: [file("README.md", `--data-dir data/node, ~/work/x, https://x.org${SLASH}home/page`)],
  },
  noRegistryHosts: {
    bad: [file(".npmrc", `registry=https://registry.npm${"js.org"}`)],
    complaints: 1,
    good: [file(".npmrc", "save-exact=true")],
  },
  noSwitchesForTests: {
    bad: [
      file("coordinator/core/a.ts", 'if (epoch.disabledRules.has("C5")) return;\nif (this.#isOff("T1")) return;'),
      file("shared/b.ts", "export let SLOTS = 4096;\nexport function simulateSlots() {}"),
      file("storage-node/c.ts", '// Public, so that a test can plant a bug.\nif (process.env["VITEST"]) return;'),
    ],
    complaints: 6,
    good: [
      file("shared/a.ts", "// The simulator runs it too.\nexport const SLOTS = 4096; // C5\nconst isOffline = true;"),
      file("test/b.ts", 'export let slots = 8;\nisOff("Q1");'),
    ],
  },
  statCallsHaveOneHome: {
    bad: [
      file("shared/net/a.ts", 'import {\n  fstatSync,\n  openSync,\n  rmSync as remove,\n} from "node:fs";'),
      file("coordinator/cli/b.ts", 'import fs from "node:fs";\nfs.readFileSync(file);'),
    ],
    complaints: 3,
    good: [
      file("shared/net/a.ts", 'import { statfsSync } from "node:fs";\nimport { statSync } from "./stat-calls.ts";'),
      file("test/b.ts", 'import { statSync } from "node:fs";'),
    ],
  },
  testsShareTheirHelpers: {
    bad: [
      file("test/a.test.ts", "const seed = Date.now() % 1_000;\nasync function until() {}"),
      file("test/b.test.ts", "await connect(address, { timeoutMs: 30_000 });"),
      file("test/c.test.ts", 'test("damages", { timeout: 0 }, damage);'),
    ],
    complaints: 4,
    good: [
      file("test/a.test.ts", 'await connect(address, { timeoutMs: 50 });\nrun("open(d, { timeoutMs: 60_000 })");'),
      file("test/support/polling.ts", "export async function until() {}"),
      file("test/chaos/main.ts", "const seed = Date.now() % 1_000;"),
    ],
  },
  everyFileHasAHeader: {
    bad: [file("shared/a.ts", "export const a = 1;"), file("test/support/b.ts", "\n// late")],
    complaints: 2,
    good: [
      file("shared/a.ts", "// Why."),
      file("shared/b.ts", "/** Why. */"),
      file("test/x.test.ts", "test()"),
      file("test/y.mjs", "#!/usr/bin/env node\n// Why."),
    ],
  },
  errorCodesAreUsed: {
    bad: [
      file(
        "shared/errors.ts",
        'export const ERRORS = {\n  FENCED: definite(false, 503, "over"),\n  SHED: {\n    http: 429,\n  },\n};',
      ),
      file("storage-node/core/a.ts", 'throw new KvError("FENCED"); // SHED'),
    ],
    complaints: 1,
    good: [
      file("shared/errors.ts", "export const ERRORS = {\n  FENCED: definite(false, 503, 'over'),\n};"),
      file("storage-node/core/a.ts", 'throw new KvError("FENCED");'),
    ],
  },
  errorsCarryData: {
    bad: [
      file("shared/a.ts", "error.message.startsWith(NO_TOKEN);"),
      file("shared/b.ts", "FULL.test((error as Error).message);"),
      file("shared/c.ts", "if (error.message === CLOSED) return;"),
      file("storage-node/d.ts", 'text.replace(/has lost/, "have lost");'),
      file("coordinator/e.js", "/ is down/.test(text);"),
      file("shared/errors.ts", ""),
    ],
    complaints: 6,
    good: [
      file("shared/a.ts", 'if (error.details["reason"] === "overflow") log(`failed: ${error.message}`);'),
      file("shared/errors.ts", "pattern.test(message);"),
      file("test/b.ts", 'error.message.includes("x");'),
    ],
  },
  lockfileNamesNoSource: {
    bad: [file("package-lock.json", '{ "resolved": "https://example.org/x.tgz" }')],
    complaints: 1,
    good: [file("package-lock.json", '{ "version": "1.0.0" }')],
  },
};

describe("each rule", () => {
  test.each(Object.entries(RULES))("%s refuses a bad sample and accepts a good one", (name, rule) => {
    const sample = SAMPLES[name];
    expect(sample, "every rule needs samples").toBeDefined();
    expect(rule(sample?.bad ?? [])).toHaveLength(sample?.complaints ?? -1);
    expect(rule(sample?.good ?? [])).toEqual([]);
  });
});

describe("reading source text", () => {
  test("quotes in comments and slashes in strings have no meaning", () => {
    expect(withoutComments(`// don't\nconst a = "http://x"; /* it's */ b`)).toBe(
      `        \nconst a = "http://x";            b`,
    );
  });

  test("strings are removed, but not the expressions in templates", () => {
    const text = 'f("Date", `now ${Date} Date ${{ a: `${Date}` }} Date`, x)';
    expect(codeOnly(text).replace(/ +/g, " ")).toBe("f( , ` ${Date} ${{ a: `${Date}` }} `, x)");
    expect(codeOnly('s.replace(/"/g, Date)').includes("Date")).toBe(true);
  });

  test("all forms of imports are found", () => {
    const text =
      'import {\n  a,\n  b,\n} from "./a.ts";\nimport "./b.ts";\nexport { c } from "../c.ts";\nawait import("d");';
    expect(importsOf(file("shared/net/x.ts", text)).map(({ target }) => target)).toEqual([
      "shared/net/a.ts",
      "shared/net/b.ts",
      "shared/c.ts",
      "d",
    ]);
  });
});
