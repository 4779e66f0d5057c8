// Converts exports of Consul and etcd for `import`. Their values are in base64:
//
//   consul kv export          [{"key":"apple","flags":0,"value":"MTIz"}, …]
//   etcdctl get -w json       {"header":{…},"kvs":[{"key":"YXBwbGU=","value":"MTIz", …}, …],"count":1}
//   etcd's JSON gateway       the same, with numbers as text

import { isWireValue } from "../../../shared/model/record.ts";
import { textOf } from "../../../shared/model/value.ts";
import { UsageError } from "../failure.ts";

type Fields = Readonly<Record<string, unknown>>;

const CONSUL_FIELDS = new Set(["key", "flags", "value", "namespace", "partition"]);

/**
 * The entries in a document of another store, in our own form. Undefined if it is none.
 * @throws UsageError if an entry cannot be stored here
 */
export function entriesOfOtherStore(document: unknown): readonly Fields[] | undefined {
  if (Array.isArray(document))
    return document.length > 0 && document.every(isFromConsul)
      ? document.map(({ key, value }) => ({ key, value: valueIn(value) }))
      : undefined;
  const { header, kvs = [] } = hasField(document, "header") ? document : {};
  if (!hasField(header, "cluster_id") || !Array.isArray(kvs)) return undefined;
  return kvs.map(({ key, value = "", lease }: Fields, index) => {
    const text = valueIn(key);
    if (typeof text !== "string") throw new UsageError(`: entry ${index + 1}: the key is not text`);
    return { key: text, value: valueIn(value), ...(lease !== undefined && { lease }) };
  });
}

/** How to turn a document that is too large into lines that `import` reads. */
export function asLinesWith(start: string): string {
  const command = (items: string, key: string): string =>
    `jq -c '${items} | {key: ${key}, value: {base64: (.value // "")}}' old.json > lines.ndjson`;
  if (/^\s*\{\s*"header"/.test(start)) return command(".kvs[]", "(.key | @base64d)");
  if (/^\s*\[\s*\{\s*"key":\s*"[^"]*",\s*"flags"/.test(start)) return command(".[]", ".key");
  return "jq -c '.[]' array.json > lines.ndjson, or jq -c 'to_entries[]' object.json > lines.ndjson";
}

function valueIn(base64: unknown): unknown {
  const value = { base64 };
  return isWireValue(value) ? (textOf(value) ?? value) : value;
}

function isFromConsul(item: unknown): item is { readonly key: string; readonly value: string } {
  return (
    hasField(item, "flags") && hasField(item, "value") && Object.keys(item).every((name) => CONSUL_FIELDS.has(name))
  );
}

function hasField(found: unknown, name: string): found is Fields {
  return typeof found === "object" && found !== null && name in found;
}
