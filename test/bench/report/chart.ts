// Draws a chart from the committed report, as SVG for light and dark pages.
//
// After a new baseline, run `vitest run test/bench/bench.test.ts -u` to write it to docs/images/.
import type { Report, Row } from "./figures.ts";

/** The picture is 708 pixels wide but drawn on 600, so that its text stays legible on phones. */
const SHOWN_WIDTH = 708;
const WIDTH = 600;
const MARGIN = 24;
const BARS_AT = 100;
const BAR_WIDTH_MAX = 396;
const BAR_HEIGHT = 22;

/** The bars of a group share one scale. */
const GROUPS = [
  { title: "Writes on two disks (Redis: on one, and in the memory of a replica)", workload: "put, 256 in flight" },
  { title: "Reads that are linearizable (Redis: of one copy)", workload: "get, 256 in flight" },
] as const;

const STORES = { holdfast: "Holdfast", etcd: "etcd", redis: "Redis" } as const;

const THEMES = {
  light: {
    back: "#f6f8fa",
    frame: "#d1d9e0",
    text: "#1f2328",
    muted: "#59636e",
    ours: "#0969da",
    theirs: "#818b98",
    batched: "#c8cfd6",
  },
  dark: {
    back: "#151b23",
    frame: "#3d444d",
    text: "#f0f6fc",
    muted: "#9198a1",
    ours: "#4493f8",
    theirs: "#9198a1",
    batched: "#4c535b",
  },
};

type Colors = (typeof THEMES)["light"];

/** @param report Of a whole run. @throws Error if it lacks a row of the chart */
export function chartOf(report: Report, theme: "light" | "dark"): string {
  const colors = THEMES[theme];
  const parts: string[] = [];
  let y = MARGIN + 14;
  const write = (text: string, style: string): number =>
    parts.push(`<text x="${MARGIN}" y="${y}" ${style}>${text}</text>`);
  write("Operations per second, 256 in flight", `fill="${colors.text}" font-size="17" font-weight="600"`);
  for (const { title, workload } of GROUPS) {
    y += 36;
    write(title, `fill="${colors.muted}"`);
    y += 12;
    const row = rowOf(report, workload);
    const most = Math.max(...Object.values(row.stores).map(({ opsPerSecond }) => opsPerSecond));
    for (const [store, name] of Object.entries(STORES)) {
      parts.push(barOf(row, { store, name, most, y, colors }));
      y += BAR_HEIGHT;
    }
  }
  y += 30;
  const small = `fill="${colors.muted}" font-size="12"`;
  write("Faint: if the application sends batches. The client of Holdfast makes them by itself.", small);
  y += 18;
  const rounds = rowOf(report, GROUPS[0].workload).stores["holdfast"]?.rounds.length;
  const { cores } = report.machine;
  write(`Three nodes each. Servers and clients share ${cores} cores. Median of ${rounds} rounds.`, small);
  const height = y + MARGIN - 4;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${SHOWN_WIDTH}" viewBox="0 0 ${WIDTH} ${height}" font-family="-apple-system,BlinkMacSystemFont,'Segoe UI','Noto Sans',Helvetica,Arial,sans-serif" font-size="14">`,
    `<rect x=".5" y=".5" width="${WIDTH - 1}" height="${height - 1}" rx="8" fill="${colors.back}" stroke="${colors.frame}"/>`,
    ...parts,
    "</svg>",
    "",
  ].join("\n");
}

interface Bar {
  readonly store: string;
  readonly name: string;
  /** Operations per second of the longest bar. */
  readonly most: number;
  readonly y: number;
  readonly colors: Colors;
}

/** A peer's bar has two parts: without batches, and with them. */
function barOf({ stores }: Row, { store, name, most, y, colors }: Bar): string {
  const [each = 0, batched = each] = [store, `${store}, batched`].map((key) => stores[key]?.opsPerSecond);
  const widthOf = (speed: number): number => Math.round((speed / most) * BAR_WIDTH_MAX);
  const rect = (speed: number, fill: string): string =>
    `<rect x="${BARS_AT}" y="${y}" width="${widthOf(speed)}" height="${BAR_HEIGHT - 4}" rx="3" fill="${fill}"/>`;
  const best = Math.max(each, batched);
  const figure = best.toLocaleString("en", { maximumSignificantDigits: 3 });
  const weight = store === "holdfast" ? ` font-weight="600"` : "";
  return [
    `<text x="${MARGIN}" y="${y + 14}" fill="${colors.text}"${weight}>${name}</text>`,
    batched > each ? rect(batched, colors.batched) : "",
    rect(each, store === "holdfast" ? colors.ours : colors.theirs),
    `<text x="${BARS_AT + widthOf(best) + 8}" y="${y + 14}" fill="${colors.text}"${weight}>${figure}</text>`,
  ].join("");
}

function rowOf({ rows }: Report, workload: string): Row {
  const row = rows.find((one) => one.workload === workload);
  if (row === undefined) throw new Error(`the report has no row "${workload}"`);
  return row;
}
