// The table of applications, which is part of the cluster state (A1). An application has a name and
// tokens. Its tokens open the keys below its prefix, and nothing else.
//
// The table has only a hash of each token. It is immutable: every change returns a new list.
// shared/protocol/applications/boundary.ts checks requests against it.

import { badRequest, KvError } from "../errors.ts";
import {
  APP_NAME_CHARS_MAX,
  APP_PREFIX_BYTES_MAX,
  APP_TOKENS_MAX,
  APPS_MAX,
  APPS_TOKENS_MAX,
  CLIENT_NAME_CHARS_MAX,
} from "../limits.ts";
import { utf8Bytes } from "./record.ts";

export interface AppToken {
  /** Unique in its application. */
  readonly name: string;
  /** The first 128 bits of the token's SHA-256, as base64url. */
  readonly hash: string;
  readonly readOnly: boolean;
}

export interface Application {
  readonly name: string;
  readonly prefix: string;
  /**
   * Whether clients add and strip the prefix. False: the program adds it, and it is only checked.
   */
  readonly hidden: boolean;
  readonly tokens: readonly AppToken[];
}

/** What one token opens. */
export interface Grant {
  readonly app: string;
  readonly prefix: string;
  readonly hidden: boolean;
  /** The token's name. */
  readonly token: string;
  readonly readOnly: boolean;
}

/** A token of the applications' form that a client has presented. It may be unknown. */
export interface AppIdentity {
  readonly hash: string;
  /** Its length, to recognise a truncated one. */
  readonly chars: number;
}

/** What a client has presented. `operator` names a token of a token file, for the log. */
export type Identity = AppIdentity | { readonly operator: string };

export const APP_TOKEN_START = "holdfast-app-";
/** Written as hexadecimal digits, which need no escaping in a Redis URL. */
export const APP_TOKEN_RANDOM_BYTES = 20;
export const APP_TOKEN_CHARS = APP_TOKEN_START.length + 2 * APP_TOKEN_RANDOM_BYTES;

const APP_TOKEN_FORM = /^holdfast-app-[0-9a-f]{40}$/;
/** Operators are advised to generate 64 digits, so that many are no damaged token. */
const DAMAGED_FORM = /holdfast-app-[0-9a-f]{16,63}(?![0-9a-f])/;
/** Backups and second clusters keep their own keys below it. */
const RESERVED_PREFIX = "holdfast:";

/** Whether a token has exactly the applications' form. Any other can be an operator's. */
export function isAppToken(token: unknown): token is string {
  return typeof token === "string" && APP_TOKEN_FORM.test(token);
}

/** Also true for one that is cut short, or has quotes around it. It is never ignored (A7). */
export function resemblesAppToken(token: unknown): token is string {
  return typeof token === "string" && DAMAGED_FORM.test(token);
}

/** How logs and `clients` name a token: `shop/1`. */
export function tokenLabel({ app, token }: Pick<Grant, "app" | "token">): string {
  return `${app}/${token}`;
}

/** What a client adds to its keys, and strips from results. @param grant Undefined: an operator */
export function hiddenPrefix(grant: Grant | undefined): string {
  return grant?.hidden === true ? grant.prefix : "";
}

/** Lookups in one version of the table. */
export class AppTable {
  readonly applications: readonly Application[];
  readonly #grants = new Map<string, Grant>();

  constructor(applications: readonly Application[]) {
    this.applications = applications;
    for (const { name: app, prefix, hidden, tokens } of applications) {
      for (const { name, hash, readOnly } of tokens)
        this.#grants.set(hash, { app, prefix, hidden, token: name, readOnly });
    }
  }

  /** The refusal is UNAUTHORIZED. */
  grantOf({ hash, chars }: AppIdentity): Grant | KvError {
    const grant = this.#grants.get(hash);
    if (grant) return grant;
    const text =
      chars === APP_TOKEN_CHARS
        ? "this application token was revoked, or is from another cluster; create one with: token add <app>"
        : `this application token has ${chars} characters instead of ${APP_TOKEN_CHARS}; copy it again, without quotes`;
    return new KvError("UNAUTHORIZED", text);
  }

  /** Whether the token still opens the same. */
  stillGrants({ hash }: AppIdentity, grant: Grant): boolean {
    return JSON.stringify(this.#grants.get(hash)) === JSON.stringify(grant);
  }
}

// Changes. Each throws a KvError that tells the operator what to do.

/** @param prefix Adopts keys that the program prefixes itself. Default: `name/`, hidden. */
export function withApplication(
  applications: readonly Application[],
  name: string,
  prefix?: string,
): readonly Application[] {
  checkName(name, "an application");
  if (prefix !== undefined) checkPrefix(prefix);
  const added: Application = { name, prefix: prefix ?? `${name}/`, hidden: prefix === undefined, tokens: [] };
  const twin = applications.find((other) => other.name.toLowerCase() === name.toLowerCase())?.name;
  if (twin !== undefined)
    throw new KvError("APP_EXISTS", `there is already an application ${twin}; for a new token: token add ${twin}`);
  const overlapped = applications.find((other) => overlap(other.prefix, added.prefix));
  if (overlapped) {
    const text = `the prefix "${added.prefix}" overlaps "${overlapped.prefix}" of application ${overlapped.name}`;
    throw new KvError("APP_EXISTS", `${text}; choose another ${added.hidden ? "name" : "prefix"}`);
  }
  if (applications.length >= APPS_MAX)
    throw badRequest(
      `the cluster has ${APPS_MAX} applications, which is the limit; remove one with: app remove <name>`,
    );
  return [...applications, added];
}

export function withoutApplication(applications: readonly Application[], name: string): readonly Application[] {
  const removed = applicationNamed(applications, name);
  return applications.filter((other) => other !== removed);
}

export function withToken(applications: readonly Application[], app: string, token: AppToken): readonly Application[] {
  checkName(token.name, "a token");
  const owner = applicationNamed(applications, app);
  if (owner.tokens.some(({ name }) => name === token.name)) {
    const advice = `choose another name, or: token revoke ${app} ${token.name}`;
    throw new KvError("TOKEN_EXISTS", `${app} already has a token ${token.name}; ${advice}`);
  }
  if (owner.tokens.length >= APP_TOKENS_MAX)
    throw badRequest(
      `${app} has ${APP_TOKENS_MAX} tokens, which is the limit; revoke one with: token revoke ${app} <name>`,
    );
  if (applications.reduce((sum, { tokens }) => sum + tokens.length, 0) >= APPS_TOKENS_MAX)
    throw badRequest(`the cluster has ${APPS_TOKENS_MAX} tokens, which is the limit; revoke one that \`tokens\` lists`);
  return applications.map((other) => (other === owner ? { ...owner, tokens: [...owner.tokens, token] } : other));
}

export function withoutToken(applications: readonly Application[], app: string, name: string): readonly Application[] {
  checkName(name, "a token");
  const owner = applicationNamed(applications, app);
  const tokens = owner.tokens.filter((token) => token.name !== name);
  if (tokens.length === owner.tokens.length)
    throw new KvError("NO_SUCH_TOKEN", `${app} has no token ${name}; list them with: tokens ${app}`);
  return applications.map((other) => (other === owner ? { ...owner, tokens } : other));
}

/** The number after the highest that names one of its tokens. */
export function nextTokenName({ tokens }: Application): string {
  const numbers = tokens.filter(({ name }) => /^\d{1,15}$/.test(name)).map(({ name }) => Number(name));
  return String(Math.max(0, ...numbers) + 1);
}

/** @throws KvError NO_SUCH_APP, BAD_REQUEST */
export function applicationNamed(applications: readonly Application[], name: string): Application {
  checkName(name, "an application");
  const found = applications.find((application) => application.name === name);
  if (!found) throw new KvError("NO_SUCH_APP", `there is no application ${name}; list them with: apps`);
  return found;
}

// Validation. Messages do not repeat invalid text, which may have escape codes.

const NAME = new RegExp(`^[A-Za-z0-9][\\w.-]{0,${APP_NAME_CHARS_MAX - 1}}$`);
const HASH = /^[\w-]{22}$/;

/** @throws KvError BAD_REQUEST */
export function checkName(name: unknown, what: "an application" | "a token"): asserts name is string {
  if (typeof name === "string" && NAME.test(name)) return;
  const form = `1 to ${APP_NAME_CHARS_MAX} letters, digits, '.', '_' or '-'`;
  throw badRequest(`the name of ${what} needs ${form}, beginning with a letter or digit`);
}

/**
 * No prefix covers a journal, whose key begins with a control character.
 * @throws KvError BAD_REQUEST
 */
export function checkPrefix(prefix: unknown): asserts prefix is string {
  if (typeof prefix !== "string" || prefix === "" || utf8Bytes(prefix) > APP_PREFIX_BYTES_MAX)
    throw badRequest(`the prefix of an application needs 1 to ${APP_PREFIX_BYTES_MAX} bytes, such as shop:`);
  if (prefix.includes("~"))
    throw badRequest("the prefix of an application cannot have a ~, which would put all its keys into one partition");
  if (!isPrintable(prefix)) throw badRequest("the prefix of an application cannot have control characters");
  if (overlap(prefix, RESERVED_PREFIX))
    throw badRequest(
      `the prefix "${prefix}" overlaps "${RESERVED_PREFIX}", which has Holdfast's own keys; choose another`,
    );
}

/** Returns the name that a client gives itself. @throws KvError BAD_REQUEST */
export function checkClientName(name: unknown): string {
  if (typeof name === "string" && name !== "" && name.length <= CLIENT_NAME_CHARS_MAX && isPrintable(name)) return name;
  throw badRequest(`name: expected 1 to ${CLIENT_NAME_CHARS_MAX} characters, without control characters`);
}

/** Whether a text can go to a terminal or a log as it is. */
export function isPrintable(text: string): boolean {
  return !/[\p{Cc}\p{Cs}\p{Zl}\p{Zp}\p{Bidi_Control}]/u.test(text);
}

/**
 * Validates a whole table, such as one from a backup. Returns a copy with only the known fields.
 * @throws KvError BAD_REQUEST
 */
export function parseApplications(table: unknown): readonly Application[] {
  const applications = rowsOf(table, "applications", APPS_MAX).map(parseApplication);
  const hashes = applications.flatMap(({ tokens }) => tokens.map(({ hash }) => hash));
  if (hashes.length > APPS_TOKENS_MAX) throw badRequest(`applications: expected at most ${APPS_TOKENS_MAX} tokens`);
  if (hasRepetition(hashes) || hasRepetition(applications.map(({ name }) => name)))
    throw badRequest("applications: a name or a token is listed twice");
  // Sorted, a prefix directly precedes one that begins with it.
  const prefixes = applications.map(({ prefix }) => prefix).sort();
  const outer = prefixes.find((prefix, index) => prefixes[index + 1]?.startsWith(prefix));
  if (outer !== undefined) throw badRequest(`applications: the prefix "${outer}" overlaps another`);
  return applications;
}

function parseApplication({ name, prefix, hidden, tokens: rows }: Row): Application {
  checkName(name, "an application");
  checkPrefix(prefix);
  if (typeof hidden !== "boolean" || (hidden && prefix !== `${name}/`))
    throw badRequest(`application ${name}: hidden must be false, or true with the prefix ${name}/`);
  const tokens = rowsOf(rows, `tokens of ${name}`, APP_TOKENS_MAX).map(parseToken);
  if (hasRepetition(tokens.map((token) => token.name)))
    throw badRequest(`application ${name}: a token is listed twice`);
  return { name, prefix, hidden, tokens };
}

function parseToken({ name, hash, readOnly }: Row): AppToken {
  checkName(name, "a token");
  if (typeof hash !== "string" || !HASH.test(hash) || typeof readOnly !== "boolean")
    throw badRequest(`token ${name}: expected a hash of 22 characters, and readOnly`);
  return { name, hash, readOnly };
}

type Row = Readonly<Record<string, unknown>>;

function rowsOf(list: unknown, what: string, lengthMax: number): readonly Row[] {
  const isRow = (item: unknown): item is Row => typeof item === "object" && item !== null;
  if (Array.isArray(list) && list.length <= lengthMax && list.every(isRow)) return list;
  throw badRequest(`${what}: expected a list of at most ${lengthMax} objects`);
}

function hasRepetition(texts: readonly string[]): boolean {
  return new Set(texts).size < texts.length;
}

function overlap(a: string, b: string): boolean {
  return a.startsWith(b) || b.startsWith(a);
}
