// Reads and replaces a cluster's table of applications, for `follow` and `switchover`.
//
// The table is part of the cluster state, so the change stream does not have it. A follower polls
// it before each mark. The leader only sends it if the state has changed.
import { assert } from "../../shared/assert.ts";
import type { KvClient } from "../../shared/client/client.ts";
import { CLIENT_INTERNALS } from "../../shared/client/requests/client-internals.ts";
import type { LeaderFinder } from "../../shared/client/connection/leader-finder.ts";
import type { Session } from "../../shared/client/connection/session.ts";
import { KvError } from "../../shared/errors.ts";
import { type Application, parseApplications } from "../../shared/model/applications.ts";
import { monotonicMs } from "../../shared/process/clock.ts";
import { checkFitsLine, isSameTable } from "../../shared/protocol/applications/application-transfer.ts";

const LEADER_MS = 1_000;
/** A large table may have to cross a slow link. */
const CALL = { timeoutMs: 10_000 } as const;

export class ClusterApplications {
  readonly #finder: LeaderFinder;
  /** A ballot means nothing at another leader, which may have gone back to older data. */
  #known: { readonly session: Session; readonly ballot: string; readonly table: readonly Application[] } | undefined;

  constructor(finder: LeaderFinder) {
    this.#finder = finder;
  }

  /** Those of the cluster that a client is connected to. */
  static of(kv: KvClient): ClusterApplications {
    const internals = CLIENT_INTERNALS.get(kv);
    assert(internals !== undefined, "each client has a finder");
    return new ClusterApplications(internals.finder);
  }

  /** @throws KvError */
  read(): Promise<readonly Application[]> {
    return this.#atLeader(async (session) => {
      const known = this.#known?.session === session ? this.#known : undefined;
      const request = { op: "exportapps", ...(known && { ballot: known.ballot }) } as const;
      const answer = await session.call(request, undefined, CALL);
      const table = known && answer.applications === undefined ? known.table : parseApplications(answer.applications);
      this.#known = { session, ballot: answer.ballot, table };
      return table;
    });
  }

  /** Writes only if the cluster has another table. @throws KvError */
  async replace(applications: readonly Application[]): Promise<void> {
    if (isSameTable(await this.read(), applications)) return;
    checkFitsLine(applications, this.#finder.valueBytesMax);
    await this.#atLeader((session) => session.call({ op: "importapps", applications, replace: true }, undefined, CALL));
  }

  async #atLeader<Result>(ask: (session: Session) => Promise<Result>): Promise<Result> {
    await this.#finder.wait({ deadlineAtMs: monotonicMs() + LEADER_MS, signal: undefined });
    const { session } = this.#finder;
    if (session === null) throw this.#finder.noLeader("for the applications");
    try {
      return await ask(session);
    } catch (error) {
      if (error instanceof KvError && error.code === "NOT_LEADER")
        this.#finder.notLeader(session, error.details["leader"]);
      throw error;
    }
  }
}
