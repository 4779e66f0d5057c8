// A storage node's table of applications, against which it checks their direct reads (A5).
//
// The table comes from the newest cluster state that the node has, as a voter or from `learn`. That
// may be a state that no majority has accepted. It is still safe: it follows every accepted state
// with a lower ballot, so it has no token that one of those has revoked.
//
// The table only counts for ten minutes after a heartbeat has confirmed that it is current. So a
// node that restarts with an old state on its disk serves no application until it has caught up.

import { KvError } from "../../shared/errors.ts";
import { APP_TABLE_AGE_MS_MAX } from "../../shared/limits.ts";
import { type AppIdentity, AppTable, type Grant } from "../../shared/model/applications.ts";
import { applicationsIn } from "../../shared/model/cluster-state.ts";
import { type Ballot, compare, equal, ZERO } from "../../shared/model/record.ts";
import { Callers, type CallersHost } from "../../shared/protocol/callers.ts";
import type { Fields } from "../../shared/protocol/fields.ts";
import type { Voter } from "./voter.ts";

export class AppTokens {
  readonly callers: Callers;
  readonly #voter: Voter;
  #parsed = { ballot: ZERO, table: new AppTable([]) };
  #confirmedAt = -Infinity;
  #now = 0;

  constructor(voter: Voter, host: Omit<CallersHost, "lookUp">) {
    this.#voter = voter;
    this.callers = new Callers("node", { ...host, lookUp: (identity) => this.#lookUp(identity) });
  }

  /** Parsed on demand, because a rebalance changes the state many times a second. */
  get table(): AppTable {
    const { ballot, state } = this.#voter.newest;
    if (!equal(ballot, this.#parsed.ballot)) this.#parsed = { ballot, table: new AppTable(applicationsIn(state)) };
    return this.#parsed.table;
  }

  /** Like `Callers.admit`. */
  admit(peer: number, line: Fields, now: number): Grant | undefined {
    this.#now = now;
    const grant = this.callers.admit(peer, line);
    if (grant && !this.#isCurrent) throw this.callers.expel(peer, this.#unconfirmed());
    return grant;
  }

  /** @param current The ballot of the leader's state, if it has applications and holds its lease */
  heartbeat(current: Ballot | undefined, now: number): void {
    if (current && compare(this.#voter.newest.ballot, current) >= 0) this.#confirmedAt = now;
  }

  /** Ends the connections of revoked tokens (A4). */
  stateChanged(): void {
    if (this.callers.hasApps) this.callers.tableChanged(this.table);
  }

  get #isCurrent(): boolean {
    return this.#now - this.#confirmedAt <= APP_TABLE_AGE_MS_MAX; // A5
  }

  /** A refusal names the leader, which may know a newer token. */
  #lookUp(identity: AppIdentity): Grant | KvError {
    if (!this.#isCurrent) return this.#unconfirmed();
    const found = this.table.grantOf(identity);
    return found instanceof KvError ? new KvError(found.code, found.message, this.#voter.leaderHint()) : found;
  }

  #unconfirmed(): KvError {
    const text = "this storage node has no current table of applications. Ask the coordinator";
    return new KvError("NO_LEADER", text, this.#voter.leaderHint());
  }
}
