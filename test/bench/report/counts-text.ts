// Prints what two builds need for an operation: messages and syncs, beside the ratio of their rates.
import { inColumns } from "./figure-text.ts";
import { OURS, type Row } from "./figures.ts";

const HEAD = ["times the other build", "rate ×", "messages/op", "×", "syncs/op", "×"];
/** With fewer than this for an operation, they are the background work of a row that needs none. */
const COUNT_MIN = 0.002;

/** Empty if nothing was counted. The counts are those of this build. */
export function countsTableOf(rows: readonly Row[]): string[] {
  const lines = rows.flatMap(({ workload, stores, ratios }) =>
    Object.entries(ratios).flatMap(([name, { throughput }]) => {
      const [ours, theirs] = [stores[OURS]?.counts, stores[name]?.counts];
      if (ours === undefined || theirs === undefined) return [];
      const counts = [...cellsOf(ours.messages, theirs.messages), ...cellsOf(ours.syncs, theirs.syncs)];
      return [[workload, throughput.toFixed(2), ...counts]];
    }),
  );
  return lines.length === 0 ? [] : inColumns([HEAD, ...lines], (column) => column === 0);
}

function cellsOf(ours: number, theirs: number): string[] {
  if (Math.max(ours, theirs) < COUNT_MIN) return ["0", "-"];
  return [ours.toFixed(3), theirs === 0 ? "∞" : (ours / theirs).toFixed(2)];
}
