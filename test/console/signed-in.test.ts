// The console of a cluster with tokens. The browser asks for the token as a password. The admin
// token allows everything. With the read token one can see everything and change nothing. An
// application's token shows its keys and queues, and nothing else.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import type { Browser, Page } from "playwright-core";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { bullmqBackend } from "../../shared/adapters/bullmq.ts";
import { connect } from "../../shared/client/client.ts";
import { PATIENT, PATIENT_FLAGS } from "../support/patient.ts";
import { freePort } from "../support/ports.ts";
import { accessibilityComplaints, CHROMIUM, openBrowser, openPage, overflowOf } from "../support/processes/browser.ts";
import { buildProgram, killNodes, startNode, startProgram } from "../support/processes/node-process.ts";

const ADMIN = "admin-token-0123456789abcdef";
const READER = "read-token-0123456789abcdef";
const WAIT_MS = 60_000;
const POLL = { timeout: WAIT_MS };
/** After this time the page has dealt with the news of a change. */
const NEWS_MS = 800;
const TOKENS = ["--token-file", "token", "--read-token-file", "readers"];
const TITLE = CHROMIUM === undefined ? "signed in: SKIPPED, chromium is not installed" : "signed in";

let folder = "";
let browser: Browser;
let leader = "";
let standby = "";
let address = "";

async function coordinator(name: string, ...more: string[]): Promise<string> {
  const [port, http] = [String(await freePort()), String(await freePort())];
  const args = [
    "serve",
    ...PATIENT_FLAGS,
    "--port",
    port,
    "--http",
    http,
    "--cluster-file",
    `${name}/cluster.json`,
    ...TOKENS,
    ...more,
  ];
  await startProgram("runtime", args, folder).ready;
  return `http://127.0.0.1:${http}`;
}

async function asAdmin(target: string, method: string, body: object): Promise<Response> {
  const headers = { "content-type": "application/json", authorization: `Bearer ${ADMIN}` };
  return await fetch(`${leader}${target}`, { method, headers, body: JSON.stringify(body) });
}

async function signIn(url: string, password: string): Promise<{ page: Page; problems: string[] }> {
  const watched = await openPage(browser, url, password);
  watched.page.setDefaultTimeout(WAIT_MS);
  await watched.page.locator("#link-text", { hasText: "Live" }).waitFor();
  return watched;
}

async function openKey(page: Page, key: string): Promise<void> {
  await page.getByLabel("Prefix").fill(key);
  await page.getByRole("button", { name: "Search" }).click();
  await page.getByText(`1 key with the prefix ${key}`).waitFor(); // until then the list can change under the click
  await page.locator("#key-list").getByRole("button").click();
  await page.getByText("Replicas of slot").waitFor();
}

async function tokenFrom(target: string, body: object): Promise<string> {
  const answer = await asAdmin(target, "POST", body);
  expect(answer.ok, target).toBe(true);
  return ((await answer.json()) as { readonly token: string }).token;
}

/** Stores a folder of two keys, 2 KiB in all, a stream, and a queue with one job. */
async function fill(token: string, word: string, prefix = ""): Promise<void> {
  const kv = await connect(address, { ...PATIENT, token });
  for (const id of [1, 2]) await kv.put(`${prefix}${word}:${id}`, word.padEnd(1_010, "."));
  await kv.stream(`${prefix}${word}-log`).add({ word });
  const queue = bullmqBackend(prefix === "" ? kv : kv.prefix(prefix))(`${word}-jobs`, {});
  await queue.addJob({ name: "first", data: "{}", opts: {}, timestamp: Date.now() }, undefined);
  await queue.close();
  await kv.close();
}

async function messagesOf(page: Page, stream: string): Promise<string[]> {
  await page.locator(`[data-key="${stream}~"]`).click();
  await page.getByText("1 message added").waitFor();
  return await textsOf(page, ".messages li");
}

const textsOf = (page: Page, items: string): Promise<string[]> => page.locator(items).allTextContents();
const buttonsOf = async (page: Page): Promise<string[]> => await textsOf(page, "main button:visible:not(.key, .link)");

describe.skipIf(CHROMIUM === undefined)(TITLE, () => {
  beforeAll(async () => {
    buildProgram();
    folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-signed-in-"));
    fs.writeFileSync(path.join(folder, "token"), `${ADMIN}\n`, { mode: 0o600 });
    fs.writeFileSync(path.join(folder, "readers"), `${READER}\n`, { mode: 0o600 });
    browser = await openBrowser();
    address = `127.0.0.1:${(await startNode(["0", "--data-dir", "A", ...TOKENS], folder).ready).port}`;
    leader = await coordinator("leader");
    expect((await asAdmin("/admin/nodes", "POST", { id: "A", address })).status).toBe(200);
    standby = await coordinator("standby", "--join", address);
    expect((await asAdmin("/keys/apple", "PUT", { value: "first" })).status).toBe(200);
    await fill(await tokenFrom("/apps", { app: "shop" }), "carts");
    await fill(await tokenFrom("/apps", { app: "blog" }), "posts");
    await fill(await tokenFrom("/apps", { app: "wiki", prefix: "w:" }), "pages", "w:");
  });
  afterAll(async () => {
    await browser.close();
    await killNodes();
    fs.rmSync(folder, { recursive: true, force: true });
  });

  test.each([
    ["without a password", undefined],
    ["with a wrong one", "wrong-token-0123456789abcdef"],
  ])("%s the console does not open", async (_name, password) => {
    const { page } = await openPage(browser, "about:blank", password);
    const answer = await page.goto(leader).catch((error: Error) => error);
    if (answer instanceof Error) expect(answer.message).toMatch(/ERR_INVALID_AUTH_CREDENTIALS/);
    else expect(answer?.status()).toBe(401);
    expect(await page.locator("#ring-canvas").count()).toBe(0);
    await page.close();
  });

  test.each(["the leader", "a standby"])("with the admin token everything works on %s", async (where) => {
    const { page, problems } = await signIn(where === "the leader" ? leader : standby, ADMIN);
    await page.locator('tr[data-node="A"]').getByText("up").waitFor();
    // The page is notified of this change after it has already shown it. That must not hide its own
    // message.
    await asAdmin("/keys/apple", "PUT", { value: `before ${where}` });
    await openKey(page, "apple");
    await page.locator("#value").fill(`from ${where}`);
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText(/Done: version/).waitFor();
    await page.waitForTimeout(NEWS_MS);
    expect(await page.getByText(/Done: version/).count()).toBe(1);
    expect(problems.filter((problem) => !problem.includes("401"))).toEqual([]);
    expect(await page.content()).not.toContain(ADMIN);
    await page.close();
  });

  test("with the read token everything is shown, no change is offered, and another token starts afresh", async () => {
    await asAdmin("/keys/bullmq~bull:mail", "PUT", { value: "" });
    const { page } = await signIn(standby, READER);
    await page.locator('tr[data-node="A"]').getByText("up").waitFor();
    await page.getByRole("link", { name: "Queues" }).click();
    await page.locator("#queues-note", { hasText: /^Read at [\d:]+$/ }).waitFor();
    await openKey(page, "apple");
    const stored = await fetch(`${leader}/keys/apple`, { headers: { authorization: `Bearer ${READER}` } });
    expect(await stored.json()).toMatchObject({ value: await page.locator("#value").inputValue() });
    expect(await buttonsOf(page)).toEqual(["Search", "Read again"]);
    // The queues of applications are found without a search.
    await expect
      .poll(() => textsOf(page, "#queues .chip > .mono"), POLL)
      .toEqual(["mail", "blog/", "posts-jobs", "shop/", "carts-jobs", "w:", "pages-jobs"]);
    await page.locator('tr[data-app="shop"]', { hasText: "KiB" }).getByRole("button").click();
    await page.locator("summary", { hasText: "carts:2 keys · 2.0 KiB" }).waitFor();
    expect(await messagesOf(page, "shop/carts-log")).toEqual(['1{"word":"carts"}']);

    // As if another tab had signed in with an application's token.
    await page.setExtraHTTPHeaders({ authorization: `Bearer ${await tokenFrom("/apps/blog/tokens", {})}` });
    await page.locator("#own-name", { hasText: "blog" }).waitFor();
    await expect.poll(() => textsOf(page, "#queues .chip > .mono"), POLL).toEqual(["posts-jobs"]);
    expect(await page.locator("body").textContent()).not.toMatch(/shop|carts|apple/);
    await page.close();
  });

  test("at a standby, an application sees its keys and queues and nothing else, until its token is revoked", async () => {
    const token = await tokenFrom("/apps/blog/tokens", { name: "laptop" });
    const { page, problems } = await openPage(browser, "about:blank", token);
    page.setDefaultTimeout(WAIT_MS);
    const paths = new Set<string>();
    const received: Promise<string>[] = [];
    page.on("response", (response) => {
      const { pathname } = new URL(response.url());
      paths.add(pathname);
      if (/json/.test(response.headers()["content-type"] ?? "")) received.push(response.text().catch(() => ""));
    });
    const isWatch = (request: { url: () => string }): boolean => request.url().includes("/watch?");
    const watching = page.waitForResponse(isWatch);
    await page.goto(standby);
    await page.locator("#own-name-note", { hasText: "token laptop" }).waitFor();
    await page.locator("#own-size", { hasText: "KiB" }).waitFor();
    await page.locator("#queues tr", { hasText: /^posts-jobsno worker1/ }).waitFor();
    await page.getByRole("link", { name: "Keys" }).click();
    await page.locator("summary", { hasText: "posts:2 keys · 2.0 KiB" }).waitFor();
    expect(await messagesOf(page, "posts-log")).toEqual(['1{"word":"posts"}']);

    await watching;
    for (const key of ["shop%2Fcarts:3", "blog%2Fnews"]) await asAdmin(`/keys/${key}`, "PUT", { value: "live" });
    await page.locator("#key-list").getByRole("button", { name: "news" }).click();
    await page.locator("#value").fill("edited");
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText(/Done: version/).waitFor();
    expect(await accessibilityComplaints(page)).toEqual([]);
    const seen = [...(await Promise.all(received)), await page.locator("body").textContent()].join("\n");
    expect(seen).toContain("posts-jobs");
    expect(seen).not.toMatch(/shop|carts|wiki|pages|apple|blog\/(?!laptop)|127\.0\.0\.1/);
    expect([...paths].filter((name) => /admin|events|worker/.test(name))).toEqual([]);
    expect(problems).toEqual([]);

    await asAdmin("/apps/blog/tokens/laptop", "DELETE", {});
    await page.getByText("This token is no longer valid").waitFor();
    expect(await page.locator("#keys-card").isVisible()).toBe(false);
    await page.close();
  });

  test("a read-only token of an adopted prefix shows whole keys and its queues, and offers no change", async () => {
    const { page, problems } = await signIn(leader, await tokenFrom("/apps/wiki/tokens", { readOnly: true }));
    await page.locator("#queues tr", { hasText: /^w:pages-jobsno worker1/ }).waitFor();
    await page.setViewportSize({ width: 360, height: 800 });
    await page.getByRole("link", { name: "Keys" }).click();
    expect(await messagesOf(page, "w:pages-log")).toEqual(['1{"word":"pages"}']);
    await page.locator("summary", { hasText: "pages:2 keys · 2.0 KiB" }).click();
    await page.locator('[data-key="w:pages:1"]').click();
    await expect.poll(() => page.locator("#value").inputValue(), POLL).toMatch(/^pages\.+$/);
    expect(await buttonsOf(page)).toEqual(["Search", "Read again"]);
    expect(await page.locator("#value").isEditable()).toBe(false);
    expect(await page.getByLabel("Expires").isEnabled()).toBe(false);
    await page.getByLabel("Prefix").fill("shop/");
    await page.getByRole("button", { name: "Search" }).click();
    await page.getByText("This token only opens keys that begin with w:").waitFor();
    expect(await overflowOf(page)).toBeLessThanOrEqual(0);
    expect(problems).toEqual([]);
    await page.close();
  });
});
