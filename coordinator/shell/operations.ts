// Formats rebalancing operations: their progress, their summary, and the table of `ops`.

import type { TopologyChange } from "../../shared/protocol/client-messages.ts";
import type { OperationStatus } from "../../shared/protocol/answers/rebalance.ts";
import { countOf, durationText, safeText, type Style, tableLines } from "./text.ts";

/** The remaining time is estimated after this time. */
const ESTIMATE_AFTER_MS = 500;

/**
 * Such as `8.0 s left, 512/4096 slots, 12000 keys, 3400 keys/s`. A narrow terminal cuts the end.
 */
export function progressText(status: OperationStatus): string {
  const keysPerSecond = status.elapsedMs > 0 ? Math.round((status.keysMoved * 1_000) / status.elapsedMs) : 0;
  const left = timeLeftMs(status);
  const parts = [
    ...(left === undefined ? [] : [`${durationText(left)} left`]),
    `${status.slotsMoved}/${status.slotsTotal} slots`,
    status.keysTotal > 0 ? `${status.keysMoved}/${status.keysTotal} keys` : countOf(status.keysMoved, "key"),
    `${keysPerSecond} keys/s`,
    ...(status.phase === "moving" ? [] : [status.phase]),
  ];
  return parts.join(", ");
}

/**
 * Undefined at the beginning. Keys and slots count equally, because concurrent batches can copy most
 * keys before their first slots move.
 */
export function timeLeftMs(status: OperationStatus): number | undefined {
  const { slotsMoved, slotsTotal, keysMoved, keysTotal, elapsedMs } = status;
  if (slotsMoved === 0 || elapsedMs < ESTIMATE_AFTER_MS || slotsMoved >= slotsTotal) return undefined;
  const slotsDone = slotsMoved / slotsTotal;
  const done = keysTotal > 0 ? (slotsDone + Math.min(1, keysMoved / keysTotal)) / 2 : slotsDone;
  const leftMs = elapsedMs / done - elapsedMs;
  return leftMs < 1_000 ? 1_000 : Math.round(leftMs / 1_000) * 1_000;
}

/** What has moved, and how long clients had to wait for a slot. Empty if no key has moved. */
export function summaryLines(status: OperationStatus, style: Style): readonly string[] {
  if (status.keysMoved === 0) return [];
  const moved = `Moved ${countOf(status.slotsMoved, "slot")} and ${countOf(status.keysMoved, "key")}`;
  const { holdMs } = status;
  const held =
    holdMs === undefined ? "" : `; freeze per slot: p50 ${durationText(holdMs.p50)}, p99 ${durationText(holdMs.p99)}`;
  return [style.dim(`${moved} in ${durationText(status.elapsedMs)}${held}`)];
}

/** The table of `ops`, with notes below. The command is last, because its length has no limit. */
export function operationLines(operations: readonly OperationStatus[], style: Style): readonly string[] {
  const titles = [">op", "phase", ">slots", ">keys", ">running", ">ends", "command"];
  const rows = operations.map((operation) => {
    return [
      safeText(operation.operation),
      operation.phase,
      operation.slotsTotal === 0 ? "-" : `${Math.floor((operation.slotsMoved * 100) / operation.slotsTotal)}%`,
      String(operation.keysMoved),
      durationText(operation.elapsedMs),
      endText(operation),
      safeText(operation.command),
    ];
  });
  const notes = operations.flatMap((operation) =>
    (operation.notes ?? []).map((note) => style.yellow(`operation ${operation.operation}: ${safeText(note)}`)),
  );
  return [...tableLines(titles, rows, style), ...notes];
}

function endText(operation: OperationStatus): string {
  if (operation.endedAgoMs !== undefined) {
    const [, roughly = ""] = /^(\S+ \S+)/.exec(durationText(operation.endedAgoMs)) ?? []; // 2 min, not 2 min 5 s
    return `${roughly} ago`;
  }
  const left = timeLeftMs(operation);
  return left === undefined ? "-" : `in ${durationText(left)}`;
}

/** Returns the new lines for each progress report of an operation: every line appears once. */
export function operationMessages(
  change: TopologyChange["op"],
  started: readonly string[],
  style: Style,
): (status: OperationStatus) => readonly string[] {
  const printed = new Set<string>();
  return (status) => {
    const notes = (status.notes ?? []).map((note) => style.yellow(`Note: ${safeText(note)}`));
    const fresh = [...openingLines(change, started, status), ...notes].filter((line) => !printed.has(line));
    for (const line of fresh) printed.add(line);
    return fresh;
  };
}

function openingLines(
  change: TopologyChange["op"],
  started: readonly string[],
  { phase, ahead, operation }: OperationStatus,
): readonly string[] {
  if (phase === "failed" || phase === "cancelled") return [];
  if (phase !== "queued") return started;
  // Without `ahead`, it begins at once.
  return ahead === undefined ? [] : [`Operation ${operation} (${change}) waits for others to finish. See \`ops\`.`];
}
