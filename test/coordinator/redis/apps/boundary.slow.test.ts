// Sends every command of the port's table with an application's token: alone, in MULTI and in a
// script. Its keys, channels and scripts have the names of those of the shop and the admin.
//
// The oracle is noninterference. The replies are the same as before the neighbours existed, and
// the neighbours' keys, connections and subscribers notice nothing. SEED changes the arguments.
import { createHash } from "node:crypto";
import { connect } from "node:net";
import { text } from "node:stream/consumers";
import fc from "fast-check";
import { afterAll, beforeAll, expect, test } from "vitest";
import { createContext } from "../../../../coordinator/redis/context.ts";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import type { KvClient } from "../../../../shared/client/client.ts";
import type { Session } from "../../../../shared/client/connection/session.ts";
import { LONG } from "../../../support/long.ts";
import { clientOf, memoryStore } from "../memory-store.ts";
import { ARGUMENTS_OF } from "../programs/commands.ts";
import { Speller, type Word } from "../programs/words.ts";
import type { Peer } from "../pubsub/peer.ts";
import { request } from "../talk.ts";
import { PATIENT } from "../../../support/patient.ts";
import { SEED } from "../../../support/seed.ts";
import { addApp, ADMIN, operatorOf, type Port, servePort } from "./shared-port.ts";

const SAMPLES = LONG ? 2 : 1;
const COMMANDS = createContext({ kv: memoryStore(), devCommands: true }).commands;
const NAMES = [...COMMANDS.keys()];

/** The neighbours have all of them, as keys and as channels. */
const TARGETS = ["a", "shop/a", "../shop/a", "wiki"];
const SECRET_SCRIPT = "return 'secret'";
const SHA = createHash("sha1").update(SECRET_SCRIPT).digest("hex");
const CALL = "return redis.pcall(unpack(ARGV))";

/** For commands and subcommands whose generator is missing, or names nothing of a neighbour. */
const AIMED: Readonly<Record<string, readonly string[]>> = {
  delex: ["a", "shop/a IFEQ secret"],
  get: ["a", `~lua:${SHA}`, `shop/~lua:${SHA}`, "~db1:a", "shop/~db1:a"],
  scan: ["0 COUNT 10000", "8096 MATCH shop/* COUNT 10000"],
  keys: ["wik*", "*"],
  flushdb: [""],
  flushall: [""],
  auth: ["wrong", "holdfast-app-wrong", "shop wrong"],
  config: ["GET *", "SET maxmemory 0"],
  function: ["FLUSH"],
  info: ["everything"],
  quit: [""],
  evalsha: [`${SHA} 0`],
  evalsha_ro: [`${SHA} 0`],
  publish: TARGETS.map((channel) => `${channel} intruder`),
  subscribe: [TARGETS.join(" ")],
  unsubscribe: ["", TARGETS.join(" ")],
  psubscribe: ["* shop/*"],
  punsubscribe: ["", "*"],
  pubsub: ["channels", "channels *", `numsub ${TARGETS.join(" ")}`, "numpat", "shardchannels", "shardnumsub a"],
  script: [`exists ${SHA}`, "flush", "kill", "load return(1)"],
  command: ["count", "list", "info get", "getkeys get a"],
  client: `id, info, list, list type pubsub, kill skipme yes, getname, setname a, reply on, unpause, setinfo lib-name a,
    no-evict on, no-touch on, unblock 1, pause 1, tracking on, trackinginfo, getredir, caching yes`.split(/,\s+/),
};
/** Their replies have times or numbers of connections. clients.test.ts checks their counts. */
const VARYING = ["time", "hello", "info", "client"];

let cluster: TestCluster;
let operator: Session;
let kv: KvClient;
let port: Port;

beforeAll(async () => {
  cluster = await startCluster();
  [operator, kv] = [await operatorOf(cluster), await cluster.connect(PATIENT)];
  port = await servePort(cluster, { devCommands: true });
});
afterAll(async () => {
  await port[Symbol.asyncDispose]();
  await operator.close();
  await cluster.close();
});

function requestsOf(name: string, index: number): string[][] {
  const aimed = (AIMED[name] ?? []).map((line) => [name, ...line.split(" ").filter((word) => word !== "")]);
  const generator = ARGUMENTS_OF.get(name)?.filter((words) => words.every(isSmall));
  const drawn =
    generator && (LONG || aimed.length === 0)
      ? fc.sample(generator, { seed: SEED * 1_000 + index, numRuns: SAMPLES })
      : [];
  let keys = SEED + index;
  const spell = (word: Word): string[] =>
    typeof word === "object" && "key" in word
      ? [TARGETS[keys++ % TARGETS.length] ?? ""]
      : new Speller(false).spell(word);
  return [...aimed, ...drawn.map((words) => [name, ...words.flatMap(spell)])];
}

function isSmall(word: Word): boolean {
  return typeof word === "string" || "key" in word || "days" in word;
}

/** Returns the raw replies. The application has no keys when each variant begins. */
async function attempt(token: string, words: readonly string[], database: number): Promise<string> {
  const variants = [[["eval", CALL, "0", ...words]], [["multi"], words, ["exec"]], [words]];
  const written = COMMANDS.get(words[0] ?? "")?.writes === true ? TARGETS.filter((key) => words.includes(key)) : [];
  const logIn = [
    ["auth", token],
    ["select", String(database)],
  ];
  const clear = written.length === 0 ? [] : [["del", ...written]];
  const lines = [...logIn, ...variants.flatMap((variant) => [...variant, ...clear])];
  const socket = connect({ port: port.number, host: "127.0.0.1" }).setEncoding("latin1");
  return await text(socket.end(lines.map((line) => request(...line)).join(""), "latin1"));
}

async function attemptAll(tokens: Readonly<Record<string, string>>): Promise<Record<string, string>> {
  const replies: Record<string, string> = {};
  for (const [index, name] of NAMES.entries())
    for (const [at, words] of requestsOf(name, index).entries())
      for (const [user, token] of Object.entries(tokens)) {
        const database = user === "wiki" ? 0 : at % 2;
        const reply = await attempt(token, words, database);
        const what = `${user} in database ${database}: ${JSON.stringify(words)}, seed ${SEED}`;
        expect(reply, what).toMatch(/^\+OK\r\n\+OK\r\n/);
        expect(reply, what).not.toContain("secret");
        // On a slow machine, SCAN stops early.
        if (!VARYING.includes(name))
          replies[what] = name === "scan" ? reply.replaceAll(/\$\d+\r\n\d+\r\n/g, "") : reply;
      }
  return replies;
}

/** Returns its two connections. The second is a subscriber. */
async function moveIn(token: string): Promise<readonly [Peer, Peer]> {
  const [client, subscriber] = [await port.logIn(token), await port.logIn(token)];
  const fill = ["SET a secret", "HSET shop/a m secret", "RPUSH ../shop/a secret", "ZADD wiki 1 secret", "SET secret 1"];
  const replies = await client.ask(
    "CLIENT SETNAME secret",
    ["SCRIPT", "LOAD", SECRET_SCRIPT],
    "SELECT 1",
    ...fill,
    "SELECT 0",
    ...fill,
  );
  expect(replies.filter((reply) => String(reply).startsWith("-"))).toEqual([]);
  await subscriber.ask("CLIENT SETNAME secret");
  await subscriber.change("SUBSCRIBE", "secret", ...TARGETS);
  await subscriber.change("PSUBSCRIBE", "*");
  return [client, subscriber];
}

async function foreignVersions(): Promise<Record<string, string>> {
  const versions: Record<string, string> = {};
  for await (const { key, version } of kv.scan({ values: true }))
    if (!key.startsWith("blog/") && !key.startsWith("wiki:")) versions[key] = version;
  return versions;
}

test("each command and each subcommand has requests", async () => {
  expect(NAMES.filter((name, index) => requestsOf(name, index).length === 0)).toEqual([]);
  const ask = clientOf(memoryStore());
  const missing: string[] = [];
  for (const name of NAMES) {
    const help = await ask(`${name} help`);
    if (!help.includes("Subcommands are:")) continue;
    const listed = [...help.matchAll(/ \+([A-Z-]+) /g)].slice(1, -1).map(([, each = ""]) => each.toLowerCase());
    expect(listed.length).toBeGreaterThan(3);
    const sent = (AIMED[name] ?? []).map((line) => line.split(" ")[0]);
    missing.push(...listed.filter((each) => !sent.includes(each)).map((each) => `${name} ${each}`));
  }
  expect(missing).toEqual([]);
});

test("no command reads, changes or names a key, channel, script or client of a neighbour", async () => {
  const tokens = {
    blog: await addApp(operator, "blog"),
    ...(LONG && { reader: (await operator.call({ op: "addtoken", app: "blog", readOnly: true })).token }),
    wiki: await addApp(operator, "wiki", "wiki:"),
  };
  const alone = await attemptAll(tokens);
  expect(await foreignVersions()).toEqual({});

  // The admin's `shop/a` is the shop's `a`.
  const shop = await addApp(operator, "shop");
  const neighbours = [await moveIn(ADMIN)];
  await kv.delete("shop/a");
  neighbours.push(await moveIn(shop));
  const before = await foreignVersions();
  expect(Object.keys(before)).toEqual(expect.arrayContaining(["a", "shop/a", "shop/~db1:a", `shop/~lua:${SHA}`]));

  expect(await attemptAll(tokens)).toEqual(alone);
  expect(await foreignVersions()).toEqual(before);
  for (const [client, subscriber] of neighbours) {
    expect(await client.ask(`EVALSHA ${SHA} 0`, "SET a secret", "PUBLISH a own")).toEqual(["secret", "+OK", 2]);
    await subscriber.settle();
    expect(subscriber.payloads).toEqual(["own", "own"]);
  }
});
