// The wrappers and extensions that compile with the types of a release compile with today's.
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { compile } from "../../clients/compile.ts";
import { BROKEN_TYPE_FORMS } from "../../compatibility/differences.ts";
import { buildProgram } from "../../support/processes/node-process.ts";
import { hasReleases, RELEASES } from "../../support/processes/release.ts";
import { type Form, formsOf } from "./type-forms.ts";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));
const COMMITS: readonly string[] = Object.values(RELEASES);
const SOURCES = ["coordinator", "shared", "storage-node", "package.json", "tsconfig.json", "tsconfig.build.json"];

beforeAll(() => buildProgram());

test.skipIf(!hasReleases()).for(COMMITS.slice(COMMITS.indexOf(RELEASES.tenth)))("the forms of %s compile", (commit) => {
  const release = declarationsOf(commit);
  const { imports, methods, interfaces, forms } = formsOf(release);
  const invalid = refusedBy(release, imports, forms);
  const valid = forms.filter((form) => !invalid.has(form));

  const names = valid.map(({ name }) => name);
  expect(methods).toEqual(expect.arrayContaining(["connect", "KvClient.put", "TenantRecords.list", "KeyvStore.get"]));
  expect(methods.filter((method) => !names.some((name) => name.includes(` of ${method} `)))).toEqual([]);
  expect(interfaces.filter((base) => !names.includes(`an interface extends ${base}`))).toEqual([]);

  const broken = new Set([...refusedBy(ROOT, imports, valid)].map(({ name }) => name));
  expect([...broken].toSorted()).toEqual(BROKEN_TYPE_FORMS[commit]?.toSorted() ?? []);
});

/** @returns the folder of a package that has only its types */
function declarationsOf(commit: string): string {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-declarations-"));
  onTestFinished(() => fs.rmSync(folder, { recursive: true, force: true }));
  const archive = execFileSync("git", ["archive", commit, ...SOURCES], { cwd: ROOT, maxBuffer: 64 * 1024 * 1024 });
  execFileSync("tar", ["-x", "-C", folder], { input: archive });
  fs.symlinkSync(path.join(ROOT, "node_modules"), path.join(folder, "node_modules"));
  const compiler = path.join(ROOT, "node_modules/typescript/bin/tsc");
  const options = ["-p", "tsconfig.build.json", "--noCheck", "--emitDeclarationOnly"];
  execFileSync(process.execPath, [compiler, ...options], { cwd: folder });
  return folder;
}

function refusedBy(holdfast: string, imports: string, forms: readonly Form[]): Set<Form> {
  const errors = compile({ forms: [imports, ...forms.map(({ line }) => line)].join("\n") }, {}, holdfast);
  const refused = new Set<Form>();
  for (const error of errors.match(/^\S.*/gm) ?? []) {
    // After an error of syntax, TS1000 to TS1999, the compiler checks no types.
    const form = forms[Number(/^forms\.mts\((\d+),\d+\): error TS(?!1\d{3}:)/.exec(error)?.[1]) - 2];
    refused.add(form ?? expect.unreachable(error));
  }
  return refused;
}
