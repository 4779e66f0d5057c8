// Prints types and signatures for a person. It leaves out what only serves the compiler's inference.
import type { Reflection, Type } from "./typedoc.ts";

const COLUMNS = 100;
const UNION_MEMBERS_MAX = 12;
/** These only pass on the schema and the indexes of a collection, so they are shown by name. */
const DERIVED = /^(?:Collection|Index|List|NewRecord|Range|Record[A-Z]|SortedIndex|TenantRecords)/;

/** @param generics The type parameters to replace with their constraints or defaults. */
export function typeText(type: Type | undefined, generics: readonly Reflection[] = []): string {
  const text = (inner: Type | undefined): string => typeText(inner, generics);
  const operand = (inner: Type): string => (needsParentheses(inner) ? `(${text(inner)})` : text(inner));
  if (!type) return "unknown";
  switch (type.type) {
    case "reference": {
      const { name, typeArguments: given = [] } = type;
      const generic = generics.find((parameter) => parameter.name === name);
      const standIn = generic?.type ?? generic?.default;
      if (standIn && String(standIn) !== "unknown" && standIn.type !== "reference") return text(standIn);
      if (name === "NoInfer") return text(given[0]);
      if (name.endsWith("Generator")) return `${name}<${given.slice(0, 2).map(text).join(", ")}>`;
      if (name.endsWith("Iterable")) return `${name}<${text(given[0])}>`;
      if (given.length === 0 || name === "Uint8Array" || DERIVED.test(name)) return name;
      return `${name}<${given.map(text).join(", ")}>`;
    }
    case "union": {
      const members = type.types.map(operand);
      return (members.length > UNION_MEMBERS_MAX ? [...members.slice(0, 2), "…"] : members).join(" | ");
    }
    case "intersection":
      return type.types.map(operand).join(" & ");
    case "tuple":
      return `[${type.elements.map(text).join(", ")}]`;
    case "array":
      return `${operand(type.elementType)}[]`;
    case "typeOperator":
      return type.operator === "readonly" ? text(type.target) : String(type);
    case "conditional": {
      if (type.trueType.type === "mapped") return text(type.checkType);
      const isGuard = String(type.extendsType) === "[never]" || String(type.trueType) === "never";
      return text(isGuard ? type.falseType : type.trueType);
    }
    case "reflection": {
      const { signatures: [call] = [], children } = type.declaration;
      if (call) return `(${fields(call.parameters, generics).join(", ")}) => ${text(call.type)}`;
      return children ? `{ ${fields(children, generics).join("; ")} }` : String(type);
    }
    case "intrinsic":
    case "indexedAccess":
    case "mapped":
    default:
      return String(type);
  }
}

function needsParentheses(type: Type): boolean {
  return type.type === "union" || (type.type === "reflection" && type.declaration.signatures !== undefined);
}

export function labelOf({ name, flags }: Reflection): string {
  return `${flags.isRest ? "..." : ""}${name}${flags.isOptional ? "?" : ""}`;
}

export function fieldType({ type, flags }: Reflection, generics?: readonly Reflection[]): string {
  const text = typeText(type, generics);
  return flags.isOptional && !text.includes("=>") ? text.replace(/ \| undefined$/, "") : text;
}

function fields(all: readonly Reflection[] | undefined, generics: readonly Reflection[] | undefined): string[] {
  const passed = (all ?? []).filter(({ name, type }) => name !== "this" && String(type) !== "never[]");
  return passed.map((field) => `${labelOf(field)}: ${fieldType(field, generics)}`);
}

export function signatureText(name: string, { parameters, typeParameters, type }: Reflection): string {
  const list = fields(parameters, typeParameters);
  const result = typeText(type, typeParameters);
  const words = new Set([...list, result].join().match(/\w+/g));
  const shown = (typeParameters ?? []).map((generic) => generic.name).filter((generic) => words.has(generic));
  const head = shown.length > 0 ? `${name}<${shown.join(", ")}>` : name;
  const line = `${head}(${list.join(", ")}): ${result}`;
  return line.length <= COLUMNS ? line : `${head}(\n  ${list.join(",\n  ")},\n): ${result}`;
}
