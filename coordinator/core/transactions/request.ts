// Validates a client's `atomic` request, and turns it into an operation with defaults filled in.
import { KvError } from "../../../shared/errors.ts";
import { slotOf } from "../../../shared/model/hash.ts";
import { isJournal } from "../../../shared/model/journal.ts";
import { ATOMIC_CHECKED_KEYS_MAX, ATOMIC_KEYS_MAX, DEADLINE_MS_DEFAULT } from "../../../shared/limits.ts";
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
  const checked = new Map(checks.map(({ key, version }) => [key, version]));
  const changed = new Set(changes.map(({ key }) => key));
  const keys = new Set([...checked.keys(), ...changed]);
  if (keys.size === 0) throw new KvError("BAD_REQUEST", "a transaction needs at least one check or change");
  if (changed.size > ATOMIC_KEYS_MAX) throw tooManyKeys("change", ATOMIC_KEYS_MAX, changed.size);
  if (checked.size > ATOMIC_CHECKED_KEYS_MAX) throw tooManyKeys("check", ATOMIC_CHECKED_KEYS_MAX, checked.size);
  for (const key of keys) if (isJournal(key)) throw reservedKey(key);
  const twice = checks.find(({ key, version }) => checked.get(key) !== version);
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

function tooManyKeys(verb: "change" | "check", max: number, count: number): KvError {
  const limit = `a transaction can ${verb} at most ${max} keys`;
  return new KvError("BAD_REQUEST", `${limit}, this one ${verb}s ${count}; nothing was changed`);
}

/** For a key that clients cannot use. */
export function reservedKey(key: string): KvError {
  return new KvError("BAD_REQUEST", `key: ${JSON.stringify(key)} is reserved for transactions: use another one`);
}
