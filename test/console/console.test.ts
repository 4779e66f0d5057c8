// The console in a real browser, with real processes: a leader, a standby, three storage nodes, and
// a fourth one that is added later. The tests share one page, which loads the console again for
// each of them: a new page would take as much processor time as a whole test.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { bullmqBackend } from "../../shared/adapters/bullmq.ts";
import { connect } from "../../shared/client/client.ts";
import { PATIENT, PATIENT_FLAGS } from "../support/patient.ts";
import { until } from "../support/polling.ts";
import { freePort } from "../support/ports.ts";
import {
  accessibilityComplaints,
  CHROMIUM,
  openBrowser,
  openPage,
  overflowOf,
  type Watched,
  widthsThatCut,
} from "../support/processes/browser.ts";
import {
  buildProgram,
  killNodes,
  killProcess,
  type NodeProcess,
  startNode,
  startProgram,
} from "../support/processes/node-process.ts";
import { LONG } from "../support/long.ts";

/** Much longer than anything takes on an idle machine. */
const WAIT_MS = 60_000;

let folder = "";
let browser: Browser;
const nodes = new Map<string, { readonly process: NodeProcess; readonly address: string }>();
let leader: { readonly process: NodeProcess; readonly http: string };
let standby: typeof leader;
let shared: Watched;

async function coordinator(name: string, ...more: string[]): Promise<typeof leader> {
  const [port, http] = [String(await freePort()), String(await freePort())];
  const file = path.join(name, "cluster.json");
  const args = ["serve", ...PATIENT_FLAGS, "--port", port, "--http", http, "--cluster-file", file, ...more];
  const process = startProgram("runtime", args, folder);
  await process.ready;
  return { process, http: `http://127.0.0.1:${http}` };
}

async function rest(target: string, body?: object, method = body ? "POST" : "GET"): Promise<Record<string, unknown>> {
  const headers = { "content-type": "application/json" };
  const answer = await fetch(`${leader.http}${target}`, {
    method,
    headers,
    ...(body && { body: JSON.stringify(body) }),
  });
  expect(answer.ok, `${method} ${target}: ${answer.status}`).toBe(true);
  return (await answer.json()) as Record<string, unknown>;
}

async function settled(): Promise<void> {
  await until(
    "the end of all operations",
    async () => {
      const { operations } = (await rest("/admin/operations")) as { operations: { phase: string }[] };
      return operations.every(({ phase }) => phase === "done") ? true : undefined;
    },
    WAIT_MS,
  );
}

interface View {
  readonly width: number;
  readonly height: number;
  readonly theme: "light" | "dark";
}

/** Loads the console of a coordinator in the shared page. */
async function opened(url: string, view: View = { width: 1360, height: 900, theme: "light" }): Promise<Watched> {
  const { page, problems } = shared;
  await page.goto("about:blank"); // ends what the last test has left
  problems.splice(0);
  await page.setViewportSize(view);
  await page.emulateMedia({ colorScheme: view.theme });
  await page.goto(url);
  await live(page);
  return shared;
}

async function live(page: Page): Promise<void> {
  await page.locator("#link-text", { hasText: "Live" }).waitFor();
}

/** Waits for the list of keys first: while it fills, the button moves, and a click can miss it. */
async function newKey(page: Page): Promise<void> {
  await page.locator("#search-note", { hasText: /^(?!Reading)./ }).waitFor();
  await page.getByRole("button", { name: "New key…" }).click();
}

const row = (page: Page, id: string): ReturnType<Page["locator"]> => page.locator(`tr[data-node="${id}"]`);
const ringShows = async (page: Page, words: string, state: "visible" | "attached" = "visible"): Promise<void> =>
  await page.locator(`#ring-canvas[aria-label*="${words}"]`).waitFor({ state });

const TITLE = CHROMIUM === undefined ? "the console: SKIPPED, chromium is not installed" : "the console";

describe.skipIf(CHROMIUM === undefined)(TITLE, () => {
  beforeAll(async () => {
    buildProgram();
    folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-console-"));
    browser = await openBrowser();
    shared = await openPage(browser, "about:blank");
    shared.page.setDefaultTimeout(WAIT_MS);
    for (const id of ["A", "B", "C", "D"]) {
      const process = startNode([String(await freePort()), "--data-dir", id], folder);
      nodes.set(id, { process, address: `127.0.0.1:${(await process.ready).port}` });
    }
    leader = await coordinator("leader");
  });
  afterAll(async () => {
    await browser.close();
    await killNodes();
    fs.rmSync(folder, { recursive: true, force: true });
  });

  test("an empty cluster offers to add the first node", async () => {
    const { page, problems } = await opened(leader.http);
    expect(await accessibilityComplaints(page)).toEqual([]);
    await page.getByRole("button", { name: "Add the first node…" }).click();
    await page.getByLabel("Address").fill(nodes.get("A")?.address ?? "");
    await page.getByRole("button", { name: "Show the plan" }).click();
    await page.getByText("The first node makes the cluster").waitFor();
    await page.locator("#dialog").getByRole("button", { name: "Add node" }).click();
    await row(page, "A").getByText("up").waitFor();
    await ringShows(page, "A 100 %");
    expect(problems).toEqual([]);
  });

  test("the page may load everything from this server, and nothing from others", async () => {
    const answer = await fetch(leader.http);
    await answer.text(); // otherwise `fetch` aborts it, and keeps an unused connection that gets a 408
    const policy = answer.headers.get("content-security-policy") ?? "";
    expect(policy).toContain("default-src 'none'");
    expect(policy).not.toMatch(/unsafe|\*|http:|data:/);
  });

  test("the ring shows nodes that were added through the API", async () => {
    const { page, problems } = await opened(leader.http);
    for (const id of ["B", "C"]) await rest("/admin/nodes", { id, address: nodes.get(id)?.address });
    await settled();
    await ringShows(page, "A 33 %, B 33 %, C 33 %");
    standby = await coordinator("standby", "--join", nodes.get("A")?.address ?? "");
    await page.locator("#coordinators .badge.standby").waitFor();
    expect(await widthsThatCut(page, "#nodes button", [360, 600, 768, 1200, 1280, 1920])).toEqual([]);
    expect(problems).toEqual([]);
  });

  const sizes = [
    { width: 390, height: 844, theme: "light" },
    { width: 1360, height: 900, theme: "dark" },
    { width: 390, height: 844, theme: "dark" },
    { width: 820, height: 1100, theme: "light" },
    { width: 1900, height: 1000, theme: "light" },
  ] as const;
  test.each(LONG ? sizes : sizes.slice(0, 2))(
    "the page fits and is readable at $width px with the $theme theme",
    async (view) => {
      const { page, problems } = await opened(leader.http, view);
      await ringShows(page, "C 33 %", "attached"); // a phone shows it with the nodes
      const parts = ["Health", "Events", "Keys", "Nodes"]; // a phone shows one at a time
      for (const name of view.width < 760 ? parts : parts.slice(0, 1)) {
        await page.getByRole("link", { name }).click();
        if (view.width < 760) await page.locator("nav [aria-current]", { hasText: name }).waitFor();
        await expect.poll(() => overflowOf(page)).toBeLessThanOrEqual(0);
        expect(await accessibilityComplaints(page)).toEqual([]);
      }
      expect(problems).toEqual([]);
    },
  );

  test("the list of keys is longer than a page of a scan", async () => {
    const operations = Array.from({ length: 1_001 }, (_, index) => ({ op: "put", key: `page:${index}`, value: "x" }));
    for (const from of [0, 500, 1_000]) await rest("/batch", { operations: operations.slice(from, from + 500) });
    const { page } = await opened(leader.http);
    await page.getByLabel("Prefix").fill("page:");
    await page.getByRole("button", { name: "Search" }).click();
    await page.getByText("1,001 keys with the prefix page:").waitFor();
    await expect.poll(() => page.locator("#key-list button.key").first().textContent()).toBe("0");
  });

  test("a key is stored, found, read with its replicas, changed and deleted", async () => {
    const { page, problems } = await opened(leader.http);
    await newKey(page);
    await page.getByLabel("Key", { exact: true }).fill("fruit/äpple ?#%");
    await page.getByLabel("Value", { exact: true }).fill("first");
    await page.getByRole("button", { name: "Store" }).click();
    await page.getByText(/Done: version/).waitFor();
    await page.locator("#key-list").getByRole("button", { name: "fruit/" }).waitFor(); // the new key appears without a search
    await page.getByLabel("Prefix").fill("fruit/");
    await page.getByRole("button", { name: "Search" }).click();
    await page.getByText("1 key with the prefix fruit/").waitFor(); // until then the list can change under the click
    // The write has only waited for two replicas, and the page asks for them once.
    await expect
      .poll(() => rest(`/admin/where?key=${encodeURIComponent("fruit/äpple ?#%")}`))
      .toMatchObject({ replicas: [{ inSync: true }, { inSync: true }, { inSync: true }] });
    await page.locator("#key-list").getByRole("button").click();
    await page.getByText("Replicas of slot").waitFor();
    await expect.poll(() => page.locator("#value").inputValue()).toBe("first");
    await expect.poll(() => page.locator("#key-detail .badge", { hasText: "in sync" }).count()).toBe(3);
    await page.locator("#value").fill("second");
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText(/Done: version/).waitFor();
    expect(await rest(`/keys/${encodeURIComponent("fruit/äpple ?#%")}`)).toMatchObject({ value: "second" });
    expect(await accessibilityComplaints(page)).toEqual([]);
    await page.getByRole("button", { name: "Delete…" }).click();
    await page.locator("#dialog").getByRole("button", { name: "Delete" }).click();
    await page.getByText("This key has no value.").waitFor();
    expect(problems).toEqual([]);
  });

  test("the expiry of a key can be set and removed, and stays when the value changes", async () => {
    const { page, problems } = await opened(leader.http);
    await newKey(page);
    await page.getByLabel("Key", { exact: true }).fill("session");
    await page.getByLabel("Value", { exact: true }).fill("first");
    await page.getByLabel("Expires").selectOption("in 1 hour");
    await page.getByRole("button", { name: "Store" }).click();
    await page.getByText(/Done: version/).waitFor();
    await expect.poll(() => page.getByLabel("Expires").inputValue()).toMatch(/in (59|60) min/);
    await page.locator("#value").fill("second");
    await page.getByRole("button", { name: "Save" }).click();
    await expect
      .poll(() => rest("/keys/session"))
      .toMatchObject({ value: "second", ttlMs: expect.any(Number) as number });
    await page.getByText(/Done: version/).waitFor();
    expect(await accessibilityComplaints(page)).toEqual([]);
    await page.getByLabel("Expires").selectOption("never");
    await page.getByRole("button", { name: "Save" }).click();
    await expect.poll(() => rest("/keys/session")).not.toHaveProperty("ttlMs");
    await rest("/batch", { operations: [{ op: "delete", key: "session" }] });
    expect(problems).toEqual([]);
  });

  test.each(LONG ? [".", ".."] : [".."])(
    "the key %s cannot be part of a URL, but can be stored, read, changed and deleted",
    async (key) => {
      const { page } = await opened(standby.http);
      await newKey(page);
      await page.getByLabel("Key", { exact: true }).fill(key);
      await page.getByLabel("Value", { exact: true }).fill("first");
      await page.getByRole("button", { name: "Store" }).click();
      await page.getByText(/Done: version/).waitFor();
      await page.locator("#value").fill("second");
      await rest("/batch", { operations: [{ op: "put", key, value: "theirs" }] });
      await page.getByRole("button", { name: "Save" }).click();
      await page.getByText(/Changed meanwhile/).waitFor();
      await page.getByRole("button", { name: "Read again" }).click();
      await page.getByRole("button", { name: "Discard" }).click();
      await page.locator("#key-detail .badge", { hasText: "in sync" }).first().waitFor();
      await expect.poll(() => page.locator("#value").inputValue()).toBe("theirs");
      await page.getByRole("button", { name: "Delete…" }).click();
      await page.locator("#dialog").getByRole("button", { name: "Delete" }).click();
      await page.getByText("This key has no value.").waitFor();
    },
  );

  test("C7: a value that another client has changed is not overwritten", async () => {
    await rest("/keys/shared", { value: "mine" }, "PUT");
    const { page } = await opened(standby.http);
    await page.getByLabel("Prefix").fill("shared");
    await page.getByRole("button", { name: "Search" }).click();
    await page.getByText("1 key with the prefix shared").waitFor(); // until then the list can change under the click
    await page.locator("#key-list").getByRole("button").hover();
    await page.mouse.down();
    const loaded = page.waitForEvent("requestfinished", (request) => request.url().includes("prefix=shared"));
    await page.evaluate("document.getElementById('search').requestSubmit()");
    await loaded;
    await page.mouse.up(); // the list was loaded again during the click, with the same keys
    await page.locator("#value").fill("lost");
    await rest("/keys/shared", { value: "theirs" }, "PUT");
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText(/Changed meanwhile/).waitFor();
    expect(await rest("/keys/shared")).toMatchObject({ value: "theirs" });
  });

  test("queues are shown with their jobs and workers, and one without a worker stands out", async () => {
    const kv = await connect(nodes.get("A")?.address ?? "", PATIENT);
    const backend = bullmqBackend(kv);
    const job = { name: "welcome", data: "{}", opts: {}, timestamp: Date.now() };
    const worker = backend("mail", { name: "qe", lockDuration: 3_600_000 }, { withBlockingConnection: true });
    await worker.waitUntilReady();
    for (let index = 0; index < 3; index++) await worker.addJob(job, undefined);
    await worker.addJob({ ...job, delay: 3_600_000, opts: { delay: 3_600_000 } }, undefined);
    await worker.moveToActive("token");
    const listener = backend("<b>", {}, { blocking: true });
    await listener.waitUntilReady();
    await listener.setName(listener.clientName(":qe"));
    await listener.addJob({ ...job, opts: { lifo: true } }, undefined);
    await listener.pause(true);

    const { page, problems } = await opened(`${standby.http}#queues-card`, sizes[0]);
    const waited = expect.stringMatching(/^(?:< 1 s|[\d.]+ s|\d min)$/) as string;
    const rows = [
      ["<b>", "paused", "no worker", "1", waited, "0", "0", "0", "0"],
      ["mail", "2", waited, "1", "1", "0", "1"],
    ];
    await expect.poll(() => page.locator("#queues :is(.chip > *, td)").allTextContents()).toEqual(rows.flat());
    await expect.poll(() => overflowOf(page)).toBeLessThanOrEqual(0);
    expect(await accessibilityComplaints(page)).toEqual([]);
    expect(problems).toEqual([]);
    await Promise.all([worker.close(), listener.close()]);
    // In later tests, the card would move what they click.
    await kv.deleteMany(["bullmq~bull:mail", "bullmq~bull:<b>"]);
    await kv.close();
  });

  test("the queues of clients with a prefix are shown, also those that appear later", async () => {
    const kv = await connect(nodes.get("A")?.address ?? "", PATIENT);
    const job = { name: "welcome", data: "{}", opts: {}, timestamp: Date.now() };
    // The keys of this queue contain `bullmq~`, as those that list queues do.
    const worker = bullmqBackend(kv.prefix("shop:"))("bullmq", { name: "a" }, { withBlockingConnection: true });
    await worker.waitUntilReady();
    await worker.addJob(job, "a:b:c");

    const { page, problems } = await opened(standby.http, sizes[0]);
    await page.getByRole("link", { name: "Queues" }).click();
    const cells = (): Promise<string[]> => page.locator("#queues :is(.chip > *, td)").allTextContents();
    const shopRow = ["shop:", "bullmq", "1", expect.any(String), "0", "0", "0", "1"];
    await expect.poll(cells).toEqual(shopRow);
    const producer = bullmqBackend(kv.prefix("blog~"))("mail", {});
    await producer.addJob(job, undefined);
    const blogRow = ["blog~", "mail", "no worker", "1", expect.any(String), "0", "0", "0", "0"];
    await expect.poll(cells).toEqual([...blogRow, ...shopRow]);
    expect(await accessibilityComplaints(page)).toEqual([]);
    expect(problems).toEqual([]);
    await Promise.all([worker.close(), producer.close()]);
    await kv.deleteMany(["shop:bullmq~bull:bullmq", "blog~bullmq~bull:mail"]);
    await kv.close();
  });

  test("adding a node shows the plan first, then the operation and the new ring", async () => {
    const operations = Array.from({ length: 500 }, (_, index) => ({ op: "put", key: `k${index}`, value: "x" }));
    await rest("/batch", { operations });
    const { page, problems } = await opened(standby.http);
    await row(page, "C").getByText("up").waitFor();
    await page.getByRole("button", { name: "Add node…" }).click();
    await expect.poll(() => page.getByLabel("Name").inputValue()).toBe("D");
    await page.getByLabel("Address").fill(nodes.get("D")?.address ?? "");
    await page.getByRole("button", { name: "Show the plan" }).click();
    await page.getByText("3,072 slots would change hands").waitFor();
    expect(await accessibilityComplaints(page)).toEqual([]);
    expect(((await rest("/admin/nodes")) as { nodes: unknown[] }).nodes).toHaveLength(3);
    await page.locator("#dialog").getByRole("button", { name: "Add node" }).click();
    await page.locator("#operations .badge.done", { hasText: "done" }).first().waitFor();
    await settled();
    await ringShows(page, "D 25 %");
    await page.getByText(/Operation \d+ \(addnode D .*\): done/).waitFor();
    expect(problems).toEqual([]);
  });

  test("a killed node is shown as down, and as up after its restart", async () => {
    const { page } = await opened(leader.http);
    await row(page, "B").getByText("up").waitFor();
    const b = nodes.get("B");
    if (!b) throw new Error("no node B");
    await killProcess(b.process);
    await row(page, "B").locator(".badge.down").waitFor();
    await page.locator("#tile-health", { hasText: "Node missing" }).waitFor();
    await page.locator("#banner", { hasText: `node_server ${b.address.split(":")[1]} --data-dir B` }).waitFor();
    await page
      .locator("#events")
      .getByText(/Node B .* is down/)
      .waitFor();
    expect(await accessibilityComplaints(page)).toEqual([]);
    const port = b.address.split(":")[1] ?? "";
    await startNode([port, "--data-dir", "B"], folder).ready;
    await row(page, "B").locator(".badge.up").waitFor();
  });

  test("when the leader dies, the pages of both coordinators continue with the new leader", async () => {
    const stays = await opened(standby.http);
    const goesOn = await openPage(browser, leader.http);
    goesOn.page.setDefaultTimeout(WAIT_MS);
    await row(goesOn.page, "A").getByText("up").waitFor();
    const address = await stays.page
      .locator("#coordinators .chip", { has: stays.page.locator(".standby") })
      .locator(".mono")
      .textContent();
    await killProcess(leader.process);
    for (const { page } of [stays, goesOn]) {
      await page.locator("#tile-leader", { hasText: address ?? "" }).waitFor();
      await live(page);
      await expect.poll(() => page.url()).toBe(`${standby.http}/`);
    }
    await stays.page.getByText(`Coordinator ${address} leads epoch`).first().waitFor();
    // The browser reports every 503, which is the answer while there is no leader.
    expect(stays.problems.filter((problem) => !problem.includes("503"))).toEqual([]);
  });
});
