// The console of an embedded store, in a real browser.
import { expect, test } from "vitest";
import { data, opened, useDataDirectories } from "../coordinator/embedded/folders.ts";
import { accessibilityComplaints, CHROMIUM, openBrowser, openPage } from "../support/processes/browser.ts";
import { freePort } from "../support/processes/cluster-process.ts";
import { soon } from "../support/soon.ts";

useDataDirectories();

test.skipIf(CHROMIUM === undefined)(
  "a store is healthy, and shows nothing that only a cluster has (skipped without Chromium)",
  { timeout: 180_000 },
  async () => {
    const http = await freePort();
    await (await opened(data, { http })).put("apple", "red");
    await using browser = await openBrowser();
    const { page, problems } = await openPage(browser, `http://127.0.0.1:${http}/`);
    page.setDefaultTimeout(60_000);
    await soon(async () => expect(await page.locator("#tile-health").textContent()).toBe("Healthy"));
    await page.locator("#key-list").getByText("apple").click();
    await page.locator("#key-detail textarea").waitFor();
    await page.locator("#events .event").first().waitFor();
    const shown = await page.locator("body").innerText();
    expect(shown).toContain("embedded, with one copy");
    expect(shown).not.toMatch(/embedded\.invalid|\bring\b|standby|replica|copies|add nodes?|remove|--join/i);
    expect(await accessibilityComplaints(page)).toEqual([]);
    expect(problems).toEqual([]);
  },
);
