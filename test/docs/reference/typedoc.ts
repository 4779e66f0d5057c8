// Reads the built declarations of the package with TypeDoc.
//
// TypeDoc is installed outside the project, so this file declares the parts of its model that we use.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { pathToFileURL } from "node:url";
import { PACKAGES } from "../../clients/packages.ts";
import { ROOT } from "../terminal.ts";

const TYPEDOC = path.join(PACKAGES, "../reference/node_modules/typedoc/dist/index.js");
export const HAS_TYPEDOC = fs.existsSync(TYPEDOC);

export type Text = readonly { readonly text: string }[];

/** A module, an export, a member, a signature or a parameter. */
export interface Reflection {
  readonly name: string;
  readonly flags: Readonly<Record<"isOptional" | "isRest" | "isInherited", boolean>>;
  readonly comment?: { readonly summary: Text; readonly blockTags: readonly { tag: string; content: Text }[] };
  readonly type?: Type;
  readonly default?: Type;
  readonly extendedTypes?: readonly Type[];
  readonly children?: readonly Reflection[];
  readonly signatures?: readonly Reflection[];
  readonly getSignature?: Reflection;
  readonly parameters?: readonly Reflection[];
  readonly typeParameters?: readonly Reflection[];
}

export type Type = { toString(): string } & (
  | { type: "reference"; name: string; typeArguments?: Type[] }
  | { type: "union" | "intersection"; types: Type[] }
  | { type: "tuple"; elements: Type[] }
  | { type: "array"; elementType: Type }
  | { type: "typeOperator"; operator: string; target: Type }
  | { type: "conditional"; checkType: Type; extendsType: Type; trueType: Type; falseType: Type }
  | { type: "reflection"; declaration: Reflection }
  | { type: "mapped" | "indexedAccess" | "intrinsic" }
);

interface TypeDoc {
  readonly Application: { bootstrap(options: object): Promise<{ convert(): Promise<Reflection> }> };
}

interface Manifest {
  readonly exports: Readonly<Record<string, { readonly import?: { readonly types: string } }>>;
}

/** @returns a module for each entry point, with a name such as `holdfast/embedded` */
export async function readModules(): Promise<readonly Reflection[]> {
  const { exports } = JSON.parse(fs.readFileSync(path.join(ROOT, "package.json"), "utf8")) as Manifest;
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-reference-"));
  try {
    const entryPoints = Object.entries(exports).flatMap(([name, { import: built }], index) => {
      if (!built) return [];
      const file = path.join(folder, `${index}.d.mts`);
      const source = JSON.stringify(path.join(ROOT, built.types.replace(/\.d\.ts$/, ".js")));
      fs.writeFileSync(file, `/** @module holdfast${name.slice(1)} */\nexport * from ${source};`);
      return [file];
    });
    const tsconfig = path.join(folder, "tsconfig.json");
    const compilerOptions = { typeRoots: [path.join(ROOT, "node_modules/@types")] };
    const project = { extends: path.join(ROOT, "tsconfig.json"), compilerOptions, include: entryPoints };
    fs.writeFileSync(tsconfig, JSON.stringify(project));
    const { Application } = (await import(pathToFileURL(TYPEDOC).href)) as TypeDoc;
    const application = await Application.bootstrap({
      name: "Holdfast",
      entryPoints,
      tsconfig,
      readme: "none",
      sort: ["source-order"],
      sortEntryPoints: false,
      skipErrorChecking: true,
      disableSources: true,
      excludeExternals: true,
      excludeInternal: true,
    });
    return (await application.convert()).children ?? [];
  } finally {
    fs.rmSync(folder, { recursive: true, force: true });
  }
}
