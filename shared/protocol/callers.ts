// Who is on each connection of a coordinator or storage node, and whether an application's token
// still holds.
//
// The port's guard (net/auth.ts) reports what a connection has presented, before its first line.
// Operators' tokens are checked there. Those of applications are looked up here, in the table of
// the cluster state: with the first line, and again whenever the table changes (A4).

import { KvError } from "../errors.ts";
import { type AppIdentity, type AppTable, type Grant, type Identity, tokenLabel } from "../model/applications.ts";
import { checkOperation } from "./applications/boundary.ts";
import type { CallerFields } from "./answers/slowlog.ts";
import type { Fields } from "./fields.ts";
import type { Port } from "./roles.ts";
import { refusalOfOldClient } from "./version.ts";

/** What a connection has presented. */
export interface Presented {
  /** `host:port`, for the log. */
  readonly peer: string;
  readonly identity: Identity;
  /** A client in this process, such as a REST request. It sends no hello. */
  readonly isLocal?: boolean;
}

export interface CallersHost {
  /** Looks a token up. The error goes to the client. */
  readonly lookUp: (identity: AppIdentity) => Grant | KvError;
  /** Closes a connection, after the answers so far. */
  readonly disconnect: (client: number) => void;
  readonly log: (text: string) => void;
}

interface Caller extends Presented {
  grant?: Grant;
  /** The answer to all its further requests. */
  refusal?: KvError;
  name?: string;
}

/** The refusals of one token are logged at most this often. */
const LOG_INTERVAL_MS = 1_000;
/** Closed connections that the slow log can still name. */
const GONE_MAX = 1_024;

export class Callers {
  readonly #port: Port;
  readonly #host: CallersHost;
  readonly #callers = new Map<number, Caller>();
  /** Those that have presented an application's token. */
  readonly #apps = new Map<number, Caller>();
  readonly #gone = new Map<number, Caller>();
  readonly #loggedAt = new Map<string, number>();

  constructor(port: Port, host: CallersHost) {
    this.#port = port;
    this.#host = host;
  }

  identified(client: number, presented: Presented): void {
    const caller = { ...presented };
    this.#callers.set(client, caller);
    if ("hash" in presented.identity) this.#apps.set(client, caller);
  }

  /** The client has named itself in its hello. */
  named(client: number, name: string): void {
    const caller = this.#callers.get(client);
    if (caller) caller.name = name;
  }

  disconnected(client: number): void {
    const caller = this.#callers.get(client);
    this.#callers.delete(client);
    this.#apps.delete(client);
    if (!caller || caller.isLocal || (caller.grant ?? caller.name) === undefined) return;
    this.#gone.set(client, caller);
    const [oldest = client] = this.#gone.keys();
    if (this.#gone.size > GONE_MAX) this.#gone.delete(oldest);
  }

  /** Whether any connection has presented an application's token. */
  get hasApps(): boolean {
    return this.#apps.size > 0;
  }

  clients(): number[] {
    return [...this.#callers.keys()];
  }

  isLocal(client: number): boolean {
    return this.#callers.get(client)?.isLocal === true;
  }

  /** Undefined for an operator. */
  grantOf(client: number): Grant | undefined {
    return this.#apps.get(client)?.grant;
  }

  /**
   * Checks the token, the client's revision and the operation of an unparsed line. Its keys still
   * have to be checked against the result, unless that is undefined: the client is an operator.
   * @throws KvError to refuse the line. Answer it, and then call `refused`.
   */
  admit(client: number, line: Fields): Grant | undefined {
    const caller = this.#apps.size === 0 ? undefined : this.#apps.get(client);
    if (caller?.refusal) throw caller.refusal;
    const presentsAppToken = caller !== undefined && caller.grant === undefined;
    const grant = caller && (caller.grant ?? this.#authenticate(caller));
    const tooOld = line["op"] === "hello" && refusalOfOldClient(line, presentsAppToken);
    if (tooOld) throw this.expel(client, tooOld);
    if (grant) checkOperation(this.#port, grant, line);
    return grant;
  }

  #authenticate(caller: Caller): Grant {
    const found = this.#host.lookUp(caller.identity as AppIdentity);
    if (found instanceof KvError) throw (caller.refusal = found);
    return (caller.grant = found);
  }

  /**
   * An error was sent. Logs it if it concerns the token, and closes a connection that is refused.
   */
  refused(client: number, error: KvError, now: number): void {
    const caller = this.#apps.get(client);
    if (!caller || (error !== caller.refusal && error.code !== "FORBIDDEN")) return;
    if (error === caller.refusal) this.#host.disconnect(client);
    const label = caller.grant ? tokenLabel(caller.grant) : "";
    if (error.retryable || now - (this.#loggedAt.get(label) ?? -Infinity) < LOG_INTERVAL_MS) return;
    this.#loggedAt.set(label, now);
    this.#host.log(`refused ${this.describe(client)}: ${error.message}`);
  }

  /**
   * Ends the connections whose tokens the table no longer has.
   * @param ending Called for each of them, before it is closed.
   */
  tableChanged(table: AppTable, ending?: (client: number, error: KvError) => void): void {
    this.#loggedAt.clear();
    for (const [client, caller] of this.#apps) {
      const { grant, identity, refusal } = caller;
      if (!grant || refusal || table.stillGrants(identity as AppIdentity, grant)) continue;
      const text = `the token ${tokenLabel(grant)} was revoked; create another with: token add ${grant.app}`;
      caller.refusal = new KvError("UNAUTHORIZED", text);
      ending?.(client, caller.refusal);
      this.#host.disconnect(client);
    }
  }

  /** Refuses all further requests of a connection, which has to connect again. */
  expel(client: number, error: KvError): KvError {
    const caller = this.#apps.get(client);
    if (caller) caller.refusal = error;
    return error;
  }

  /** The number of open connections, by the label of their token. */
  connections(): ReadonlyMap<string, number> {
    const counts = new Map<string, number>();
    for (const { grant, refusal, isLocal } of this.#apps.values())
      if (grant && !refusal && !isLocal) counts.set(tokenLabel(grant), (counts.get(tokenLabel(grant)) ?? 0) + 1);
    return counts;
  }

  /** For `clients` and the slow log. */
  fieldsOf(client: number): CallerFields {
    const { grant, name } = this.#callers.get(client) ?? this.#gone.get(client) ?? {};
    return { ...(grant && { app: grant.app, token: grant.token }), ...(name !== undefined && { name }) };
  }

  /** For the log: `127.0.0.1:50312 (shop/1, "web-3")`. */
  describe(client: number): string {
    const caller = this.#callers.get(client);
    if (!caller) return "a client in this process";
    const { peer, identity, grant, name } = caller;
    const token = "operator" in identity ? identity.operator : grant && tokenLabel(grant);
    const known = [token, name && JSON.stringify(name)].filter((part) => part);
    return known.length === 0 ? peer : `${peer} (${known.join(", ")})`;
  }
}
