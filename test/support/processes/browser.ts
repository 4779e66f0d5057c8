// A browser for tests of the console: the system's Chromium, controlled by playwright-core. Each
// page records its problems: errors, warnings, and requests to other machines.
//
// Tests are skipped if Chromium is not installed.
import { createRequire } from "node:module";
import fs from "node:fs";
import { chromium as driver, type Browser, type Page } from "playwright-core";

/** The first one has no windows, and needs half as much processor time. */
const PLACES = ["chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"].map(
  (name) => `/usr/bin/${name}`,
);

/** The path of Chromium. Undefined if it is not installed. */
export const CHROMIUM = [process.env["HOLDFAST_CHROMIUM"], ...PLACES].find(
  (place) => place !== undefined && fs.existsSync(place),
);

export async function openBrowser(): Promise<Browser> {
  if (CHROMIUM === undefined) throw new Error("Chromium is not installed");
  // In containers we are root, and then Chromium's own sandbox does not work.
  return await driver.launch({ executablePath: CHROMIUM, args: ["--no-sandbox"] });
}

export interface Watched {
  readonly page: Page;
  readonly problems: string[];
}

/** @param password For servers that ask for one. Without it the browser shows the error. */
export async function openPage(browser: Browser, url: string, password?: string): Promise<Watched> {
  const page = await browser.newPage({
    viewport: { width: 1360, height: 900 },
    reducedMotion: "reduce",
    ...(password !== undefined && { httpCredentials: { username: "anybody", password } }),
  });
  const problems: string[] = [];
  page.on("pageerror", (error) => problems.push(`error: ${error.message}`));
  page.on("console", (message) => {
    if (message.type() === "error" || message.type() === "warning") problems.push(`console: ${message.text()}`);
  });
  page.on("request", (request) => {
    if (new URL(request.url()).hostname !== "127.0.0.1") problems.push(`requests ${request.url()}`);
  });
  await page.goto(url);
  return { page, problems };
}

interface AxeResults {
  readonly violations: readonly {
    readonly id: string;
    readonly help: string;
    readonly nodes: readonly { readonly target: readonly string[] }[];
  }[];
}

/** The accessibility problems that axe finds. */
export async function accessibilityComplaints(page: Page): Promise<string[]> {
  const source = fs.readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
  await page.evaluate(source);
  const { violations } = (await page.evaluate("axe.run({ resultTypes: ['violations'] })")) as AxeResults;
  return violations.map(
    ({ id, help, nodes }) => `${id}: ${help}: ${nodes.map(({ target }) => target.join(" ")).join(", ")}`,
  );
}

/** The widths, in pixels, at which some of the buttons lie outside of what scrolls around them. */
export async function widthsThatCut(page: Page, buttons: string, widths: readonly number[]): Promise<number[]> {
  const cut: number[] = [];
  for (const width of widths) {
    await page.setViewportSize({ width, height: 900 });
    const isCut = `[...document.querySelectorAll(${JSON.stringify(buttons)})].some((button) =>
      button.getBoundingClientRect().right > button.closest(".scroll").getBoundingClientRect().right)`;
    if (await page.evaluate(isCut)) cut.push(width);
  }
  return cut;
}

/** By how many pixels the page is wider than its window. */
export async function overflowOf(page: Page): Promise<number> {
  return (await page.evaluate("document.documentElement.scrollWidth - innerWidth")) as number;
}
