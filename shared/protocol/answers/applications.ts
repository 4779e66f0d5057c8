// The answers to the operations on applications and their tokens. operations.ts has the requests.

import type { Application } from "../../model/applications.ts";
import type { Ok } from "../fields.ts";

interface AppFields extends Pick<Application, "prefix" | "hidden"> {
  readonly app: string;
}

export interface TokenStatus {
  readonly name: string;
  readonly readOnly: boolean;
  /** Open connections to the leader. */
  readonly clients: number;
}

export interface AppStatus extends AppFields {
  /** Open connections to the leader, with any of its tokens. */
  readonly clients: number;
  readonly tokens: readonly TokenStatus[];
}

export interface NewTokenAnswer extends Ok, AppFields, Pick<TokenStatus, "name" | "readOnly"> {
  /** The secret. No other answer has it. */
  readonly token: string;
}

/** In the answer to a removal, `clients` counts the connections that it has ended. */
export interface ApplicationAnswers {
  /** Sorted by name. */
  apps: Ok & { readonly apps: readonly AppStatus[] };
  addapp: NewTokenAnswer;
  addtoken: NewTokenAnswer;
  removeapp: Ok & Omit<AppStatus, "tokens">;
  revoketoken: Ok & Pick<AppStatus, "app"> & Pick<TokenStatus, "name" | "clients">;
  /** Without the table if the request had this ballot. */
  exportapps: Ok & {
    readonly ballot: string;
    readonly applications?: readonly Application[];
    readonly hasImported?: true;
  };
  importapps: Ok & { readonly apps: number };
}
