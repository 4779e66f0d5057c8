// Charts of throughput and latency in the last 15 minutes, drawn with uPlot. The data comes from
// the leader, so every page shows the same.
//
// A new leader has no data from before its election. The chart has a gap there, and a dashed line
// marks the election.

import { byId, latency, rate, setText } from "../format.js";
import { color, onTheme } from "../theme.js";
import uPlot from "../uPlot.esm.js";

const SHOWN_S_MIN = 120;
const SHOWN_S_MAX = 900;
const GAP_MS = 3_500;
const HEIGHT = 190;

const FIELDS = {
  throughput: ["readsPerSecond", "writesPerSecond"],
  latency: ["p50Ms", "p99Ms"],
};
const COLORS = { throughput: ["reads", "writes"], latency: ["p50", "p99"] };
const FORMATS = { throughput: rate, latency };
/** The vertical axes. Latency is logarithmic, or one outlier would flatten the rest. */
const SCALES = {
  throughput: { range: (_plot, _min, max) => [0, Math.max(10, (max ?? 0) * 1.15)] },
  latency: { distr: 3, range: (_plot, min, max) => [powersOfTen(min, max).at(0), powersOfTen(min, max).at(-1)] },
};
const LATENCY_MS_MIN = 0.1;

/** From the one below `min` to the one above `max`, in ms. */
function powersOfTen(min, max) {
  const first = Math.floor(Math.log10(Math.max(LATENCY_MS_MIN, min ?? 1)));
  const last = Math.max(first + 2, Math.ceil(Math.log10(max ?? 1)));
  return Array.from({ length: last - first + 1 }, (_, index) => 10 ** (first + index));
}

let samples = [];
/** When each leader was elected, in seconds since 1970, by its epoch. */
const elections = new Map();
const plots = new Map();

/** Adds older samples that are missing here. */
export function showHistory(list) {
  const known = new Set(samples.map(({ at }) => at));
  samples = [...samples, ...list.filter(({ at }) => !known.has(at))].sort((a, b) => a.at - b.at);
  draw();
}

export function showSample(sample) {
  samples.push(sample);
  setText("now-reads", rate(sample.readsPerSecond));
  setText("now-writes", rate(sample.writesPerSecond));
  setText("now-p50", latency(sample.p50Ms));
  setText("now-p99", latency(sample.p99Ms));
  draw();
}

/** @param at When the leader of this epoch was elected, in milliseconds since 1970. */
export function markLeader(epoch, at) {
  if (!elections.has(epoch)) elections.set(epoch, at / 1_000);
}

function draw() {
  const last = (samples.at(-1)?.at ?? Date.now()) / 1_000;
  samples = samples.filter(({ at }) => at / 1_000 > last - SHOWN_S_MAX);
  const first = Math.min((samples[0]?.at ?? Date.now()) / 1_000, ...elections.values());
  const min = Math.min(last - SHOWN_S_MIN, Math.max(last - SHOWN_S_MAX, first - 1));
  for (const [name, plot] of plots) {
    plot.setData(dataOf(name), false);
    plot.setScale("x", { min, max: last });
    label(name);
  }
}

/** The columns for uPlot, with an empty row where samples are missing. */
function dataOf(name) {
  const rows = samples.flatMap((sample, index) => {
    const row = [sample.at / 1_000, ...FIELDS[name].map((field) => sample[field])];
    const before = samples[index - 1]?.at ?? sample.at;
    return sample.at - before > GAP_MS ? [[before / 1_000 + 1, null, null], row] : [row];
  });
  return [0, 1, 2].map((column) => rows.map((row) => row[column]));
}

function label(name) {
  const last = samples.at(-1);
  const [first, second] = FIELDS[name].map((field) => FORMATS[name](last?.[field]));
  const text =
    name === "latency"
      ? `Latency of the last minutes, now: p50 ${first}, p99 ${second}`
      : `Throughput of the last minutes, now: ${first} reads and ${second} writes a second`;
  byId(name).setAttribute("aria-label", text);
  const isEmpty = samples.every((sample) => FIELDS[name].every((field) => sample[field] === null));
  byId(name).classList.toggle("no-data", isEmpty);
}

/** A point without neighbours has no line, so it needs a dot to be visible. */
function isolatedPoints(plot, series) {
  const values = plot.data[series];
  return values.flatMap((value, index) =>
    value !== null && (values[index - 1] ?? null) === null && (values[index + 1] ?? null) === null ? [index] : [],
  );
}

function drawElections(plot) {
  const { ctx, bbox } = plot;
  const scale = devicePixelRatio || 1;
  ctx.save();
  ctx.strokeStyle = ctx.fillStyle = color("muted");
  ctx.lineWidth = scale;
  ctx.setLineDash([4 * scale, 4 * scale]);
  ctx.font = `${11 * scale}px system-ui, sans-serif`;
  ctx.textBaseline = "top";
  for (const at of elections.values()) {
    const x = Math.round(plot.valToPos(at, "x", true));
    if (x < bbox.left || x > bbox.left + bbox.width) continue;
    ctx.beginPath();
    ctx.moveTo(x, bbox.top);
    ctx.lineTo(x, bbox.top + bbox.height);
    ctx.stroke();
    const isLeft = x < bbox.left + bbox.width / 2;
    ctx.textAlign = isLeft ? "left" : "right";
    ctx.fillText("new leader", x + (isLeft ? 6 : -6) * scale, bbox.top + 2 * scale);
  }
  ctx.restore();
}

function make(name) {
  const host = byId(name);
  plots.get(name)?.destroy();
  const axis = {
    stroke: color("muted"),
    grid: { stroke: color("grid"), width: 1 },
    ticks: { show: false },
    font: "11px system-ui, sans-serif",
  };
  const lines = COLORS[name].map((of) => ({
    stroke: color(of),
    width: 1.5,
    fill: name === "throughput" ? `${color(of)}1c` : undefined,
    points: { show: true, size: 4, fill: color(of), filter: isolatedPoints },
    spanGaps: false,
  }));
  const plot = new uPlot(
    {
      width: Math.max(200, host.clientWidth),
      height: HEIGHT,
      padding: [8, 18, 0, 0],
      legend: { show: false },
      cursor: { y: false, points: { size: 7 }, drag: { x: false, y: false } },
      scales: {
        x: { time: true },
        y: SCALES[name],
      },
      axes: [
        { ...axis, values: (_plot, times) => times.map(timeText), space: 80, size: 28 },
        {
          ...axis,
          size: 58,
          ...(name === "latency" && { splits: (_plot, _axis, min, max) => powersOfTen(min, max) }),
          values: (_plot, values) => values.map((value) => (value === 0 ? "0" : FORMATS[name](value))),
        },
      ],
      series: [{}, ...lines],
      hooks: { draw: [drawElections] },
    },
    dataOf(name),
    host,
  );
  plots.set(name, plot);
}

function timeText(seconds) {
  /** @type {Intl.DateTimeFormatOptions} */
  const parts = { hour: "2-digit", minute: "2-digit", ...(seconds % 60 !== 0 && { second: "2-digit" }) };
  return new Date(seconds * 1_000).toLocaleTimeString("en-GB", parts);
}

export function startCharts() {
  const all = Object.keys(FIELDS);
  for (const name of all) {
    make(name);
    new ResizeObserver(([entry]) => {
      const width = Math.floor(entry.contentRect.width);
      const plot = plots.get(name);
      if (width > 0 && plot.width !== width) plot.setSize({ width, height: HEIGHT });
    }).observe(byId(name));
  }
  onTheme(() => {
    for (const name of all) make(name);
    draw();
  });
}
