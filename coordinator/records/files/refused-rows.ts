// Collects the rows that an import refuses. A wrong column fails every row, so each column is
// reported once: its first problem, and the numbers of its other rows.
import type { Remarks } from "./remarks.ts";
import type { Problem } from "./rows.ts";

interface Group {
  readonly first: Problem;
  readonly places: Set<string>;
}

export class RefusedRows {
  count = 0;
  readonly #groups = new Map<string, Group>();

  add(place: string, problems: readonly Problem[]): void {
    if (problems.length > 0) this.count++;
    for (const first of problems) {
      const key = first.path?.filter((step) => typeof step === "string").join(".") ?? first.kind ?? first.problem;
      const group = this.#groups.get(key) ?? { first, places: new Set() };
      this.#groups.set(key, group);
      group.places.add(place);
    }
  }

  /** Such as `row 2: age "x" is not a plain number; also refused in rows 3-9, 12`. */
  lines({ titles }: Remarks): string[] {
    return [...this.#groups.values()].map(({ first, places }) => {
      const [place, ...others] = places;
      const title = first.path && titles.get(String(first.path[0]));
      const column = title === undefined ? "" : `, in the column ${JSON.stringify(title)}`;
      return `${place}: ${first.problem}${column}${others.length > 0 ? `; also refused in ${rangesOf(others)}` : ""}`;
    });
  }
}

/** @param places Ascending, and all with the same word, such as `row 3`. */
function rangesOf(places: readonly string[]): string {
  const [word] = places[0]?.split(" ") ?? [];
  const numbers = places.map((place) => Number(place.split(" ")[1]));
  const starts = numbers.filter((number, at) => numbers[at - 1] !== number - 1);
  const ends = numbers.filter((number, at) => numbers[at + 1] !== number + 1);
  const ranges = starts.map((start, at) => (start === ends[at] ? start : `${start}-${ends[at]}`));
  return `${word}${places.length > 1 ? "s" : ""} ${ranges.join(", ")}`;
}
