// Asks a cluster to add this node (`node_server --join`). Any node or coordinator of the cluster
// can be asked: it names the leader. If nobody answers or there is no leader, the node tries again,
// with growing pauses. If the cluster refuses for good, for example because the id is taken, the
// node logs the reason and waits for the operator.
//
// A node that is already a member asks as well. This tells the cluster if its address has changed.

import { setTimeout as sleep } from "node:timers/promises";
import type { Logger } from "pino";
import { openSession } from "../shared/client/connection/session.ts";
import { KvError } from "../shared/errors.ts";
import type { Credentials } from "../shared/net/auth.ts";
import type { NodeId } from "../shared/model/record.ts";

interface JoinOptions {
  /** Addresses to ask, as `host:port`, one after the other. At least one. */
  readonly addresses: readonly string[];
  readonly node: NodeId;
  /** Where others reach this node. */
  readonly address: string;
  readonly weight: number | undefined;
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
/** Redirects to follow in one attempt. Two are needed if the leader changes meanwhile. */
const HOPS_MAX = 3;

/** Returns when the node was added or refused, or when it stops. Never rejects. */
export async function joinCluster(options: JoinOptions): Promise<void> {
  const { addresses, log, signal } = options;
  let waitMs = BACKOFF_MS_MIN;
  let told = "";
  for (let attempt = 0; !signal.aborted; attempt++) {
    const asked = addresses[attempt % addresses.length] as string;
    const refusal = await askToJoin(options, asked, HOPS_MAX);
    if (refusal === undefined) return;
    if (signal.aborted) return;
    if (!refusal.retryable) {
      log.error({ code: refusal.code, asked }, `the cluster refused this node: ${refusal.message}`);
      return;
    }
    if (refusal.message !== told)
      log.warn({ code: refusal.code, asked }, `cannot join yet, trying again: ${refusal.message}`);
    told = refusal.message;
    if ((attempt + 1) % addresses.length !== 0) continue;
    // Ends early if the node stops.
    await sleep(waitMs * (0.5 + Math.random() / 2), undefined, { signal }).catch(() => undefined);
    waitMs = Math.min(BACKOFF_MS_MAX, waitMs * 2);
  }
}

/** One attempt, which follows redirects to the leader. Returns undefined if the node was added. */
async function askToJoin(options: JoinOptions, asked: string, hops: number): Promise<KvError | undefined> {
  try {
    await askAt(options, asked);
    return undefined;
  } catch (error) {
    if (!(error instanceof KvError)) throw error;
    const { leader } = error.details;
    if (error.code !== "NOT_LEADER" || typeof leader !== "string" || leader === asked || hops <= 1) return error;
    return await askToJoin(options, leader, hops - 1);
  }
}

/** @throws KvError the refusal, or the reason why there was no answer */
async function askAt(options: JoinOptions, asked: string): Promise<void> {
  const { node, address, weight, credentials, log, signal } = options;
  const session = await openSession(asked, { timeoutMs: CONNECT_TIMEOUT_MS, credentials, signal });
  const stop = (): void => session.abandon("the node stops");
  signal.addEventListener("abort", stop, { once: true });
  let begun = false;
  try {
    const message = { op: "join" as const, node, address, ...(weight !== undefined && { weight }) };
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
