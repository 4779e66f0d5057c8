// Prints the figures of greedy clients: one line per figure, with the builds side by side.
import type { GreedyFigure } from "./figures.ts";
import { inColumns, short } from "./figure-text.ts";

/** Marks a figure that misses its limit with `!`. */
export function greedyTableOf(figures: readonly GreedyFigure[]): string[] {
  if (figures.length === 0) return [];
  const stores = [...new Set(figures.map(({ store }) => store))];
  const first = figures.filter(({ store }) => store === stores[0]);
  const lines = first.map((figure, index) => {
    const { load, name } = figure;
    const cells = stores.map((store) => cellOf(figures.find((other) => isSame(other, { load, name, store }))));
    return [load === first[index - 1]?.load ? "" : load, name, ...cells, limitOf(figure)];
  });
  return inColumns([["greedy clients", "figure", ...stores, "limit"], ...lines], (column) => column < 2);
}

function isSame(figure: GreedyFigure, wanted: Pick<GreedyFigure, "load" | "name" | "store">): boolean {
  return figure.load === wanted.load && figure.name === wanted.name && figure.store === wanted.store;
}

function cellOf(figure: GreedyFigure | undefined): string {
  if (figure === undefined) return "";
  const { value, atLeast = Number.NEGATIVE_INFINITY, atMost = Number.POSITIVE_INFINITY } = figure;
  const missed = !(value >= atLeast && value <= atMost);
  return `${Number.isInteger(value) ? value : short(value)}${missed ? " !" : "  "}`;
}

function limitOf({ atLeast, atMost }: GreedyFigure): string {
  if (atLeast !== undefined) return `≥ ${atLeast}`;
  return atMost === undefined ? "" : `≤ ${atMost}`;
}
