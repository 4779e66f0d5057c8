// Compares the reference's table of environment variables with those that the product reads.
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { type SourceFile, withoutComments } from "../../support/source-text.ts";
import { readSources } from "../sources.ts";

const ROOT = path.join(import.meta.dirname, "../../..");

/** `process.env`, or a parameter that stands for it. */
const ENVIRONMENT = String.raw`(?<![\w/-])(?:env|environment)`;
const PROPERTY = new RegExp(String.raw`${ENVIRONMENT}(?:\??\.|(?:\?\.)?\[")(\w+)`, "g");
const DESTRUCTURING = new RegExp(String.raw`\{([^{}]*)\} = (?:process\.)?${ENVIRONMENT}\b`, "g");
const COMPUTED_PROPERTY = new RegExp(String.raw`${ENVIRONMENT}(?:\?\.)?\[(?!")`);
/** `$NAME` or `${NAME}`. The scripts' own variables are in lower case. */
const EXPANSION = /(?<=\$\{?)[A-Z][A-Z\d_]+/g;

function read(file: string): SourceFile {
  return { path: file, text: fs.readFileSync(path.join(ROOT, file), "utf8") };
}

function filesIn(folder: string, pattern: RegExp): SourceFile[] {
  const names = fs.readdirSync(path.join(ROOT, folder), { recursive: true, encoding: "utf8" });
  return names.filter((name) => pattern.test(name)).map((name) => read(`${folder}/${name}`));
}

const PROGRAMS = [
  ...readSources(),
  ...["shared", "coordinator", "storage-node", "deploy"].flatMap((folder) => filesIn(folder, /\.[cm]?js$/)),
  ...["runtime", "node_server"].map(read),
].map((file) => ({ path: file.path, text: withoutComments(file.text) }));

/** Units, manifests, and the shell scripts for Kubernetes. */
const DEPLOYMENT = filesIn("deploy", /\.(?:service|yaml)$|^kubernetes\/[\w-]+$/);

function variablesReadBy({ text }: SourceFile): string[] {
  const properties = [...text.matchAll(PROPERTY)].map(([, name = ""]) => name);
  const patterns = [...text.matchAll(DESTRUCTURING)].flatMap(([, names = ""]) => names.split(","));
  return [...properties, ...patterns.flatMap((pattern) => pattern.match(/\w+/) ?? [])];
}

function listedVariables(): string[] {
  const [, section = ""] = read("docs/reference/commands.md").text.split("\n## Environment variables\n");
  const firstCells = section.match(/^\| `[^|]+/gm) ?? [];
  return firstCells.flatMap((cell) => cell.match(/\w+/g) ?? []);
}

test("the reference lists every environment variable once, and no other", () => {
  const expanded = DEPLOYMENT.flatMap(({ text }) => text.match(EXPANSION) ?? []);
  const variables = new Set([...PROGRAMS.flatMap(variablesReadBy), ...expanded]);
  expect(listedVariables().toSorted()).toEqual([...variables].toSorted());
});

test("no variable is read by a computed name, which that comparison would miss", () => {
  const computing = PROGRAMS.filter(({ text }) => COMPUTED_PROPERTY.test(text)).map((file) => file.path);
  // It only undoes what a schema's module has changed.
  expect(computing).toEqual(["coordinator/cli/schema-module.ts"]);
});
