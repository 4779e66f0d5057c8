// Generates what programs do with the types of a release, apart from calling its methods: they wrap
// them, take their `Parameters`, and extend its interfaces.
//
// A form is one line, and repeats the types as the release has spelt them. Not every form is valid:
// an overloaded method has no wrapper, and two interfaces may contradict each other. So the caller
// keeps those that compile with the release itself.
import fs from "node:fs";
import path from "node:path";
import { Modules } from "../../support/public-types.ts";

/** The part of a syntax tree that is read here. */
interface Node {
  readonly type: string;
  readonly start: number;
  readonly end: number;
  readonly name?: string;
  readonly kind?: string;
  readonly optional?: boolean;
  readonly static?: boolean;
  readonly computed?: boolean;
  readonly key?: Node;
  readonly value?: Node | null;
  readonly body?: { readonly body: readonly Node[] } | null;
  readonly params?: readonly Node[];
  readonly typeAnnotation?: { readonly typeAnnotation: Node } | null;
  readonly typeParameters?: { readonly params: readonly TypeParameter[] } | null;
}

interface TypeParameter extends Omit<Node, "name"> {
  readonly name: Node;
  readonly default?: Node | null;
}

interface Exported {
  readonly name: string;
  /** The statement that imports it. */
  readonly imported: string;
  readonly node: Node;
  readonly textOf: (node: Pick<Node, "start" | "end">) => string;
}

export interface Form {
  /** Such as `a wrapper of KvClient.put reads options`. */
  readonly name: string;
  readonly line: string;
}

export interface Forms {
  /** The imports that the forms need, in one line. */
  readonly imports: string;
  /** As the names of the forms have them, such as `KvClient.put`. */
  readonly methods: readonly string[];
  readonly interfaces: readonly string[];
  readonly forms: readonly Form[];
}

/** @param folder A package with its declarations in dist/ */
export function formsOf(folder: string): Forms {
  const exported = exportsOf(folder);
  const byName = new Map(exported.map(({ name, imported }) => [name, imported]));
  const methods = exported.flatMap(methodsOf);
  const interfaces = exported.filter(({ node }) => node.type === "TSInterfaceDeclaration");
  return {
    imports: [...byName.values()].join(" "),
    methods: methods.map(({ name }) => name),
    interfaces: interfaces.map(({ name }) => name),
    forms: [...methods.flatMap(formsOfMethod), ...interfaces.map(extension), ...extensionsOfTwo(interfaces)],
  };
}

function exportsOf(folder: string): Exported[] {
  const read = (file: string): string =>
    fs.readFileSync(path.join(folder, file.replace(/(?:\.d)?\.ts$/, ".d.ts")), "utf8");
  const modules = new Modules(read);
  const { exports } = JSON.parse(fs.readFileSync(path.join(folder, "package.json"), "utf8")) as {
    readonly exports: Readonly<Record<string, { readonly import?: { readonly types: string } }>>;
  };
  return Object.entries(exports).flatMap(([subpath, target]) =>
    (target.import ? modules.exportsOf(target.import.types) : []).flatMap(({ file, name, nodes }) => {
      const text = read(file);
      const textOf: Exported["textOf"] = ({ start, end }) =>
        text.slice(start, end).replaceAll(/(?:\/\*.*?\*\/|\s)+/gs, " ");
      const binding = text.includes(`export default function ${name}`) ? name : `{ ${name} }`;
      const imported = `import type ${binding} from "${path.posix.join("holdfast", subpath)}";`;
      return nodes.map((node) => ({ name, imported, node: node as Node, textOf }));
    }),
  );
}

/** A function, or a method. Each overload has its own. */
interface Method {
  readonly name: string;
  readonly type: string;
  /** The type parameters of its owner. */
  readonly generics: string;
  readonly parameters: readonly { readonly name: string; readonly type: string; readonly isRest: boolean }[];
}

function methodsOf(owner: Exported): Method[] {
  const { name, node } = owner;
  if (node.type === "TSDeclareFunction")
    return [{ name, type: `typeof ${name}`, generics: "", parameters: parametersOf(owner, node) }];
  const { declared, passed } = genericsOf(owner);
  return (node.body?.body ?? []).flatMap((member) => {
    const signature = member.kind === "method" ? (member.value ?? member) : member.typeAnnotation?.typeAnnotation;
    if (!signature?.params || member.static || member.computed) return [];
    return {
      name: `${name}.${member.key?.name}`,
      type: `NonNullable<${name}${passed}["${member.key?.name}"]>`,
      generics: declared,
      parameters: parametersOf(owner, signature),
    };
  });
}

function parametersOf({ textOf }: Exported, { params = [] }: Node): Method["parameters"] {
  return params.map(({ type, name = "rest", optional, typeAnnotation }) => {
    const text = typeAnnotation ? textOf(typeAnnotation.typeAnnotation) : "unknown";
    return { name, type: optional ? `(${text}) | undefined` : text, isRest: type === "RestElement" };
  });
}

function genericsOf({ node, textOf }: Exported): Record<"declared" | "passed", string> {
  const params = node.typeParameters?.params ?? [];
  if (params.length === 0) return { declared: "", passed: "" };
  const declared = params.map((param) => textOf(param).replace(/^(?:in |out )+/, ""));
  return { declared: `<${declared.join()},>`, passed: `<${params.map(({ name }) => name.name).join()}>` };
}

function formsOfMethod({ name, type, generics, parameters }: Method): Form[] {
  const list = parameters.map((one) => (one.isRest ? `...${one.name}` : one.name)).join();
  const form = (title: string, body: string): Form => ({
    name: title,
    line: `void (${generics}(method: ${type}, args: Parameters<${type}>) => { ${body} });`,
  });
  const wrapper = (body: string): string =>
    `const wrapper: ${type} = (${list}) => { ${body} return method(${list}); };`;
  return [
    form(`a wrapper of ${name} passes its arguments on`, wrapper("")),
    form(`the Parameters of ${name} are passed on`, "method(...args);"),
    ...parameters.flatMap((one, index) => [
      form(`a wrapper of ${name} reads ${one.name}`, wrapper(`const read: ${one.type} = ${one.name};`)),
      form(`the Parameters of ${name} give ${one.name}`, `const read: ${one.type} = args[${index}];`),
      form(`the Parameters of ${name} take ${one.name}`, `(given: ${one.type}) => (args[${index}] = given);`),
    ]),
  ];
}

function extension(base: Exported): Form {
  const { declared, passed } = genericsOf(base);
  const own = `interface Own${declared} extends ${base.name}${passed} { ownField: string }`;
  return { name: `an interface extends ${base.name}`, line: `{ ${own} }` };
}

/** A field that both have must have the very same type in them. */
function extensionsOfTwo(interfaces: readonly Exported[]): Form[] {
  const plain = interfaces.filter(({ node }) => node.typeParameters?.params.every((one) => one.default) ?? true);
  const names = [...new Set(plain.map(({ name }) => name))];
  return names.flatMap((first, index) =>
    names.slice(index + 1).map((second) => ({
      name: `an interface extends ${first} and ${second}`,
      line: `{ interface Own extends ${first}, ${second} {} }`,
    })),
  );
}
