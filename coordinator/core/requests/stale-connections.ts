// Invalidates connections that their clients have abandoned. The kernel retransmits the bytes of a
// closed connection for minutes, so a write can arrive long after its retry, or after the next
// write of its key. A connection is stale, and its writes are refused, if:
//
//   - it is older than the present leadership (C8): the retry may have gone to another leader;
//   - its client has written on another connection since (C14).
//
// A client that still uses a stale connection connects again.
import { KvError } from "../../../shared/errors.ts";
import type { ClientNumber } from "../sequencer/operation.ts";

interface Connection {
  /** The same for all connections of one client. Undefined if its hello has none. */
  readonly clientId: string | undefined;
  state: "unused" | "writing" | "stale";
}

export class StaleConnectionCheck {
  readonly #address: string;
  #leader: object | undefined;
  /** Those that have said hello. Only such clients retry writes. */
  readonly #connections = new Map<ClientNumber, Connection>();
  readonly #byClientId = new Map<string, Set<Connection>>();

  /** @param address Of this coordinator. */
  constructor(address: string) {
    this.#address = address;
  }

  /**
   * @param hasForeignEpoch Whether its client may take another leader's epoch for ours, from the
   * answer to its hello or from an old value. Its retries would claim that their first attempts went
   * there (takeover.ts).
   */
  connected(client: ClientNumber, clientId: string | undefined, hasForeignEpoch: boolean): void {
    if (this.#connections.has(client)) return; // a second hello must not revive a stale connection
    const connection: Connection = { clientId, state: hasForeignEpoch ? "stale" : "unused" };
    this.#connections.set(client, connection);
    if (clientId === undefined) return;
    const siblings = this.#byClientId.get(clientId) ?? new Set();
    this.#byClientId.set(clientId, siblings.add(connection));
  }

  disconnected(client: ClientNumber): void {
    const connection = this.#connections.get(client);
    this.#connections.delete(client);
    if (connection?.clientId === undefined) return;
    const siblings = this.#byClientId.get(connection.clientId);
    siblings?.delete(connection);
    if (siblings?.size === 0) this.#byClientId.delete(connection.clientId);
  }

  /**
   * Called at the end of every event loop iteration.
   * @param leader The current leadership of this process, if any.
   */
  leaderChanged(leader: object | undefined): void {
    if (leader === this.#leader) return;
    if (this.#leader !== undefined) for (const connection of this.#connections.values()) connection.state = "stale";
    this.#leader = leader;
  }

  /** Call it for every write. @throws KvError NOT_LEADER if the connection is stale */
  check(client: ClientNumber): void {
    const connection = this.#connections.get(client);
    if (connection === undefined || connection.state === "writing") return;
    if (connection.state === "unused") return this.#invalidateSiblings(connection);
    const text = `this connection to ${this.#address} is older than its leadership, or was replaced; nothing was done: connect again`;
    throw new KvError("NOT_LEADER", text, { leader: this.#address });
  }

  /**
   * A client writes only after hello is answered, and never returns to an earlier connection. So
   * every connection that can still deliver one of its earlier writes is known by now.
   */
  #invalidateSiblings(connection: Connection): void {
    const { clientId } = connection;
    if (clientId !== undefined) for (const sibling of this.#byClientId.get(clientId) ?? []) sibling.state = "stale";
    connection.state = "writing";
  }
}
