#!/usr/bin/env node
// Makes docs/images/demo-light.svg and demo-dark.svg from a recording of the demo: see
// test/pictures.md.
//
// svg-term turns the recording into an animated SVG. This script shortens the waits before that,
// and afterwards sets the colours and makes the text look the same in every browser.

import { spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";

/** Longer waits of the recording are cut to this. */
const WAIT_S_MAX = 1.2;
/** How long the last picture stays before the animation begins again. */
const LAST_S = 6;
/** Lines that the demo prints. */
const ROWS = "19";
const PADDING = "24";
/** One character of svg-term's text, in its units. */
const CHARACTER = 1.002;
const FONTS = "ui-monospace,SFMono-Regular,Menlo,Consolas,'DejaVu Sans Mono','Liberation Mono',monospace";

/** svg-term's colours: background, text, grey, red, green, cyan. */
const COLORS = ["#282d35", "#b9c0cb", "#6f7783", "#e88388", "#a8cc8c", "#66c2cd"];
/**
 * Ours, in the same order; then the frame's. They are GitHub's colours for code, links and states.
 */
const THEMES = {
  light: ["#f6f8fa", "#1f2328", "#59636e", "#d1242f", "#1a7f37", "#0969da", "#d1d9e0"],
  dark: ["#151b23", "#f0f6fc", "#9198a1", "#f85149", "#3fb950", "#4493f8", "#3d444d"],
};

const recording = process.argv.at(2);
if (recording === undefined) {
  process.stderr.write("usage: node docs/record-demo.mjs <recording>\n");
  process.exit(2);
}
const picture = draw(shortened(readFileSync(recording, "utf8")));
for (const [theme, colors] of Object.entries(THEMES)) {
  const file = new URL(`images/demo-${theme}.svg`, import.meta.url);
  writeFileSync(file, `${painted(picture, colors)}\n`);
}

/** The same recording without long waits, and with time to read at its end. @param {string} text */
function shortened(text) {
  const [header, ...lines] = text.trimEnd().split("\n");
  let [now, before] = [0, 0];
  const events = lines.map((line) => {
    const [at, ...event] = JSON.parse(line);
    now += Math.min(at - before, WAIT_S_MAX);
    before = at;
    return JSON.stringify([now, ...event]);
  });
  return [header, ...events, JSON.stringify([now + LAST_S, "o", ""])].join("\n");
}

/** @param {string} input @returns {string} The SVG. */
function draw(input) {
  const args = ["--yes", "svg-term-cli@2.1.1", "--no-cursor", "--height", ROWS, "--padding", PADDING];
  const { status, stdout, stderr } = spawnSync("npx", args, { input, encoding: "utf8", maxBuffer: 2 ** 26 });
  if (status !== 0) throw new Error(`svg-term failed: ${stderr}`);
  return stdout;
}

/** @param {string} svg @param {string[]} colors */
function painted(svg, colors) {
  const frame = colors.at(-1);
  const [, last = "0"] = /to\{transform:translateX\((-\d+)px\)/.exec(svg) ?? [];
  return COLORS.reduce((text, color, index) => text.replaceAll(color, colors[index] ?? ""), svg)
    .replace(/width="([\d.]+)" height="([\d.]+)">/, 'width="$1" height="$2" viewBox="0 0 $1 $2">')
    .replace(/<rect width="([\d.]+)" height="([\d.]+)" rx="0" ry="0"/, (_rect, width, height) => {
      return `<rect x=".5" y=".5" width="${width - 1}" height="${height - 1}" rx="8" stroke="${frame}"`;
    })
    // Where nothing may move, the last picture is shown.
    .replace("</style>", "@media(prefers-reduced-motion:reduce){g{animation:none!important}}</style>")
    .replace('<g style="animation', `<g transform="translate(${last})" style="animation`)
    .replace(/font-family="[^"]*"/, `font-family="${FONTS}"`)
    .replace(/<text ([^>]*)>([^<]{2,})</g, (_text, attributes, words) => {
      // Fonts differ in width: without this, bars of two colours would overlap or leave a gap.
      const length = (words.length * CHARACTER).toFixed(3);
      return `<text ${attributes} textLength="${length}" lengthAdjust="spacingAndGlyphs">${words}<`;
    });
}
