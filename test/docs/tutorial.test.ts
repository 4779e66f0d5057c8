// Follows docs/tutorial.md from `open` to the killed leader, with two windows of a real browser.
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import type { Page } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import { HAS_PACKAGES, PACKAGES } from "../clients/packages.ts";
import { soon } from "../support/polling.ts";
import { freePort } from "../support/ports.ts";
import { CHROMIUM, openBrowser, openPage } from "../support/processes/browser.ts";
import { examplesOf, ROOT, type Running, Terminal } from "./terminal.ts";

const PAGE = "docs/tutorial.md";
const [PROGRAM = "", VIEWERS = "", LOAD = ""] = examplesOf(PAGE).flatMap(({ language, text }) =>
  language === "js" ? [text] : [],
);
const CAN_RUN = HAS_PACKAGES && CHROMIUM !== undefined;
/** Neither markup nor a partition key. */
const ODD_TITLE = "<b>a~x</b>";
/** It has passed, so its reminders are due. */
const DAY = "2026-05-18";
const NEXT_DAY = "2026-05-19";

function withConnect(program: string): string {
  const diff = examplesOf(PAGE).find(({ text }) => text.startsWith("- "))!.text;
  const added = diff.match(/(?<=^\+ ).*/gm)!;
  return diff.match(/(?<=^- ).*/gm)!.reduce((text, line, at) => text.replace(line, added[at]!), program);
}

async function setUp() {
  const [terminal, port, browser] = await Promise.all([Terminal.open(), freePort(), openBrowser()]);
  onTestFinished(() => terminal[Symbol.asyncDispose]());
  onTestFinished(() => browser.close());
  fs.symlinkSync(path.join(PACKAGES, "zod"), path.join(terminal.folder, "node_modules/zod"));
  fs.writeFileSync(path.join(terminal.folder, "viewers.mjs"), VIEWERS);
  const url = `http://127.0.0.1:${port}`;
  const run = async (name: string, source: string): Promise<Running> => {
    const local = source.replace("3000", String(port)).replaceAll("localhost", "127.0.0.1");
    fs.writeFileSync(path.join(terminal.folder, name), local);
    const running = terminal.start(`"$NODE" ${name} 2>&1`);
    await soon(async () => await (await fetch(url)).text());
    return running;
  };
  const openWindow = async () => {
    const opened = await openPage(browser, url);
    await opened.page.getByLabel("Day").fill(DAY);
    return opened;
  };
  return { terminal, url, run, openWindow };
}

async function book(page: Page, title: string, room: string, start: number, end: number): Promise<void> {
  await page.getByPlaceholder("What for?").fill(title);
  for (const [label, value] of Object.entries({ Room: room, From: start, To: end }))
    await page.getByLabel(label).selectOption(String(value));
  await page.getByRole("button", { name: "Book" }).click();
}

async function titlesIn(page: Page): Promise<string[]> {
  return (await page.locator("main button").allTextContents()).sort();
}

test("the program has at most 120 lines of 120 characters, and sets no timeout", () => {
  const lines = PROGRAM.trimEnd().split("\n");
  expect(lines.length).toBeLessThanOrEqual(120);
  expect(lines.filter((line) => line.length > 120 || line.includes("timeoutMs"))).toEqual([]);
});

test.skipIf(!CAN_RUN)("two windows stay current, and no request fails when the leader is killed", async () => {
  const { terminal, url, run, openWindow } = await setUp();
  const [, grow, kill] = terminal.commandsOf(PAGE, 3);
  const onOpen = await run("rooms.mjs", PROGRAM);
  const [one, other] = await Promise.all([openWindow(), openWindow()]);
  const bothShow = (...titles: string[]) =>
    expect.poll(() => Promise.all([titlesIn(one.page), titlesIn(other.page)])).toEqual([titles, titles]);
  const message = () => other.page.locator("output").textContent();

  await book(one.page, ODD_TITLE, "Attic", 9, 11);
  await bothShow(ODD_TITLE);
  await book(other.page, "Late", "Attic", 10, 12);
  await expect.poll(message).toBe(`That overlaps with ${ODD_TITLE}.`);
  await book(other.page, "Backwards", "Attic", 15, 14);
  await expect.poll(message).toBe("A booking must end after its start.");
  await expect.poll(() => onOpen.printed()).toBe(`Reminder: ${ODD_TITLE} at 9:00\n`);
  const rivals = [11, 12, 13, 14].map((start) =>
    fetch(`${url}/bookings?title=Rival&room=Attic&day=${DAY}&start=${start}&end=15`, { method: "POST" }),
  );
  expect((await Promise.all(rivals)).filter(({ ok }) => ok)).toHaveLength(1);
  await bothShow(ODD_TITLE, "Rival");
  await fetch(`${url}/bookings?title=Later&room=Attic&day=${NEXT_DAY}&start=9&end=10`, { method: "POST" });
  await one.page.getByText("Bookings on the next day: 1").waitFor();
  await expect.poll(() => onOpen.printed()).toContain("Reminder: Later");

  await onOpen.stop("SIGINT");
  await terminal.shell(grow);
  const onCluster = await run("rooms.mjs", withConnect(PROGRAM));
  one.page.once("dialog", (dialog) => void dialog.accept());
  await one.page.getByText("Rival").click();
  await bothShow(ODD_TITLE);

  await expect.poll(() => terminal.shell("npx holdfast status --json")).toMatch(/"standbys":\[[^\]]/);
  const load = await run("load.mjs", LOAD);
  const answered = (): number =>
    Number(
      load
        .printed()
        .match(/(?<=ok: )\d+/g)
        ?.at(-1) ?? 0,
    );
  await expect.poll(answered).toBeGreaterThan(20);
  await terminal.shell(kill);
  await book(other.page, "Failover", "Garden", 9, 11);
  await bothShow(ODD_TITLE, "Failover");
  await expect.poll(() => onCluster.printed()).toContain("Reminder: Failover");
  await expect.poll(answered).toBeGreaterThan(answered() + 50);
  expect(load.printed()).not.toMatch(/failed: [^0]/);
  expect(onCluster.printed()).toMatch(/^(Reminder: .*\n)+$/);
  // The program was stopped once, and has refused two bookings.
  expect([...one.problems, ...other.problems].filter((problem) => !/net::ERR_|40[09]/.test(problem))).toEqual([]);
});

test.skipIf(!CAN_RUN)("the page opens the local day on an American evening", async () => {
  const { run, openWindow } = await setUp();
  await run("rooms.mjs", PROGRAM);
  const { page } = await openWindow();
  const session = await page.context().newCDPSession(page);
  await session.send("Emulation.setTimezoneOverride", { timezoneId: "America/Denver" });
  await page.clock.setFixedTime(`${NEXT_DAY}T02:00Z`);
  await page.goto(page.url());
  expect(await page.getByLabel("Day").inputValue()).toBe(DAY);
});

// See test/pictures.md.
if (process.env["PICTURES"] !== undefined)
  test("the pictures show seven bookings", async () => {
    const { url, run, openWindow } = await setUp();
    await run("rooms.mjs", PROGRAM);
    const { page } = await openWindow();
    await page.setViewportSize({ width: 920, height: 720 });
    await book(page, "Sprint planning", "Attic", 9, 11);
    await book(page, "Design review", "Attic", 14, 16);
    await book(page, "Stand-up", "Garden", 8, 9);
    await book(page, "Team lunch", "Garden", 12, 13);
    await book(page, "Retrospective", "Garden", 15, 17);
    await book(page, "Customer workshop", "Library", 10, 13);
    await book(page, "Interview", "Library", 14, 15);
    await fetch(`${url}/bookings?title=Later&room=Attic&day=${NEXT_DAY}&start=9&end=10`, { method: "POST" });
    await page.getByText("Bookings on the next day: 1").waitFor();
    await expect.poll(() => titlesIn(page)).toHaveLength(7);
    await book(page, "Budget meeting", "Attic", 10, 12);
    await page.getByText("That overlaps").waitFor();
    for (const colorScheme of ["light", "dark"] as const) {
      await page.emulateMedia({ colorScheme });
      const small = execFileSync("pngquant", ["--speed", "1", "-"], { input: await page.screenshot() });
      fs.writeFileSync(path.join(ROOT, `docs/images/tutorial-${colorScheme}.png`), small);
    }
  });
