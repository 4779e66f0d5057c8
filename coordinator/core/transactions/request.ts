// Validates a client's `atomic` request, and turns it into an operation with defaults filled in.
import { KvError } from "../../../shared/errors.ts";
import { slotOf } from "../../../shared/model/hash.ts";
import { isJournal } from "../../../shared/model/journal.ts";
import { ATOMIC_KEYS_MAX, DEADLINE_MS_DEFAULT } from "../../../shared/limits.ts";
import { atomicBytes } from "../../../shared/protocol/atomic.ts";
import type { RequestOf } from "../../../shared/protocol/operations.ts";
import { earliestOf } from "../sequencer/first-attempt.ts";
import type { AtomicOperation, ClientNumber } from "../sequencer/operation.ts";

/**
 * @param seed Of the hash that maps keys to slots.
 * @throws KvError BAD_REQUEST, TOO_LARGE
 */
export function atomicOperation(
  client: ClientNumber,
  request: RequestOf<"atomic">,
  { seed, startedAt }: { readonly seed: number; readonly startedAt: number },
): AtomicOperation {
  const { id, checks = [], changes = [], operation = "", timeoutMs } = request;
  const keys = new Set([...checks, ...changes].map(({ key }) => key));
  if (keys.size === 0) throw new KvError("BAD_REQUEST", "a transaction needs at least one check or change");
  if (keys.size > ATOMIC_KEYS_MAX)
    throw new KvError("BAD_REQUEST", `a transaction has at most ${ATOMIC_KEYS_MAX} keys, this one has ${keys.size}`);
  for (const key of keys) if (isJournal(key)) throw reservedKey(key);
  const twice = checks.find(({ key, version }) => checks.some((one) => one.key === key && one.version !== version));
  if (twice) throw new KvError("BAD_REQUEST", `checks: "${twice.key}" cannot have two versions at once`);
  return {
    type: "atomic",
    client,
    id,
    checks,
    changes,
    slots: new Map([...keys].map((key) => [key, slotOf(key, seed)])),
    bytes: atomicBytes(checks, changes),
    level: "quorum",
    operation,
    earliest: earliestOf(request, checks),
    startedAt,
    deadline: Math.ceil(startedAt + (timeoutMs ?? DEADLINE_MS_DEFAULT)),
  };
}

/** For a key that clients cannot use. */
export function reservedKey(key: string): KvError {
  return new KvError("BAD_REQUEST", `key: ${JSON.stringify(key)} is reserved for transactions: use another one`);
}
