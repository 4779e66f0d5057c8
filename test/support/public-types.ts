// Finds the types that a public signature names, but that a user cannot import.
//
// It begins at the exports of the entry points, and follows each type that they name. Bodies of
// functions and private members are not public. Nor are the types of other packages ours to export.

import path from "node:path";
import { parseAst } from "rolldown/parseAst";

/** The part of a syntax tree that is read here. */
interface Node {
  readonly type?: string;
  readonly name?: string;
  readonly kind?: string;
  readonly static?: boolean;
  readonly accessibility?: string | null;
  readonly id?: Node | null;
  readonly key?: Node;
  readonly typeName?: Node;
  readonly expression?: Node;
  readonly superClass?: Node | null;
  readonly typeParameters?: { readonly params: readonly { readonly name: Node }[] } | null;
  readonly declaration?: Node | null;
  readonly declarations?: readonly Node[];
  readonly source?: { readonly value: string } | null;
  readonly specifiers?: readonly { readonly local: Node; readonly imported?: Node; readonly exported?: Node }[];
}

/** Where a name is declared. A function has a node for each overload. */
interface Declared {
  readonly file: string;
  readonly name: string;
  readonly nodes: readonly Node[];
}

export interface Package {
  readonly entryPoints: readonly string[];
  readonly read: (file: string) => string;
  /** The classes that users construct. Of the others, only the instances are public. */
  readonly constructed: readonly string[];
  /** The types that users only pass on, so that their members are not public. */
  readonly opaque: readonly string[];
}

/** @returns `file: Name` of each */
export function unexportedTypes({ entryPoints, read, constructed, opaque }: Package): string[] {
  const modules = new Modules(read);
  const labelOf = ({ file, name }: Declared): string => `${file}: ${name}`;
  const reached = new Map(entryPoints.flatMap((file) => modules.exportsOf(file)).map((one) => [labelOf(one), one]));
  const exported = reached.size;
  for (const { file, name, nodes } of reached.values())
    for (const named of opaque.includes(name) ? [] : typesIn(nodes, constructed.includes(name)))
      for (const found of modules.find(file, named)) reached.set(labelOf(found), found);
  return [...reached.keys()].slice(exported);
}

export class Modules {
  readonly #read: Package["read"];
  readonly #parsed = new Map<string, readonly Node[]>();

  constructor(read: Package["read"]) {
    this.#read = read;
  }

  exportsOf(file: string): Declared[] {
    return this.#statements(file)
      .filter(({ type }) => type?.startsWith("Export"))
      .flatMap((node) => [
        ...declarationsOf(node).map(({ id }) => id),
        ...(node.specifiers ?? []).map((one) => one.exported),
      ])
      .flatMap((id) => this.find(file, id?.name ?? ""));
  }

  /** Follows imports. Empty for globals and other packages. */
  find(file: string, name: string): Declared[] {
    const statements = this.#statements(file);
    const nodes = statements.flatMap(declarationsOf).filter(({ id }) => id?.name === name);
    const overloads = nodes.filter(({ type }) => type === "TSDeclareFunction");
    if (nodes.length > 0) return [{ file, name, nodes: overloads.length > 0 ? overloads : nodes }];
    return statements.flatMap(({ source, specifiers = [] }) => {
      const found = specifiers.find(({ local, exported = local }) => exported.name === name);
      if (!found || !source?.value.startsWith(".")) return [];
      return this.find(path.posix.join(file, "..", source.value), (found.imported ?? found.local).name ?? "");
    });
  }

  #statements(file: string): readonly Node[] {
    const statements = this.#parsed.get(file) ?? (parseAst(this.#read(file), { lang: "ts" }).body as readonly Node[]);
    this.#parsed.set(file, statements);
    return statements;
  }
}

function declarationsOf(statement: Node): readonly Node[] {
  const node = statement.declaration ?? statement;
  return node.declarations ?? [node];
}

function typesIn(tree: unknown, isConstructed: boolean): string[] {
  if (typeof tree !== "object" || tree === null || !isPublic(tree, isConstructed)) return [];
  const { type, typeName, expression, superClass, typeParameters } = tree as Node;
  const own = (type === "TSInterfaceHeritage" ? expression : (typeName ?? superClass))?.name;
  const inner = Object.values(tree).flatMap((part) => typesIn(part, isConstructed));
  const parameters = typeParameters?.params.map(({ name }) => name.name) ?? [];
  return (own === undefined ? inner : [own, ...inner]).filter((name) => !parameters.includes(name));
}

function isPublic(node: Node, isConstructed: boolean): boolean {
  if (node.type === "BlockStatement" || node.type === "StaticBlock") return false;
  if (node.key?.type === "PrivateIdentifier" || node.accessibility === "private") return false;
  return isConstructed || (node.kind !== "constructor" && node.static !== true);
}
