// The result of a read: a value with its key, version and expiry.

import { inspect } from "node:util";
import { KvError } from "../../errors.ts";
import { RawValue, type WireValue } from "../../model/record.ts";
import { decodeText, fromBase64 } from "../../model/value.ts";
import { fromJson } from "./json.ts";
import { checkSchema, notJson, type StandardSchema, validated } from "./schema.ts";

interface EntryFields {
  readonly key: string;
  readonly version: string;
  readonly value: WireValue;
  readonly stale?: boolean | undefined;
  /** Unix time in ms. */
  readonly expiresAt?: number | undefined;
  readonly ttlMs?: number | undefined;
}

/**
 * The result of `get`.
 * @example
 * const entry = await kv.get("user:1");
 * entry?.text();
 * entry?.json<{ name: string }>(); // parsed
 * entry?.json(z.object({ name: z.string() })); // parsed and validated
 */
export class Entry {
  readonly key: string;
  /** The version of the write that stored this value, such as `3.1042`. Pass it as `ifVersion`. */
  readonly version: string;
  /** True if the value was read at level `one`, so a newer one may exist. */
  readonly stale: boolean;
  /** When the key expires. Undefined: never. */
  readonly expiresAt: Date | undefined;
  /** The remaining TTL at the time of the read, in ms. Independent of the local clock. */
  readonly ttlMs: number | undefined;
  readonly #value: WireValue;
  #bytes: Uint8Array | null = null;

  constructor(fields: EntryFields) {
    this.key = fields.key;
    this.version = fields.version;
    this.stale = fields.stale === true;
    this.expiresAt = fields.expiresAt === undefined ? undefined : new Date(fields.expiresAt);
    this.ttlMs = fields.ttlMs;
    this.#value = fields.value;
  }

  /** Whether the value was stored as text. */
  get isText(): boolean {
    return typeof this.#value === "string";
  }

  /** The value as bytes. Returns the same array each time. */
  get bytes(): Uint8Array {
    return (this.#bytes ??= bytesOf(this.#value));
  }

  /**
   * The value as text.
   * @throws KvError BAD_REQUEST if it is not UTF-8: use `bytes` then
   */
  text(): string {
    const text = typeof this.#value === "string" ? this.#value : decodeText(this.bytes);
    if (text !== undefined) return text;
    throw new KvError("BAD_REQUEST", `the value of ${JSON.stringify(this.key)} is not UTF-8 text: read its bytes`);
  }

  /**
   * The value parsed as JSON, and validated by a schema of zod, valibot, ArkType or another
   * Standard Schema. Returns the schema's output.
   * @throws KvError INVALID_VALUE with `details.key` and `details.issues`, or BAD_REQUEST if the
   * schema is asynchronous
   */
  json<Output>(schema: StandardSchema<unknown, Output>): Output;
  /**
   * The value parsed as JSON, as `putJson` stores it. The type is not checked.
   * @throws SyntaxError if it is not JSON, or as `text` does
   */
  json<T = unknown>(): T;
  json(schema?: StandardSchema): unknown {
    if (schema === undefined) return fromJson(this.key, this.text());
    checkSchema(schema);
    let value: unknown;
    try {
      value = JSON.parse(this.text());
    } catch {
      throw notJson(this.key);
    }
    return validated(schema, this.key, value);
  }

  /** For `JSON.stringify`. Bytes become `{ base64 }`, as in the REST API. */
  toJSON(): object {
    const { key, version, expiresAt } = this;
    const value = this.#value instanceof RawValue ? this.#value.toJSON() : this.#value;
    return { key, value, version, ...(expiresAt && { expiresAt }) };
  }

  /** For `console.log`. */
  [inspect.custom](): object {
    return this.toJSON();
  }
}

function bytesOf(value: WireValue): Uint8Array {
  if (typeof value === "string") return new TextEncoder().encode(value);
  return value instanceof RawValue ? value.bytes : fromBase64(value.base64);
}
