// Runs the program of docs/tutorial.md with a real browser, while first the leader and then the
// program itself are killed. The oracle is the set of orders that the program has confirmed.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { connect, key } from "../../shared/client/client.ts";
import { HAS_PACKAGES, PACKAGES } from "../clients/packages.ts";
import { PATIENT } from "../support/patient.ts";
import { soon } from "../support/polling.ts";
import { freePort } from "../support/ports.ts";
import { CHROMIUM, openBrowser, openPage } from "../support/processes/browser.ts";
import { closeClusters, ClusterProcess } from "../support/processes/cluster-process.ts";
import { codeBlocks } from "./markdown.ts";

const ROOT = fileURLToPath(new URL("../../", import.meta.url));
const PAGE = path.join(ROOT, "docs/tutorial.md");
const PROGRAMS = codeBlocks({ path: PAGE, text: fs.readFileSync(PAGE, "utf8") }).filter(
  ({ language }) => language === "js",
);
const PROGRAM = PROGRAMS[0]?.text ?? "";
/** Of each item. */
const STOCK = 100;
const CUSTOMERS = 4;
/** Neither markup nor a partition key. */
const ODD_NAME = "<b>ann~x</b>";

afterAll(() => closeClusters());

test("the shop is one program of under 80 lines, and none of them is long", () => {
  const lines = PROGRAM.trimEnd().split("\n");
  expect(PROGRAMS).toHaveLength(1);
  expect(lines.length).toBeLessThan(80);
  expect(lines.filter((line) => line.length > 110)).toEqual([]);
});

/** The program, installed in the cluster's folder. */
class Shop {
  readonly url: string;
  /** What its worker has printed. */
  printed = "";
  readonly #cluster: ClusterProcess;
  #child: ChildProcess | undefined;

  constructor(cluster: ClusterProcess, port: number) {
    this.#cluster = cluster;
    this.url = `http://127.0.0.1:${port}`;
    const modules = path.join(cluster.folder, "node_modules");
    fs.mkdirSync(modules);
    fs.symlinkSync(ROOT, path.join(modules, "holdfast"));
    for (const name of ["bullmq", "zod"]) fs.symlinkSync(path.join(PACKAGES, name), path.join(modules, name));
    const program = PROGRAM.replace('listen(3000, "localhost")', `listen(${port}, "127.0.0.1")`);
    fs.writeFileSync(path.join(cluster.folder, "shop.mjs"), program);
  }

  async start(): Promise<void> {
    const { folder: cwd, addresses } = this.#cluster;
    const env = { ...process.env, HOLDFAST_CONNECT: addresses.join(",") };
    this.#child = spawn(process.execPath, ["shop.mjs"], { cwd, env, stdio: ["ignore", "pipe", "inherit"] });
    this.#child.stdout?.setEncoding("utf8").on("data", (text: string) => (this.printed += text));
    await soon(async () => await (await fetch(this.url)).text());
  }

  async kill(): Promise<void> {
    if (this.#child?.kill("SIGKILL") === true) await once(this.#child, "exit");
  }

  async buy(user: string, item: string): Promise<string> {
    const query = new URLSearchParams({ user, item }).toString();
    return await (await fetch(`${this.url}/orders?${query}`, { method: "POST" })).text();
  }
}

test.skipIf(!HAS_PACKAGES || CHROMIUM === undefined)(
  "a browser shows each order once and in order, while the leader and then the shop are killed",
  async () => {
    const cluster = await ClusterProcess.start({ nodes: 1, coordinators: 2 });
    const shop = new Shop(cluster, await freePort());
    onTestFinished(() => shop.kill());
    const [browser] = await Promise.all([openBrowser(), shop.start()]);
    onTestFinished(() => browser.close());
    const { page, problems } = await openPage(browser, shop.url);
    const shown = async (): Promise<string[]> => (await page.locator("li").allTextContents()).reverse();

    await page.getByPlaceholder("Your name").fill(ODD_NAME);
    await page.getByRole("button").click();
    await expect.poll(shown).toEqual([`#1 ${ODD_NAME} bought tea`]);
    await expect.poll(() => page.locator("output").textContent()).toBe("Thank you!");
    expect(await shop.buy("", "tea")).toMatch(/^Enter your name/);

    // The customers buy all the tea. The leader dies after a third of it, with orders in flight.
    const buyers = [ODD_NAME];
    const leader = await cluster.leader();
    let killed: Promise<unknown> | undefined;
    const customer = async (_: unknown, number: number): Promise<string> => {
      for (let order = 1; ; order++) {
        const user = `user ${number}.${order}`;
        const answer = await shop.buy(user, "tea");
        if (answer !== "Thank you!") return answer;
        if (buyers.push(user) > STOCK / 3) killed ??= cluster.killCoordinator(leader, "SIGKILL");
      }
    };
    const lastAnswers = await Promise.all(Array.from({ length: CUSTOMERS }, customer));
    await killed;
    expect(await cluster.leader()).not.toBe(leader);
    expect(lastAnswers).toEqual(Array.from({ length: CUSTOMERS }, () => "Sold out."));
    expect(buyers).toHaveLength(STOCK);
    const thanked = (): string[] => [...new Set(shop.printed.trimEnd().split("\n"))].sort();
    await expect.poll(thanked).toEqual(buyers.map((user) => `Thank you, ${user}`).sort());

    // More orders than the ten that a new browser gets, while this one is disconnected.
    await shop.kill();
    await shop.start();
    const late = Array.from({ length: 12 }, (_, index) => `late ${index}`);
    for (const user of late) expect(await shop.buy(user, "coffee")).toBe("Thank you!");

    await using kv = await connect(cluster.addresses, PATIENT);
    const lines: string[] = [];
    for await (const { id, value } of kv.stream<Order>("feed").read({ after: 0, wait: false }))
      lines.push(`#${id} ${value.user} bought ${value.item}`);
    await expect.poll(shown).toEqual(lines);
    const everybody = [...buyers, ...late].sort();
    expect(lines.map((line) => /^#\d+ (.*) bought/.exec(line)?.[1] ?? line).sort()).toEqual(everybody);
    const stored: string[] = [];
    for await (const entry of kv.scan({ prefix: "orders:", values: true })) stored.push(entry.json<Order>().user);
    expect(stored.sort()).toEqual(everybody);
    expect((await kv.count({ prefix: key`orders:${ODD_NAME}~` })).count).toBe(1);
    expect((await kv.get("stock:tea"))?.text()).toBe("0");
    expect(problems.filter((problem) => !problem.includes("net::ERR_"))).toEqual([]); // of the killed shop
  },
);

interface Order {
  readonly user: string;
  readonly item: string;
}
