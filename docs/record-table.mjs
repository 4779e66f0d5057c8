#!/usr/bin/env node
// Makes docs/images/records-light.png and records-dark.png: a collection in the console's table.
// See test/pictures.md.

import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { chromium } from "playwright-core";
import { open } from "../dist/coordinator/embedded/embedded.js";

const IMAGES = fileURLToPath(new URL("images", import.meta.url));
const CHROMIUM = process.env["HOLDFAST_CHROMIUM"] ?? "/usr/bin/chromium";
const PORT = 8001;
const THEMES = /** @type {const} */ (["light", "dark"]);
const SIZE = { width: 1420, height: 698 };
const USERS = 1_284;
const CITIES = ["Oslo", "Lisbon", "Osaka", "Accra", "Vienna", "Lima", "Toronto"];
const ROLES = [["editor"], ["admin", "billing"], ["viewer"], ["editor", "billing"], ["viewer"]];
const schema = { "~standard": { version: 1, vendor: "none", validate: (value) => ({ value }) } };

const folder = mkdtempSync(path.join(os.tmpdir(), "holdfast-table-"));
const kv = await open(path.join(folder, "data"), { http: PORT, timeoutMs: 60_000 });
const browser = await chromium.launch({ executablePath: CHROMIUM, args: ["--no-sandbox"] });
try {
  for (const name of ["invoices", "orders", "products"]) await kv.collection(name, { schema }).prepare();
  const indexes = { plan: { by: ["plan"], sort: ["joined"] } };
  const users = kv.collection("users", { schema, unique: { email: ["email"] }, indexes });
  await users.prepare();
  await Promise.all(Array.from({ length: USERS }, (_, number) => users.insert(userOf(number))));
  for (const theme of THEMES) await takePicture(theme);
} finally {
  await browser.close();
  await kv.close();
  rmSync(folder, { recursive: true, force: true });
}

/** @param {number} number */
function userOf(number) {
  const hash = createHash("sha256").update(String(number)).digest();
  return {
    id: hash.toString("hex", 0, 4),
    email: `user${number}@example.org`,
    city: CITIES[number % CITIES.length],
    verified: hash[4] > 70,
    plan: "team",
    seats: 2 + (hash[5] % 40),
    roles: ROLES[number % ROLES.length],
    joined: new Date(Date.UTC(2026, 0, 1) + number * 23_456_789).toJSON(),
  };
}

/** @param {"light" | "dark"} colorScheme */
async function takePicture(colorScheme) {
  const page = await browser.newPage({ viewport: SIZE, deviceScaleFactor: 1.5, reducedMotion: "reduce", colorScheme });
  await page.goto(`http://127.0.0.1:${PORT}/#records?collection=users&index=plan&value=team&reverse=true`);
  for (const text of ["invoices", "1,284 records", "Live"]) await page.getByText(text, { exact: true }).waitFor();
  const [taken, picture] = [path.join(folder, "taken.png"), path.join(IMAGES, `records-${colorScheme}.png`)];
  await page.screenshot({ path: taken });
  await page.close();
  execFileSync("pngquant", ["--force", "--speed", "1", "--output", picture, "128", taken]);
}
