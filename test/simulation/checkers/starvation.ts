// Detects starvation: clients that got too few responses although the cluster could have served
// them.
import type { Operation } from "./history.ts";

/**
 * @param servedMin Share of its operations that a client must get an answer to
 * @returns a description of the least served client, if it got less than that
 */
export function starvedIn(operations: readonly Operation[], servedMin: number): string | undefined {
  const tallies = new Map<number, { asked: number; served: number }>();
  for (const { client, outcome, conditionMet, isImplied } of operations) {
    if (isImplied) continue;
    const tally = tallies.get(client) ?? { asked: 0, served: 0 };
    tallies.set(client, tally);
    tally.asked++;
    if (outcome === "ok" || conditionMet === false) tally.served++;
  }
  const [worst] = [...tallies]
    .filter(([, { asked, served }]) => served < servedMin * asked)
    .sort(([, a], [, b]) => a.served / a.asked - b.served / b.asked);
  if (!worst) return undefined;
  const [client, { asked, served }] = worst;
  return `client ${client} was served ${served} of ${asked} times, although the cluster could have done more`;
}
