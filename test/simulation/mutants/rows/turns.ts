// Planted bugs of the turns of transactions.
import type { Table } from "../row.ts";

export const TURNS: Table = {
  "coordinator/core/transactions/turns.ts": [
    ["T17", "this.#bytes === 0", "true"],
    ["T17-range", "return <<withPartition(key)>>.some", "[key]"],
    ["T17-bounds", "hasRead(keys, name, key)", "true"],
    ["T17-neighbour", "hasRead(reader, name, key)", "true"],
    ["T17-tenant", "keysOf(<<request>>)", '({ ...request, prefix: "" })'],
    ["T17-order", "claim.blocker !== undefined", "false"],
    ["T17-retry", "firstEpoch !== undefined", "false"],
    ["T17-plain", "givesWay !== true", "false"],
    ["T17-rival", "this.#isClaimed(change.key)", "true"],
    [
      "T17-readers",
      "claim.blocker?.followers.add(claim)",
      "claim.blocker ??= this.#readers.before(keys.reads, claim, () => true);",
    ],
    ["T17-lapse", "(claim, <<TURN_MS>>,", "20_000"],
    ["T17-frozen", "(claim, <<TURN_POLL_MS>>,", "20_000"],
    ["T17-prolonged", "this.#setKeys(claim, keys);", "this.#startTurn(claim);"],
    ["T17-application", "if (<<isAppFull>> ||", "false"],
  ],
  "shared/protocol/applications/boundary.ts": [
    ["T17-prefix", "of <<rule.keys>>)", '(op === "waitturn" ? [] : rule.keys)'],
    ["T17-read-only", "if (<<rule.writes>> &&", '(rule.writes && op !== "waitturn")'],
  ],
  "shared/client/transactions/turn.ts": [
    ["T17-patience", "timeoutMs / 2", "timeoutMs"],
    ["T17-late", "!this.#hasLost && <<this.#patienceMs > 0>>", "true"],
    ["T17-closing", "!this.#internals.gate.isOpen", "false"],
    ["T17-backlog", "(this.#backlog?.overdueWrites ?? 0) > 0", "false"],
    ["T17-slow", "this.#functionMs >= TURN_MS", "false"],
    ["T17-backoff", "++this.#lossesInTurn < LOSSES_IN_TURN_MAX", "true"],
  ],
  "shared/client/transactions/transaction.ts": [
    ["T17-checks", "of <<stored>>) atomic.check", "(this.#turn?.committing(0) === false ? [] : stored)"],
    ["T17-blind", "if (<<hasRead>> &&", "true"],
  ],
  "shared/client/requests/retries/retry-conflicts.ts": [
    ["T17-runs", "if (!hasGivenWay(error))", "if (hasGivenWay(error)) run++;"],
  ],
  "shared/client/streams/commit.ts": [["T17-messages", "=> <<addition.givesWay>>", "false"]],
};
