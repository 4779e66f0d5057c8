// What an application's token opens (A2, A3, T17). Keys on the wire are whole, and only checked.
//
// A request is checked twice. Its operation is checked before parsing, against an allowlist. Its
// keys are checked after parsing, so that exactly what runs is what was checked, in whichever form
// it came. The checks follow from operations.ts, and allocate nothing.

import { KvError } from "../../errors.ts";
import type { Grant } from "../../model/applications.ts";
import { hash32 } from "../../model/hash.ts";
import type { BatchableRequest } from "../client-messages.ts";
import type { Fields, Mutable } from "../fields.ts";
import type { NodeRequest } from "../node-messages.ts";
import { type FieldSpec, isOperation, OPERATION_NAMES, OPERATIONS, type OperationSpec } from "../operations.ts";
import type { Port } from "../roles.ts";

/** An operation that applications may use, with its fields by how they are checked. */
interface Rule {
  readonly writes: boolean;
  readonly forbidden: readonly string[];
  /** A key, or a prefix of keys. */
  readonly keys: readonly string[];
  /** A list of objects with a key. */
  readonly lists: readonly string[];
}

function ruleOf({ access, fields, app = [] }: OperationSpec): Rule {
  const named = (test: (name: string, spec: FieldSpec) => boolean): string[] =>
    Object.entries(fields).flatMap(([name, spec]) => (test(name, spec) ? [name] : []));
  return {
    writes: access !== "read",
    forbidden: named((name) => !app.includes(name)),
    keys: named((name, { type }) => type === "key" || name === "prefix"),
    lists: named((_name, { type }) => type === "checks" || type === "changes"),
  };
}

const RULES: ReadonlyMap<unknown, Rule> = new Map(
  OPERATION_NAMES.filter((op) => "app" in OPERATIONS[op]).map((op) => [op, ruleOf(OPERATIONS[op])]),
);

const ALLOWED: Readonly<Record<Port, ReadonlySet<unknown>>> = {
  coordinator: new Set(["hello", "batch", ...RULES.keys()]),
  node: new Set(["hello", "ping", "read", "reads"]),
};

/** Checks an unparsed line. @throws KvError FORBIDDEN */
export function checkOperation(port: Port, grant: Grant, line: Fields): void {
  const { op } = line;
  const greetsAsLeader = op === "hello" && (line["leader"] !== undefined || line["cluster"] !== undefined);
  if (ALLOWED[port].has(op) && !greetsAsLeader) return;
  throw forOperators(grant, typeof op === "string" && /^[a-z]{1,32}$/.test(op) ? op : "op");
}

/**
 * Checks a parsed request to a coordinator. Those of a batch come one by one.
 * @throws KvError FORBIDDEN
 */
export function checkRequest(grant: Grant, request: { readonly op: string }): void {
  const { op } = request;
  const rule = RULES.get(op);
  if (rule === undefined) {
    if (isOperation(op)) throw forOperators(grant, op);
    return; // hello and batch
  }
  const fields = request as Fields;
  if (rule.writes && grant.readOnly)
    throw forbidden(`${op}: this token may only read; create one that writes with: token add ${grant.app}`);
  for (const name of rule.forbidden) if (fields[name] !== undefined) throw forOperators(grant, `${op} with ${name}`);
  for (const name of rule.keys) checkKey(grant, op, fields[name]);
  for (const name of rule.lists) for (const { key } of (fields[name] ?? []) as Fields[]) checkKey(grant, op, key);
}

/** Checks a parsed request to a storage node. @throws KvError FORBIDDEN */
export function checkNodeRequest(grant: Grant, request: NodeRequest): void {
  if (request.op === "read") checkKey(grant, "read", request.key);
  if (request.op === "reads") for (const { key } of request.reads) checkKey(grant, "reads", key);
}

/** A missing prefix means all keys, so it is refused too. */
function checkKey({ app, prefix }: Grant, op: string, key: unknown): void {
  if (typeof key === "string" && key.startsWith(prefix)) return;
  throw forbidden(`${op}: the token of ${app} only opens keys that begin with "${prefix}"`);
}

function forOperators({ app }: Grant, what: string): KvError {
  return forbidden(`${what}: this is for operators, and the token belongs to application ${app}; use an admin's token`);
}

function forbidden(text: string): KvError {
  return new KvError("FORBIDDEN", text);
}

// The leader remembers operation ids and client ids for the whole cluster (C8, C14). Each
// application has its own range of them, or it could use up or invalidate those of another (A6).

const DEL = 0x7f;
const SLASH = 0x2f;

/** How the ids of an application begin. DEL needs no escaping in JSON, and no operator types it. */
export function idScope(app: string): string {
  return `\u007f${app}/`;
}

/**
 * Moves the operation id of a request into its application's range. Those of the client library are
 * there already. Others are hashed, because they may have no room for the application's name.
 */
export function scopeOperationId({ app }: Grant, request: BatchableRequest): void {
  if (request.op === "get") return;
  const { operation: id = "" } = request;
  const isScoped = id.charCodeAt(0) === DEL && id.charCodeAt(app.length + 1) === SLASH && id.startsWith(app, 1);
  if (isScoped || id === "") return;
  const lanes = [1, 2, 3, 4].map((seed) => hash32(id, seed).toString(36).padStart(7, "0"));
  (request as Mutable<typeof request>).operation = idScope(app) + lanes.join("");
}
