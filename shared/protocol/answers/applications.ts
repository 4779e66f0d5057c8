// The answers to the operations on applications and their tokens. operations.ts has the requests.

import type { Application } from "../../model/applications.ts";
import type { Ok } from "../fields.ts";
import {
  about,
  COUNT,
  FLAG,
  list,
  nullable,
  object,
  optional,
  RATE,
  ref,
  TEXT,
  type TypeOf,
  type ValuesOf,
} from "./schema.ts";

const APP_PREFIX = {
  app: TEXT,
  prefix: about(TEXT, "with which all its keys begin"),
  hidden: about(FLAG, "whether the prefix is added and stripped for it; false: it adds it itself"),
};
const CLIENTS = about(COUNT, "connections to the leader, which REST does not have");
const DISCONNECTED = about(COUNT, "connections to the leader that were ended");
const APP_RATE = about(nullable(RATE), "over the last minute; null: not known");

const APP_STATUS = {
  ...APP_PREFIX,
  clients: CLIENTS,
  tokens: list(object({ name: TEXT, readOnly: FLAG, clients: CLIENTS })),
};
export interface AppStatus extends ValuesOf<typeof APP_STATUS> {}

/** An application as the shell and REST show it (app-rows.ts). */
export const APP_ROW = object({
  ...APP_STATUS,
  keys: about(nullable(COUNT), "null: not known"),
  bytes: about(nullable(COUNT), "of one copy of its keys and values; null: not known"),
  exact: about(FLAG, "false if keys and bytes are estimates"),
  writesPerSecond: APP_RATE,
  readsPerSecond: APP_RATE,
});
export interface AppRow extends TypeOf<typeof APP_ROW> {}

export const APP_ROWS = object({
  apps: list(ref<AppRow>("App")),
  notes: optional(list(TEXT), "what the figures lack"),
});
export interface AppRows extends TypeOf<typeof APP_ROWS> {}

export const NEW_TOKEN = object({
  ...APP_PREFIX,
  name: about(TEXT, "of the token, to revoke it"),
  readOnly: FLAG,
  token: about(TEXT, "the secret, which cannot be read again"),
});
export interface NewTokenAnswer extends Ok, TypeOf<typeof NEW_TOKEN> {}

export const REMOVED_APP_FIELDS = { ...APP_PREFIX, clients: DISCONNECTED };
export const REVOKED_TOKEN = object({ app: TEXT, name: TEXT, clients: DISCONNECTED });

export interface ApplicationAnswers {
  /** Sorted by name. */
  apps: Ok & { readonly apps: readonly AppStatus[] };
  addapp: NewTokenAnswer;
  addtoken: NewTokenAnswer;
  removeapp: Ok & ValuesOf<typeof REMOVED_APP_FIELDS>;
  revoketoken: Ok & TypeOf<typeof REVOKED_TOKEN>;
  /** Without the table if the request had this ballot. */
  exportapps: Ok & {
    readonly ballot: string;
    readonly applications?: readonly Application[];
    readonly hasImported?: true;
  };
  importapps: Ok & { readonly apps: number };
}
