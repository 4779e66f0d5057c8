// The JSON schemas of requests, for validation and for the OpenAPI document. Most are derived from
// the table of operations.
//
// Unknown fields are refused: ignoring a misspelt condition could overwrite data. The coordinator
// itself checks lengths in bytes, addresses and node ids, because its messages are clearer.

import {
  ATOMIC_CHANGES_MAX,
  BATCH_OPS_MAX,
  DEADLINE_MS_MAX,
  REPLICAS_MAX,
  SCAN_LIMIT_DEFAULT,
  SCAN_LIMIT_MAX,
  TTL_MS_MAX,
  WEIGHT_MAX,
} from "../../shared/limits.ts";
import { KEY, type Schema, TEXT, VERSION } from "../../shared/protocol/answers/schema.ts";
import { ATOMIC_FIELDS } from "../../shared/protocol/atomic.ts";
import { DATA_NAMES, type DataName, type FieldSpec, LEVELS, OPERATIONS } from "../../shared/protocol/operations.ts";

export type Properties = Readonly<Record<string, Schema>>;

/** An object with these fields and no others. @param optional Fields that may be missing. */
export function closed(properties: Properties, optional: readonly string[] = []): Schema {
  const required = Object.keys(properties).filter((name) => !optional.includes(name));
  return { type: "object", properties, ...(required.length > 0 && { required }), additionalProperties: false };
}

export const LEVEL: Schema = {
  type: "string",
  enum: [...LEVELS],
  description: "replicas that must have a write on disk, or be asked by a read; default: quorum",
};
export const VALUE: Schema = {
  description: "text, or other bytes as base64 with padding",
  anyOf: [{ type: "string" }, closed({ base64: { type: "string" } })],
};

const TIMEOUT: Schema = {
  type: "integer",
  minimum: 1,
  maximum: DEADLINE_MS_MAX,
  description: "deadline in ms; default: 2000",
};
const WEIGHT: Schema = {
  type: "integer",
  minimum: 1,
  maximum: WEIGHT_MAX,
  description: "share of the slots, relative to the other nodes' weights",
};
const NODE_ID: Schema = { type: "string", description: "1–64 letters, digits, '.', '_' or '-'" };
const ADDRESS: Schema = { type: "string", examples: ["127.0.0.1:5001"] };

/** Query parameters of all requests for one key. */
export const DATA_QUERY: Properties = { consistency: LEVEL, timeoutMs: TIMEOUT };
export const BATCH_QUERY: Properties = { timeoutMs: TIMEOUT };
const BOUNDS: Properties = {
  from: { type: "string", description: "inclusive lower bound for the text after the prefix" },
  to: { type: "string", description: "exclusive upper bound for the text after the prefix" },
};
export const SCAN_QUERY: Properties = {
  prefix: { type: "string" },
  limit: { type: "integer", minimum: 1, maximum: SCAN_LIMIT_MAX, default: SCAN_LIMIT_DEFAULT },
  cursor: { type: "string", description: "from the previous page" },
  values: { type: "boolean", description: "also return the values" },
  reverse: {
    type: "boolean",
    description: "descending order; needs a prefix with a partition key, such as orders:ann~",
  },
  ...BOUNDS,
  timeoutMs: TIMEOUT,
};
export const COUNT_QUERY: Properties = {
  prefix: { type: "string", description: "required, with a partition key and its ~", examples: ["orders:ann~"] },
  ...BOUNDS,
  timeoutMs: { ...TIMEOUT, description: "deadline of the whole count in ms; default: none while it makes progress" },
};

export const WATCH_QUERY: Properties = {
  prefix: { type: "string" },
  since: { type: "string", description: "the event id to resume from; now: only new changes" },
};

const MESSAGE_COUNT: Schema = { type: "integer", minimum: 0, maximum: Number.MAX_SAFE_INTEGER };
export const STREAM_READ_QUERY: Properties = {
  after: { ...MESSAGE_COUNT, description: "start after this id; 0: with the oldest message that is kept" },
  last: { ...MESSAGE_COUNT, description: "start with the last n messages; without either: only new messages" },
};
export const STREAM_ADD_QUERY: Properties = {
  ttlMs: { type: "integer", minimum: 1, maximum: TTL_MS_MAX, description: "when the message expires; default: a day" },
  timeoutMs: TIMEOUT,
};
export const MESSAGE_BODY: Schema = { description: "the message: any JSON value", examples: [{ item: "tea" }] };

/** 64-bit integers. Long numbers become text before they are parsed (routes.ts). */
const DECIMAL: Schema = { anyOf: [{ type: "integer" }, { type: "string" }] };

function schemaOf({ type, min, max, about }: FieldSpec): Schema {
  const range = { ...(min !== undefined && { minimum: min }), ...(max !== undefined && { maximum: max }) };
  const schemas: Partial<Readonly<Record<FieldSpec["type"], Schema>>> = {
    key: KEY,
    value: VALUE,
    level: LEVEL,
    version: VERSION,
    flag: { type: "boolean" },
    integer: { type: "integer", ...range },
    integerOrNull: { anyOf: [{ type: "integer", ...range }, { type: "null" }] },
    decimal: DECIMAL,
  };
  return { ...(schemas[type] ?? TEXT), ...(about !== undefined && { description: about }) };
}

/** Fields for our own client, and fields that come in the query or in headers. */
const NOT_IN_BODIES = ["operation", "firstEpoch", "firstAfter", "report", "timeoutMs", "found", "omitLarge"];

/** The fields of an operation as a request body. */
function bodyOf(op: DataName, more: Properties, without: readonly string[] = []): Schema {
  const fields = Object.entries<FieldSpec>(OPERATIONS[op].fields).filter(
    ([name]) => ![...NOT_IN_BODIES, ...without].includes(name),
  );
  const optional = fields.filter(([, field]) => field.optional === true).map(([name]) => name);
  return closed({ ...more, ...Object.fromEntries(fields.map(([name, field]) => [name, schemaOf(field)])) }, optional);
}

export const PUT_BODY = bodyOf("put", {}, ["key", "ifVersion", "ifAbsent", "ifPresent"]);
export const INCREMENT_BODY = bodyOf("increment", {}, ["key"]);
export const APPEND_BODY = bodyOf("append", {}, ["key"]);
export const EXPIRE_BODY = bodyOf("expire", {}, ["key"]);
/** Also for values that are sent as raw bytes. */
export const PUT_QUERY: Properties = { ...DATA_QUERY, ttlMs: schemaOf(OPERATIONS.put.fields.ttlMs) };

/** The `discriminator` selects each operation's own schema, which gives precise error messages. */
export const BATCH_BODY = closed({
  operations: {
    type: "array",
    minItems: 1,
    maxItems: BATCH_OPS_MAX,
    items: {
      type: "object",
      required: ["op"],
      discriminator: { propertyName: "op" },
      oneOf: DATA_NAMES.map((op) => bodyOf(op, { op: { const: op } })),
    },
  },
});

const { checks: CHECKS, changes: CHANGES } = OPERATIONS.atomic.fields;
const CHANGE_NAMES = ["put", "delete", "increment"] as const;

/** A change in a transaction has a subset of the operation's fields. */
function changeBody(op: (typeof CHANGE_NAMES)[number]): Schema {
  const taken: readonly string[] = ["key", ...ATOMIC_FIELDS[op]];
  const others = Object.keys(OPERATIONS[op].fields).filter((name) => !taken.includes(name));
  return bodyOf(op, { op: { const: op } }, others);
}

export const ATOMIC_BODY: Schema = {
  ...closed(
    {
      checks: {
        type: "array",
        maxItems: ATOMIC_CHANGES_MAX,
        description: CHECKS.about,
        items: closed({ key: KEY, version: { ...VERSION, type: ["string", "null"] } }),
      },
      changes: {
        type: "array",
        maxItems: ATOMIC_CHANGES_MAX,
        description: CHANGES.about,
        items: {
          type: "object",
          required: ["op"],
          discriminator: { propertyName: "op" },
          oneOf: CHANGE_NAMES.map(changeBody),
        },
      },
    },
    ["checks", "changes"],
  ),
  examples: [
    {
      checks: [{ key: "pear", version: null }],
      changes: [
        { op: "put", key: "pear", value: "123" },
        { op: "increment", key: "fruits" },
      ],
    },
  ],
};

export const ADD_NODE_BODY = closed({ id: NODE_ID, address: ADDRESS, weight: WEIGHT }, ["weight"]);
export const REMOVE_QUERY: Properties = {
  force: { type: "boolean", description: "the node is permanently lost: continue with the remaining replicas" },
};
export const REPLICAS_BODY = closed({ replicas: { type: "integer", minimum: 1, maximum: REPLICAS_MAX } });
export const REPAIR_QUERY: Properties = {
  node: { ...NODE_ID, description: "repair only this node's replicas; default: all" },
};
export const PLAN_BODY: Schema = {
  type: "object",
  required: ["change"],
  discriminator: { propertyName: "change" },
  oneOf: [
    closed({ change: { const: "addnode" }, id: NODE_ID, address: ADDRESS, weight: WEIGHT }, ["weight"]),
    closed({ change: { const: "removenode" }, id: NODE_ID, force: { type: "boolean" } }, ["force"]),
    closed({ change: { const: "setreplica" }, replicas: { type: "integer", minimum: 1, maximum: REPLICAS_MAX } }),
  ],
};
