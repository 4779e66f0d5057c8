// The rules for ranges in transactions (R).
import type { Table } from "../row.ts";

export const RANGES: Table = {
  "shared/client/transactions/transaction.ts": [
    ["R1", "this.#ranges.checksBeside(this.#reads.byKey.size)", "[]"],
    ["C8-unsent", 'withOutcome(error, "failed")', "error"],
  ],
  "coordinator/core/transactions/transaction.ts": [
    ["R2-retry", "stale && <<!isRetry(this.operation)>>", "true"],
    ["R3-intent", "isDirect = <<!this.#ranges>>", "true"],
    ["R3-dropped", "slotBeside(this.#epoch, slots)", "slots[0]"],
    ["R4-late", "ranges?.openWrite(id)", "undefined"],
    ["R4-reader", "?? <<ranges.openWrite()>>", "undefined"],
    ["R6", "this.#journals.withdraw(slots, version)", "this.#journals.remove(slots, version)"],
    ["R7", "this.#ranges?.holdNow === false", "false"],
  ],
  "coordinator/core/transactions/ranges.ts": [
    ["R2", "rangeVersion(check.key, live) === check.version", "true"],
    ["R3-again", "return <<this.#isUndisturbed>> ?", "true"],
    ["R3-versions", "range.versions === versions", "true"],
    ["R3-purged", "slot.stamp === stamp", "true"],
    ["R4", "written && conflict(written)", "undefined"],
    ["R4-crossed", "written && conflict(written)", "undefined"],
    ["R7-busy", "keys.some((key) => covers(check, key))", "false"],
    ["R7-line", "keys.length !== slot.inFlight", "false"],
    ["R7-journal", "covers(check, key)).length > <<0>>", "Infinity"],
    ["R7-expired", "isExpired(entry, time)", "false"],
    ["R5", "!found.isAgreed", "true"],
    ["R5-expired", "isUnclear(found)", "!found.isAgreed"],
  ],
  "coordinator/core/sequencer/at-once.ts": [["R7-at-once", "holdAtOnce({ epoch, journals }, ranges)", "true"]],
  "coordinator/core/transactions/add-groups.ts": [["R8-group", "operation.ranges.length > 0", "false"]],
  "shared/client/collections/queries/bounds/group-kind.ts": [
    ["R8-empty", "group.view.probes", "group.view.probes.slice(0, 1)"],
  ],
  "shared/client/collections/queries/queries.ts": [["R8-spelling", "view.probes", "view.probes.slice(0, 1)"]],
  "shared/client/streams/writers.ts": [["R8-batch", "checks.some(isRange)", "false"]],
};
