// The life of an application: it starts on `open`, is killed under load, grows into a cluster, and
// continues on `connect`. Nothing that it has confirmed may be lost.
import { type ChildProcess, execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { expect, test } from "vitest";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { HAS_PACKAGES, PACKAGES } from "../../clients/packages.ts";
import { LONG } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { killProcess, programEnv, startProgram } from "../../support/processes/node-process.ts";
import { folder } from "../../support/processes/own-folder.ts";
import { ROOT, runtime, upOnOwnPorts, useProjects } from "../up/commands.ts";
import { addressesOfUp, expectCopies } from "./copies.ts";

const SOURCE = fs.readFileSync(new URL("shop.mjs", import.meta.url), "utf8");
const GROWN_SOURCE = SOURCE.replace('{ open } from "holdfast/embedded"', '{ connect } from "holdfast"').replace(
  'open("./data", ',
  "connect(",
);
const GROW = await upOnOwnPorts("--nodes", "3", "--no-http");
const CUSTOMERS = 8;
const ORDERS_PER_RUN = LONG ? 200 : 40;
const KILLS = LONG ? 3 : 1;

useProjects();

/** The long form installs the packed package, and the short one links this build. */
function install(): string {
  const modules = path.join(folder, "node_modules");
  fs.writeFileSync(path.join(folder, "package.json"), '{ "private": true }');
  if (LONG) {
    const env = { ...process.env, HOLDFAST_SKIP_BUILD: "" };
    execFileSync("npm", ["pack", "--pack-destination", folder], { cwd: ROOT, env, stdio: "ignore" });
    const packed = fs.readdirSync(folder).filter((name) => name.endsWith(".tgz"));
    execFileSync("npm", ["install", "--prefer-offline", "--no-audit", ...packed], { cwd: folder, stdio: "ignore" });
  } else {
    fs.mkdirSync(modules);
    fs.symlinkSync(ROOT, path.join(modules, "holdfast"));
  }
  for (const name of ["bullmq", "express", "express-session"])
    fs.symlinkSync(path.join(PACKAGES, name), path.join(modules, name));
  return path.join(modules, "holdfast");
}

interface Shop {
  readonly child: ChildProcess;
  readonly url: string;
}

async function startShop(source: string): Promise<Shop> {
  fs.writeFileSync(path.join(folder, "shop.mjs"), source);
  const child = spawn(process.execPath, ["shop.mjs"], {
    cwd: folder,
    env: programEnv(),
    stdio: ["ignore", "pipe", "pipe"],
  });
  let said = "";
  child.stderr.on("data", (text) => (said += String(text)));
  const port = await new Promise<number>((resolve, reject) => {
    child.stdout.once("data", (text) => resolve(Number(text)));
    child.once("close", () => reject(new Error(`the shop has ended: ${said}`)));
  });
  return { child, url: `http://127.0.0.1:${port}` };
}

/** Orders one after the other, and remembers what the shop has confirmed. */
class Customer {
  /** The version of each order. */
  readonly confirmed = new Map<string, string>();
  readonly #name: string;
  #cookie = "";
  /** The last confirmed order, and the later ones, whose outcome is unknown. */
  #latest: string[] = [];
  #sent = 0;

  constructor(name: string) {
    this.#name = name;
  }

  async order({ url }: Shop): Promise<void> {
    const id = `${this.#name}-${++this.#sent}`;
    this.#latest.push(id);
    const response = await fetch(`${url}/orders/${id}`, { method: "POST", headers: { cookie: this.#cookie } });
    const { version } = (await response.json()) as { readonly version: string };
    this.confirmed.set(id, version);
    this.#latest = [id];
    this.#cookie = response.headers.get("set-cookie")?.split(";")[0] ?? this.#cookie;
  }

  async expectSession({ url }: Shop): Promise<void> {
    const response = await fetch(`${url}/session`, { headers: { cookie: this.#cookie } });
    expect(this.#latest).toContain(((await response.json()) as { readonly lastOrder: string }).lastOrder);
  }
}

/** Kills the shop while all customers wait for an answer. */
async function killUnderLoad(shop: Shop, customers: readonly Customer[]): Promise<void> {
  const ended = once(shop.child, "close");
  await Promise.all(customers.map((customer) => customer.order(shop)));
  let left = ORDERS_PER_RUN;
  const orders = async (customer: Customer): Promise<void> => {
    do await customer.order(shop);
    while (--left > 0);
    shop.child.kill("SIGKILL");
  };
  await Promise.allSettled(customers.map(orders));
  expect(left).toBeLessThanOrEqual(0);
  await ended;
}

async function growWithKill(build: string): Promise<void> {
  const interrupted = startProgram("runtime", GROW, folder, [], build);
  await expect.poll(interrupted.said, { interval: 5 }).toMatch(/^Growing the store to 3 nodes\.[^]*^addnode B: /m);
  await killProcess(interrupted);
  expect(await runtime([...GROW, "--detach"], { build })).toMatchObject({ status: 0 });
  await expectCopies(3);
}

/** @returns the version of each key, by the text after the prefix */
async function versionsOf(kv: KvClient, prefix: string): Promise<Map<string, string>> {
  const versions = new Map<string, string>();
  for await (const { key, version } of kv.scan({ prefix, values: true }))
    versions.set(key.slice(prefix.length), version);
  return versions;
}

/** An order, its message and its job are one commit, so each order has all of them. */
async function expectNothingLost(kv: KvClient, customers: readonly Customer[], cursor: string): Promise<void> {
  const orders = await versionsOf(kv, "order:");
  const ids = [...orders.keys()].sort();
  const confirmed = customers.flatMap((customer) => [...customer.confirmed]);
  expect(confirmed.map(([id]) => [id, orders.get(id)])).toEqual(confirmed);

  const messages = [];
  for await (const message of kv.stream<{ id: string }>("orders").read({ after: 0, wait: false }))
    messages.push(message);
  expect(messages.map(({ id }) => id)).toEqual(ids.map((_, index) => index + 1));
  expect(messages.map(({ value }) => value.id).sort()).toEqual(ids);

  await expect.poll(async () => [...(await versionsOf(kv, "mailed:")).keys()].sort(), { interval: 250 }).toEqual(ids);

  const unseen = new Set(ids.map((id) => `order:${id}`));
  for await (const { key } of kv.watch({ prefix: "order:", since: cursor }))
    if (unseen.delete(key) && unseen.size === 0) break;
}

test.skipIf(!HAS_PACKAGES)("a web shop keeps its sessions, jobs, messages and versions when it grows", async () => {
  const build = install();
  const customers = Array.from({ length: CUSTOMERS }, (_, index) => new Customer(`c${index}`));
  let shop = await startShop(SOURCE);
  const { cursor } = (await (await fetch(`${shop.url}/cursor`)).json()) as { readonly cursor: string };
  const refused = await runtime(GROW, { build });
  expect(refused).toMatchObject({ err: expect.stringContaining(`an application (pid ${shop.child.pid})`), status: 1 });
  for (let kills = 1; kills <= KILLS; kills++) {
    await killUnderLoad(shop, customers);
    if (kills < KILLS) shop = await startShop(SOURCE);
  }

  await growWithKill(build);
  if (LONG) await expect(startShop(SOURCE)).rejects.toThrow("use connect()");
  shop = await startShop(GROWN_SOURCE);
  for (const customer of customers) await customer.expectSession(shop);
  for (const customer of customers) await customer.order(shop);
  await using kv = await connect(addressesOfUp(), PATIENT);
  await expectNothingLost(kv, customers, cursor);

  const git = (...words: string[]): string => spawnSync("git", words, { cwd: folder, encoding: "utf8" }).stdout;
  git("init");
  expect(git("status", "--short", "data", "shop.mjs")).toBe("?? shop.mjs\n");
});
