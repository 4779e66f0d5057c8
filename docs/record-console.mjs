#!/usr/bin/env node
// Makes docs/images/console-light.png and console-dark.png: the console while three applications
// read and write. See test/pictures.md.

import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { chromium } from "playwright-core";
import { connect } from "../dist/shared/client/client.js";

const ROOT = fileURLToPath(new URL("..", import.meta.url));
const CHROMIUM = process.env["HOLDFAST_CHROMIUM"] ?? "/usr/bin/chromium";
const COORDINATOR = "127.0.0.1:7401";
const PAGE = "http://127.0.0.1:8001";
const THEMES = /** @type {const} */ (["light", "dark"]);
const SIZE = { width: 1420, height: 1280 };
/** Each caller makes one request after the other, and one in `writeEvery` is a write. */
const APPS = [
  { app: "shop", folder: "cart:", keys: 12_400, bytes: 600, callers: 8, writeEvery: 4 },
  { app: "blog", folder: "post:", keys: 3_100, bytes: 4_000, callers: 3, writeEvery: 31 },
  { app: "reports", folder: "month:", keys: 120, bytes: 400_000, callers: 0, writeEvery: 1 },
];
const ORDERS = [
  { user: "ann", item: "tea", count: 2 },
  { user: "bob", item: "cups", count: 6 },
  { user: "eve", item: "kettle", count: 1 },
  { user: "ann", item: "honey", count: 3 },
  { user: "joe", item: "teapot", count: 1 },
  { user: "mia", item: "cake", count: 4 },
  { user: "bob", item: "spoons", count: 12 },
];
const PAUSE_MS = 8;
/** Rates cover a minute, and the charts then have something to show. */
const LOAD_MS = 65_000;

/** @typedef {(typeof APPS)[number] & { kv: import("../dist/shared/client/client.js").KvClient }} App */

const folder = mkdtempSync(path.join(os.tmpdir(), "holdfast-console-"));
const options = { cwd: folder, env: { ...process.env, HOLDFAST_SKIP_BUILD: "1" } };
// With given ports, it fails if another cluster uses them, which must not get the keys.
const up = ["up", "--detach", "--port", "7401", "--http", "8001"];
execFileSync(process.execPath, [path.join(ROOT, "runtime"), ...up], { ...options, stdio: "inherit" });
const browser = await chromium.launch({ executablePath: CHROMIUM, args: ["--no-sandbox"] });
/** @type {App[]} */
const apps = [];
let isRunning = true;
try {
  for (const one of APPS) apps.push({ ...one, kv: await connectAs(one.app) });
  for (const app of apps)
    for (let from = 0; from < app.keys; from += 20)
      await Promise.all(Array.from({ length: 20 }, (_, index) => put(app, from + index)));
  const orders = apps[0].kv.stream("orders");
  for (let round = 0; round < 6; round++) for (const order of ORDERS) await orders.add(order);
  const load = Promise.all(apps.flatMap((app) => Array.from({ length: app.callers }, () => call(app))));
  load.catch(() => {}); // thrown below
  await sleep(LOAD_MS);
  for (const theme of THEMES) await takePicture(theme);
  isRunning = false;
  await load;
} finally {
  await browser.close();
  for (const { kv } of apps) await kv.close();
  execFileSync(process.execPath, [path.join(ROOT, "runtime"), "down"], { ...options, stdio: "inherit" });
  rmSync(folder, { recursive: true, force: true });
}

/** @param {string} app */
async function connectAs(app) {
  const headers = { "content-type": "application/json" };
  const answer = await fetch(`${PAGE}/apps`, { method: "POST", headers, body: JSON.stringify({ app }) });
  const { token } = await answer.json();
  return await connect(COORDINATOR, { token, timeoutMs: 60_000 });
}

/** @param {"light" | "dark"} colorScheme */
async function takePicture(colorScheme) {
  const page = await browser.newPage({ viewport: SIZE, deviceScaleFactor: 1.5, reducedMotion: "reduce", colorScheme });
  await page.goto(PAGE);
  await page.locator("summary", { hasText: "shop/" }).click();
  await page.locator(".stream-line", { hasText: "KiB" }).click();
  await page.locator(".messages li").first().waitFor();
  await page.mouse.move(0, 0);
  await page.locator("#apps", { hasText: "MiB" }).waitFor();
  await page.locator("#tile-rate", { hasText: "/s" }).waitFor();
  const [taken, picture] = [path.join(folder, "taken.png"), path.join(ROOT, `docs/images/console-${colorScheme}.png`)];
  await page.screenshot({ path: taken });
  await page.close();
  execFileSync("pngquant", ["--force", "--speed", "1", "--output", picture, "256", taken]);
}

/**
 * @param {App} app
 * @param {number} number
 */
async function put(app, number) {
  await app.kv.put(`${app.folder}${number}`, "x".repeat(app.bytes));
}

/** @param {App} app */
async function call(app) {
  for (let round = 0; isRunning; round++) {
    const number = Math.floor(app.keys ** Math.random()); // a few keys get much of the traffic
    await (round % app.writeEvery === 0 ? put(app, number) : app.kv.get(`${app.folder}${number}`));
    await sleep(PAUSE_MS);
  }
}
