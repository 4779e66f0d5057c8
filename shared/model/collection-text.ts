// Parses the encoding in which the Redis port stores a collection: U+0001, the type, and JSON.
// coordinator/redis/keyspace/values.ts writes it, and converts it to members.

export const COLLECTION_TAG = "\u0001";

/** The members as they are written in the JSON. */
export type CollectionText =
  | { readonly type: "list" | "set"; readonly members: readonly string[] }
  | { readonly type: "hash"; readonly members: readonly (readonly [field: string, value: string])[] }
  | { readonly type: "zset"; readonly members: readonly (readonly [member: string, score: number])[] };

const COLLECTION = /^(hash|set|zset|list) ([[{][^]*)$/;
const INFINITE: Readonly<Record<string, number | undefined>> = { inf: Infinity, "-inf": -Infinity };

/**
 * Undefined if the text is not a collection. It may still begin with the tag, because version
 * 0.3.0 stored a client's text unescaped.
 */
export function parseCollection(text: string): CollectionText | undefined {
  if (!text.startsWith(COLLECTION_TAG)) return undefined;
  const [, type, json = ""] = COLLECTION.exec(text.slice(1)) ?? [];
  let content: unknown;
  try {
    content = JSON.parse(json);
  } catch {
    return undefined;
  }
  if (Array.isArray(content)) {
    if (!content.every((each) => typeof each === "string")) return undefined;
    return type === "list" || type === "set" ? { type, members: content } : undefined;
  }
  const pairs: [string, unknown][] = Object.entries(content as object);
  if (type === "hash" && pairs.every((pair): pair is [string, string] => typeof pair[1] === "string"))
    return { type, members: pairs };
  const scores = pairs.map(([member, each]) => [member, typeof each === "number" ? each : INFINITE[String(each)]]);
  if (type === "zset" && scores.every((pair): pair is [string, number] => pair[1] !== undefined))
    return { type, members: scores };
  return undefined;
}
