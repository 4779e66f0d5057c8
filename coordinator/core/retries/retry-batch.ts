// Searches for the first attempts of the retries in one batch. The agreed value decides most of
// them (C8). The others share one chain of receipts (C21).
import { KvError } from "../../../shared/errors.ts";
import { compare } from "../../../shared/model/record.ts";
import type { ReadResult } from "../../../shared/protocol/node-messages.ts";
import type { Coroutine } from "../coroutine.ts";
import type { Epoch } from "../epoch.ts";
import { firstAttempt, isTraceable, type Retry, tracedAttempt } from "./first-attempt.ts";
import { failed, type WriteOutcome } from "../sequencer/operation.ts";
import { ClientOrder } from "./receipts.ts";
import type { ReplicaIo } from "../sequencer/replica-io.ts";

/**
 * Needs the lock of their key.
 * @returns the outcome of each retry, or undefined if it may be applied now
 */
export function* firstAttempts(
  epoch: Epoch,
  io: ReplicaIo,
  retries: readonly Retry[],
  agreed: ReadResult,
): Coroutine<readonly (WriteOutcome | undefined)[]> {
  const outcomes = retries.map((retry) => firstAttempt(epoch, retry, agreed));
  const undecided = retries.filter((retry, index) => outcomes[index]?.type === "error" && isTraceable(epoch, retry));
  const [since] = undecided.map(({ earliest }) => earliest).toSorted(compare);
  const ancestry = since && (yield* io.trace(agreed, since));
  const applied = new ClientOrder();
  return retries.map((retry, index) => {
    let outcome = outcomes[index];
    if (ancestry && outcome?.type === "error") outcome = tracedAttempt(epoch, retry, ancestry, outcome);
    if (!outcome && index > 0 && applied.mayBeOvertaken(retry.operation)) outcome = overtaken();
    if (!outcome) applied.add(retry.operation);
    return outcome;
  });
}

function overtaken(): WriteOutcome {
  return failed(
    new KvError("TIMEOUT", "a later write of this client has reached the key first, so it was not repeated"),
  );
}
