// Writes one entry of the reference as Markdown: a function, a method or a type.
import { fieldType, labelOf, signatureText, typeText } from "./signatures.ts";
import type { Reflection, Text, Type } from "./typedoc.ts";

const LABELS: Readonly<Record<string, string>> = {
  "@deprecated": "Deprecated:",
  "@returns": "Returns",
  "@throws": "Throws",
};
/** The comment of such a type says more than its definition. */
const COMPUTED = ["conditional", "mapped", "indexedAccess"];

const joined = (parts: Text = []): string => parts.map(({ text }) => text).join("");
const summaryLine = ({ comment }: Reflection): string =>
  joined(comment?.summary).replaceAll(/^- /gm, "").replaceAll(/\n+/g, " ");
/** Not `ts`, which marks the examples. */
const declared = (lines: readonly string[]): string => ["```typescript", ...lines, "```"].join("\n");

export function membersOf({ children, type }: Reflection): readonly Reflection[] {
  return (children ?? inlineMembers(type)).filter(({ name }) => !name.startsWith("["));
}

function inlineMembers(type: Type | undefined): readonly Reflection[] {
  if (type?.type === "intersection") return type.types.flatMap(inlineMembers);
  return type?.type === "reflection" ? (type.declaration.children ?? []) : [];
}

/** A method without a comment only gets a line in the entry of its type. */
export function hasEntry(member: Reflection): boolean {
  return member.signatures?.some(({ comment }) => comment) ?? false;
}

/** @returns the paragraphs of the entry */
export function entryOf(title: string, reflection: Reflection): string[] {
  const paragraphs = reflection.signatures ? callEntry(title, reflection.signatures) : typeEntry(reflection);
  return paragraphs.filter(Boolean);
}

/** Overloads with the same comment stand together. */
function callEntry(title: string, signatures: readonly Reflection[]): string[] {
  return [...new Set(signatures.map(summaryLine))].flatMap((summary) => {
    const overloads = signatures.filter((signature) => summaryLine(signature) === summary);
    return [declared(overloads.map((signature) => signatureText(title, signature))), ...prose(overloads.at(-1)!)];
  });
}

/** The first paragraph, the example, and then the details. */
function prose({ comment, parameters = [] }: Reflection): string[] {
  const [first = "", ...details] = joined(comment?.summary).split("\n\n");
  const tagged = (name: string): string[] =>
    (comment?.blockTags ?? []).filter(({ tag }) => tag === name).map(({ content }) => joined(content));
  const notes = Object.entries(LABELS).flatMap(([tag, label]) => tagged(tag).map((text) => `**${label}** ${text}`));
  const list = parameters.flatMap((parameter) => parameterLines(parameter.name, parameter));
  return [first, ...tagged("@example"), ...details, list.join("\n"), ...notes];
}

function parameterLines(name: string, parameter: Reflection): string[] {
  const inner = membersOf(parameter).flatMap((member) => parameterLines(`${name}.${member.name}`, member));
  return summaryLine(parameter) ? [`- \`${name}\`: ${summaryLine(parameter)}`, ...inner] : inner;
}

function typeEntry(reflection: Reflection): string[] {
  const { name, type, extendedTypes = [] } = reflection;
  const members = membersOf(reflection);
  const isPlainAlias = type && !members.some(hasEntry) && !COMPUTED.includes(type.type);
  const properties = members.filter(({ signatures }) => !signatures);
  const rows = properties.filter(({ flags }) => !flags.isInherited).map(propertyRow);
  const inherited = properties.filter(({ flags }) => flags.isInherited).map((property) => `\`${property.name}\``);
  const bases = extendedTypes.map((base) => `\`${typeText(base)}\``).join(" and ");
  const methods = members.filter((member) => !hasEntry(member)).flatMap(({ signatures = [] }) => signatures);
  const lines = methods.map((method) => signatureText(method.name === name ? `new ${name}` : method.name, method));
  return [
    isPlainAlias ? declared([`type ${name} = ${typeText(type)}`]) : "",
    ...prose(reflection),
    rows.length > 0 ? ["| property | type | meaning |", "|---|---|---|", ...rows].join("\n") : "",
    inherited.length > 0 ? `From ${bases}, it also has ${inherited.join(", ")}.` : "",
    lines.length > 0 ? declared(lines) : "",
  ];
}

function propertyRow(property: Reflection): string {
  const value = property.getSignature ?? property;
  const cells = [`\`${labelOf(property)}\``, `\`${fieldType(value)}\``, summaryLine(value)];
  return `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`;
}
