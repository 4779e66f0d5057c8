// The connection pool for direct reads from storage nodes.
import { KvError } from "../../errors.ts";
import { monotonicMs } from "../../process/clock.ts";
import type { HoldersAnswer } from "../../protocol/client-messages.ts";
import type { OpenSession, Session } from "./session.ts";

export type Member = HoldersAnswer["members"][number];

const OPEN_TIMEOUT_MS = 500;
const AVOID_MS = 1_000;

interface Link {
  session: Session | null;
  opening: Promise<Session> | null;
  /** No reconnect before this time. 0 after a successful one. */
  notBeforeMs: number;
  /** The session's `chunksReceived` when the node timed out. -1 if it has not. */
  silentAt: number;
}

/**
 * Opens sessions lazily, and skips unresponsive nodes.
 *
 * A node that was only busy gets reads again as soon as any data arrives from it. Otherwise the
 * pool reconnects after a second, in the background: a stopped process accepts connections without
 * replying, and no read should wait for it.
 */
export class NodeSessions {
  readonly #links = new Map<string, Link>();
  readonly #openSession: OpenSession;
  #closed = false;

  constructor(openSession: OpenSession) {
    this.#openSession = openSession;
  }

  /** Returns a responsive session, or else starts to open one in the background. */
  ready(member: Member): Session | undefined {
    const link = this.#link(member.address);
    const session = answering(link, member);
    if (session === undefined && !this.#closed && monotonicMs() >= link.notBeforeMs)
      this.session(member).catch(() => {}); // the next read sees it
    return session;
  }

  /** @throws KvError NODE_UNREACHABLE or WRONG_NODE */
  async session(member: Member): Promise<Session> {
    const link = this.#link(member.address);
    const session = answering(link, member);
    if (session) return session;
    if (this.#closed || monotonicMs() < link.notBeforeMs) throw unreachable(member);
    link.opening ??= this.#open(member, link);
    if (link.notBeforeMs === 0) return await link.opening;
    link.opening.catch(() => {}); // recorded in `notBeforeMs`
    throw unreachable(member);
  }

  /** Marks the node as unresponsive. */
  avoid(member: Member): void {
    const link = this.#link(member.address);
    link.notBeforeMs = monotonicMs() + AVOID_MS;
    link.silentAt = link.session?.chunksReceived ?? -1;
  }

  /** Closes the sessions with all other nodes. */
  keepOnly(members: readonly Member[]): void {
    const addresses = new Set(members.map(({ address }) => address));
    for (const [address, link] of this.#links) {
      if (addresses.has(address) || link.opening !== null) continue;
      link.session?.abandon("the node has left the cluster");
      this.#links.delete(address);
    }
  }

  /** All reads must have ended before. */
  async close(): Promise<void> {
    this.#closed = true;
    for (const { opening } of this.#links.values()) await opening?.catch(() => {}); // its caller got the error
    for (const { session } of this.#links.values()) await session?.close();
  }

  #link(address: string): Link {
    let link = this.#links.get(address);
    if (link === undefined) {
      link = { session: null, opening: null, notBeforeMs: 0, silentAt: -1 };
      this.#links.set(address, link);
    }
    return link;
  }

  async #open(member: Member, link: Link): Promise<Session> {
    try {
      link.session?.abandon("a new connection replaces it");
      link.session = null;
      const session = await this.#openSession(member.address, { timeoutMs: OPEN_TIMEOUT_MS });
      // The port may belong to another node or another cluster by now.
      if (session.incarnation !== member.incarnation) {
        await session.close();
        const text = `${member.address} is not node ${member.id} of this cluster`;
        throw new KvError("WRONG_NODE", text, { address: member.address });
      }
      link.session = session;
      link.notBeforeMs = 0;
      link.silentAt = -1;
      return session;
    } catch (error) {
      link.notBeforeMs = monotonicMs() + AVOID_MS;
      throw error;
    } finally {
      link.opening = null;
    }
  }
}

function answering({ session, silentAt }: Link, { incarnation }: Member): Session | undefined {
  if (!session?.open || session.incarnation !== incarnation) return undefined;
  return session.chunksReceived === silentAt ? undefined : session;
}

function unreachable({ address }: Member): KvError {
  return new KvError("NODE_UNREACHABLE", `${address} did not answer a moment ago`, { address });
}
