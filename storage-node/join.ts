// Adds this node to a cluster (`node_server --join`). Any node or coordinator works as a seed,
// because each names the leader. Transient errors are retried indefinitely, with exponential
// backoff. So is a refused token, because token files are reloaded. After a permanent error, such as
// a duplicate id, the node logs it and keeps running.
//
// A member sends the request too, so that the cluster learns a changed address. It also asks the
// leader that has contacted it, because the coordinators may have left all of its seeds.

import type { Logger } from "pino";
import { LeaderFinder } from "../shared/client/connection/leader-finder.ts";
import { openSession, type Session } from "../shared/client/connection/session.ts";
import { isRetryable, retryTransient } from "../shared/client/requests/retries/retry-transient.ts";
import { KvError } from "../shared/errors.ts";
import type { Credentials } from "../shared/net/auth.ts";
import type { NodeId } from "../shared/model/record.ts";
import { ANOTHER_NODE, unreachedText } from "../shared/model/unreachable.ts";

interface JoinOptions {
  /** Seeds, as `host:port`, in the order in which they are tried. At least one. */
  readonly addresses: readonly string[];
  /** The address of the leader that has contacted this node, if one has. */
  readonly knownLeader: () => string | undefined;
  readonly node: NodeId;
  readonly incarnation: string;
  /** Undefined for a blank node. */
  readonly cluster: string | undefined;
  /** The advertised address of this node. */
  readonly address: string;
  readonly weight: number | undefined;
  /** Only an operator's `cancel` ends the attempts. A retry can collide with an earlier request. */
  readonly isHealing?: boolean;
  readonly credentials: Credentials;
  readonly log: Logger;
  /** Aborted when the node stops. */
  readonly signal: AbortSignal;
}

const CONNECT_TIMEOUT_MS = 2_000;
/** The cluster has to confirm within this time that it has started to add the node. */
const BEGIN_TIMEOUT_MS = 15_000;
const BACKOFF_MS_MIN = 200;
const BACKOFF_MS_MAX = 5_000;

/**
 * Resolves when the node was added or refused, or when it stops.
 * @returns whether it was added
 */
export async function joinCluster(options: JoinOptions): Promise<boolean> {
  const { addresses, log, signal } = options;
  const asked = addresses.join();
  /** The latest failure, by the seed at which its attempt began. */
  const failures: string[] = [];
  let first = 0;
  const onRetry = (error: Error): void => {
    const { code, message } = error as KvError;
    if (!failures.includes(message)) log.warn({ code, asked }, `cannot join yet, trying again: ${message}`);
    failures[first] = message;
  };
  // Rotates the seeds: the first one may lead to a deposed leader in a network partition.
  const request = (attempt: number): Promise<void> => {
    const leader = options.knownLeader();
    const seeds = leader === undefined || addresses.includes(leader) ? addresses : [...addresses, leader];
    first = (attempt - 1) % seeds.length;
    return requestJoin({ ...options, addresses: [...seeds.slice(first), ...seeds.slice(0, first)] });
  };
  const shouldRetry = (error: unknown): boolean => {
    if (isRetryable(error)) return true;
    if (!(error instanceof KvError)) return false;
    return options.isHealing === true ? error.code !== "CANCELLED" : error.code === "UNAUTHORIZED";
  };
  try {
    await retryTransient(request, { pauseMs: backoffMs, signal, shouldRetry, onRetry });
    return !signal.aborted;
  } catch (error) {
    if (!(error instanceof KvError)) throw error;
    if (!signal.aborted) log.error({ code: error.code, asked }, `the cluster refused this node: ${error.message}`);
    return false;
  }
}

function backoffMs(attempt: number): number {
  return Math.min(BACKOFF_MS_MAX, BACKOFF_MS_MIN * 2 ** (attempt - 1)) * (0.5 + Math.random() / 2);
}

/** @throws KvError the refusal, or the reason why no leader answered */
async function requestJoin(join: JoinOptions): Promise<void> {
  const { addresses, node, incarnation, address, weight, credentials, log, signal } = join;
  const options = { timeoutMs: CONNECT_TIMEOUT_MS, credentials, signal };
  const session = await findCoordinator(
    addresses,
    async (seed) => await ofOwnCluster(await openSession(seed, options), join),
  );
  const asked = session.address;
  const stop = (): void => session.abandon("the node stops");
  signal.addEventListener("abort", stop, { once: true });
  let begun = false;
  try {
    const message = { op: "join" as const, node, incarnation, address, ...(weight !== undefined && { weight }) };
    const progress = ({ operation }: { readonly operation: string }): void => {
      if (!begun) log.info({ asked, operation }, "joining the cluster");
      begun = true;
    };
    const { phase } = await session.call(message, progress, { timeoutMs: BEGIN_TIMEOUT_MS });
    log.info({ asked, address, phase }, "joined the cluster");
  } finally {
    signal.removeEventListener("abort", stop);
    await session.close();
  }
}

/** V9: a seed's name may lead to another cluster for a while. Then the next seed is asked. */
async function ofOwnCluster(session: Session, { cluster }: JoinOptions): Promise<Session> {
  const theirs = session.hello.cluster ?? cluster;
  if (cluster === undefined || theirs === cluster) return session;
  await session.close();
  const advice = "it belongs to another cluster; check --join, --data-dir, and where that name leads";
  throw new KvError("NODE_UNREACHABLE", unreachedText([{ address: session.address, ...ANOTHER_NODE }], advice));
}

/**
 * The leader, or else a coordinator that waits for voters. That one refuses the request, but learns
 * the address: its election may need this node's vote (V6).
 */
async function findCoordinator(
  seeds: readonly string[],
  open: (address: string) => Promise<Session>,
): Promise<Session> {
  const found = await LeaderFinder.searchOnce(seeds, open);
  if (found.session !== undefined) return found.session;
  if (found.reachable === undefined || !found.error.retryable) throw found.error;
  const session = await open(found.reachable);
  if (session.hello.role === "waiting" && !session.isNode) return session;
  await session.close();
  throw found.error;
}
