// The present code opens what a release has written: data directories, backups and an embedded
// store. test/fixtures/make.mjs writes them, and records in expected.json how the release read them.
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { withBackend } from "bullmq";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { FolderSink } from "../../../coordinator/backup/folder-sink.ts";
import { open } from "../../../coordinator/embedded/embedded.ts";
import { RedisServer } from "../../../coordinator/redis/server.ts";
import type { TestCluster } from "../../../coordinator/testing/cluster.ts";
import { bullmqBackend } from "../../../shared/adapters/bullmq.ts";
import { connect, type Entry, type KvClient } from "../../../shared/client/client.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import { NO_SECURITY } from "../../../shared/net/security.ts";
import { Application, plugin } from "../../clients/better-auth/application.ts";
import { HAS_PACKAGES } from "../../clients/packages.ts";
import { backupNames, restored } from "../../coordinator/backup/backup-folders.ts";
import { operatorOf } from "../../coordinator/redis/apps/shared-port.ts";
import { ask } from "../../coordinator/redis/talk.ts";
import { runWords } from "../../coordinator/shell/run-shell.ts";
import { PATIENT, PATIENT_FLAGS } from "../../support/patient.ts";
import { until } from "../../support/polling.ts";
import { freePort, listenOn } from "../../support/ports.ts";
import { buildProgram, killNodes, startProgram } from "../../support/processes/node-process.ts";
import { startCluster } from "../../support/test-cluster.ts";
import { runtime } from "../up/commands.ts";

const FIXTURES = path.join(import.meta.dirname, "../../fixtures");
const RELEASES = fs.readdirSync(FIXTURES).filter((name) => name.startsWith("release-"));
/** The ports of a fixture are fixed. A run holds this one while it uses them, so others wait. */
const CLAIM_PORT = 19_400;
const CLAIM_MS_MAX = 300_000;
const MIB = 1024 * 1024;
const OPTIONS = { connection: {} };

interface Stored {
  readonly text?: string;
  readonly base64?: string;
  /** These two stand for a value of 1 MiB. */
  readonly sha256?: string;
  readonly isText?: boolean;
  readonly version?: string | undefined;
  readonly expiresAt?: number | undefined;
}
type Entries = Readonly<Record<string, Stored>>;
type Tokens = Readonly<Record<"shop" | "reader" | "revoked" | "billing", string>>;

interface Expected {
  readonly ports: Readonly<Record<"coordinator" | "A" | "B" | "redis", number>>;
  readonly data: Entries;
  /** By the name of the job. */
  readonly jobs: Readonly<Record<string, { readonly queue: string; readonly id: string; readonly state: string }>>;
  /** A mark of each hour, with the entries at that time. */
  readonly backup: readonly { readonly at: string; readonly entries: Entries }[];
  /** From releases with applications. These have streams and an embedded store, too. */
  readonly tokens?: Tokens;
  readonly store?: {
    readonly data: Entries;
    readonly tokens: Tokens;
    /** From releases with `backup`: its first run. The second one has `data`. */
    readonly nightly?: { readonly at: string; readonly entries: Entries };
    readonly logins?: Logins;
    /** From 0.9.0 on: the store that `restore --into` has made of the second run. */
    readonly restored?: Entries;
  };
  /** From releases that store version samples: a key whose tombstone is older than the last one. */
  readonly due?: string;
  /** From releases with collections: the declaration of `issues`, without its schema. */
  readonly collection?: Declared;
}

/** Better Auth's users, each with the cookie of a session. */
interface Logins extends Readonly<Record<"ann" | "bob", { readonly id: string; readonly cookie: string }>> {
  readonly secret: string;
  /** From releases that store first defaults: that of a field which both users lack. */
  readonly credits?: number;
}

interface Issue {
  readonly id: string;
  readonly slug: string;
  readonly title: string;
  readonly created: Date;
  readonly isOpen: boolean;
  readonly tags: string[];
  readonly rank?: number;
}

interface Declared {
  readonly unique: { slug: ["slug"] };
  readonly indexes: {
    board: { by: ["isOpen"]; sort: ["created"] };
    tagged: { by: ["tags"]; sort: ["rank"] };
    titles: { sort: ["title"] };
  };
}

describe.each(RELEASES)("%s", (release) => {
  const fixture = path.join(FIXTURES, release);
  const expected = JSON.parse(fs.readFileSync(path.join(fixture, "expected.json"), "utf8")) as Expected;
  const { ports, tokens, store, due, collection } = expected;
  const { nightly, logins, restored: restoredData } = store ?? {};
  const address = `127.0.0.1:${ports.coordinator}`;
  let folder = "";

  beforeAll(() => {
    buildProgram();
    folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-fixture-"));
    execFileSync("tar", ["-xzf", path.join(fixture, "files.tar.gz"), "-C", folder]);
  });
  afterAll(() => fs.rmSync(folder, { recursive: true, force: true }));

  async function restore(cluster: TestCluster, at: string): Promise<unknown> {
    const words = ["restore", path.join(folder, "backup"), "--at", at, "--json", "--yes"];
    const { status, output, errors } = await runWords(words, { connect: () => operatorOf(cluster) });
    expect(status, output + errors).toBe(0);
    return JSON.parse(output);
  }

  /** A copy of one folder, which no other test has changed. */
  function unpack(name: string): string {
    const parent = fs.mkdtempSync(path.join(folder, "copy-"));
    execFileSync("tar", ["-xzf", path.join(fixture, "files.tar.gz"), "-C", parent, name]);
    return path.join(parent, name);
  }

  async function holdfast(...words: readonly string[]): Promise<unknown> {
    const { status, out, err } = await runtime([...words, "--json"], { cwd: folder });
    expect(status, out + err).toBe(0);
    return JSON.parse(out);
  }

  async function openRestored(backups: string, at = "now"): Promise<KvClient> {
    const directory = fs.mkdtempSync(path.join(folder, "restored-"));
    await holdfast("restore", backups, "--into", directory, "--at", at);
    return await open(directory, PATIENT);
  }

  test("the backup restores the exact state of each hour, forwards and backwards", async () => {
    await using cluster = await startCluster();
    const kv = await cluster.connect(PATIENT);
    for (const { at, entries } of [...expected.backup, ...expected.backup.slice(0, 1)]) {
      expect(await restore(cluster, at)).toMatchObject({ status: "ok", at });
      expect(withoutVersions(await entriesOf(kv))).toEqual(withoutVersions(unexpired(entries)));
    }
  });

  test("a store that is restored to the first hour begins 1,200 epochs above the backup", async () => {
    await using kv = await openRestored("backup", expected.backup[0]?.at);
    expect(epochsOf(await entriesOf(kv))).toEqual([firstEpochAfter(expected.backup.at(-1)?.entries ?? {})]);
  });

  test("a follower with --keep resumes the backup, and merges its old files into the same state", async () => {
    const copy = path.join(folder, "merged");
    fs.cpSync(path.join(folder, "backup"), copy, { recursive: true });
    const { at: last = 0, state, cursor } = await restored(copy, Infinity);
    const sink = new FolderSink(copy, 3_600_000, expect.unreachable);
    await sink.mark((await sink.open()) ?? "");
    await sink.finishMerge();
    await sink.close();
    expect(backupNames(copy)).toHaveLength(3);
    expect(await restored(copy, last)).toMatchObject({ state, cursor });
    expect(state?.size).toBeGreaterThan(0);
  });

  if (tokens)
    test("the backup restores the applications, streams and collections", async () => {
      await using cluster = await startCluster();
      await restore(cluster, "now");
      await expectApplications(cluster.addresses.join(), tokens);
      await expectStreams(await cluster.connect(PATIENT), 6);
      if (collection) await expectIssues(await cluster.connect(PATIENT), collection);
    });

  if (store)
    test("the embedded store is refused without the end of its log, before and after an open", async () => {
      const [whole, damaged] = [path.join(folder, "whole"), path.join(folder, "damaged")];
      const openDamagedCopy = async (firstLost: number): Promise<unknown> => {
        fs.rmSync(damaged, { recursive: true, force: true });
        fs.cpSync(whole, damaged, { recursive: true });
        const node = path.join(damaged, "up/A");
        const logs = fs.readdirSync(node).filter((name) => name.startsWith("log-"));
        for (const name of logs.sort().slice(firstLost)) fs.rmSync(path.join(node, name));
        return await open(damaged, PATIENT);
      };
      fs.cpSync(path.join(folder, "store"), whole, { recursive: true });
      // The release was killed, so it recorded the position only when it opened the store.
      const [file] = fs.readdirSync(path.join(whole, "up")).filter((name) => name.startsWith("position"));
      await expect(openDamagedCopy(1)).rejects.toThrow(new RegExp(`has lost records.* according to \\S+${file}\\. `));
      await (await open(whole, PATIENT)).close();
      await expect(openDamagedCopy(-2)).rejects.toThrow(/has lost records.* according to \S+position\b/);
    });

  if (store)
    test("the embedded store has every value, its applications, streams and collections", async () => {
      const port = await freePort();
      await using kv = await open(path.join(folder, "store"), { ...PATIENT, port });
      expect(await entriesOf(kv)).toEqual(unexpired(store.data));
      await expectApplications(`127.0.0.1:${port}`, store.tokens);
      await expectStreams(kv, 9);
      if (collection) await expectIssues(kv, collection);
    });

  // These releases have left it shared.
  if (store && due !== undefined)
    test("the embedded store opens as a shared one", async () => {
      await using kv = await open(unpack("store"), { ...PATIENT, shared: true });
      expect(await entriesOf(kv)).toEqual(unexpired(store.data));
    });

  if (store && nightly) {
    test("the folder of backup restores the state of each run, 1,200 epochs above the last one", async () => {
      for (const { at, entries } of [nightly, { at: "now", entries: store.data }]) {
        await using kv = await openRestored("nightly", at);
        const found = await entriesOf(kv);
        expect(withoutVersions(found)).toEqual(withoutVersions(unexpired(entries)));
        expect(epochsOf(found)).toEqual([firstEpochAfter(store.data)]);
      }
    });

    test("backup continues its folder with only the changes", async () => {
      const [directory, backups] = [unpack("store"), unpack("nightly")];
      await using kv = await open(directory, { ...PATIENT, shared: true });
      await kv.atomic().delete("orders~3").put("orders~5", "order 5").commit();
      const result = await holdfast("backup", backups, "--cluster-file", path.join(directory, "up/cluster.json"));
      expect(result).toMatchObject({ status: "ok", full: false });
      await using copy = await openRestored(backups);
      expect(withoutVersions(await entriesOf(copy))).toEqual(withoutVersions(await entriesOf(kv)));
    });
  }

  if (store && restoredData)
    test("the store that the release has restored has everything, and continues above its epochs", async () => {
      const port = await freePort();
      await using kv = await open(unpack("restored"), { ...PATIENT, port });
      expect(await entriesOf(kv)).toEqual(unexpired(restoredData));
      const { version } = await kv.put("next", "");
      expect(Number.parseInt(version)).toBeGreaterThan(Math.max(...epochsOf(restoredData)));
      await expectApplications(`127.0.0.1:${port}`, store.tokens);
      await expectStreams(kv, 9);
      if (collection) await expectIssues(kv, collection);
    });

  if (logins?.credits !== undefined)
    test.skipIf(!HAS_PACKAGES)("Better Auth's older users keep the first default of a field", async () => {
      await using kv = await open(unpack("store"), PATIENT);
      const credits = { type: "number", required: false, index: true, defaultValue: 0 };
      const user = { additionalFields: { credits } };
      const app = await Application.start(kv, { secret: logins.secret, plugins: [], user });
      const headers = new Headers({ cookie: logins.ann.cookie });
      expect(await app.userOf({ headers })).toMatchObject({ credits: logins.credits });
      expect(await app.count("user", { credits: logins.credits })).toBe(2);
    });

  if (logins)
    test.skipIf(!HAS_PACKAGES)("Better Auth has its records, in the embedded store and after a restore", async () => {
      await using kv = await open(unpack("store"), PATIENT);
      await expectLogins(kv, logins);
      await using copy = await openRestored("nightly");
      await expectLogins(copy, logins);
    });

  describe("the data directories", () => {
    let claim: Awaited<ReturnType<typeof listenOn>>;
    let kv: KvClient;

    beforeAll(async () => {
      claim = await until(`port ${CLAIM_PORT}`, () => listenOn(CLAIM_PORT), CLAIM_MS_MAX);
      const start = (program: "node_server" | "runtime", ...args: (string | number)[]) =>
        startProgram(program, args.map(String), folder).ready;
      await Promise.all(
        (["A", "B"] as const).map((id) => start("node_server", ports[id], "--data-dir", `cluster/${id}`)),
      );
      await start(
        "runtime",
        "serve",
        "--port",
        ports.coordinator,
        "--no-http",
        "--cluster-file",
        "cluster/cluster.json",
        ...PATIENT_FLAGS,
      );
      kv = await connect(address, PATIENT);
    });
    afterAll(async () => {
      await (kv as KvClient | undefined)?.close(); // the start may have failed
      await killNodes();
      claim?.close();
    });

    test("have every value with its version and expiry, and nothing that was deleted or has expired", async () => {
      expect(await entriesOf(kv)).toEqual(unexpired(expected.data));
      for (const key of ["user:ann", "orders~1", "expired"]) expect(await kv.get(key), key).toBeNull();
    });

    if (due !== undefined)
      test("N9: have the version samples of the release, so its old tombstones are purged at once", async () => {
        await using session = await openSession(address, PATIENT);
        const copiesOf = async (key: string): Promise<unknown[]> =>
          (await session.call({ op: "where", key })).replicas.map(({ status, version }) => version ?? status);
        await expect.poll(() => copiesOf(due)).toEqual(["ok", "ok"]);
        const version: unknown = expect.stringMatching(/^\d+\.\d+$/);
        expect(await copiesOf("orders~1"), "deleted after the last sample").toEqual([version, version]);
      });

    test("keep sorted keys in order", async () => {
      const { keys } = await kv.scanPage({ prefix: "orders~", reverse: true });
      expect(keys).toEqual(["orders~5", "orders~4", "orders~3", "orders~20", "orders~2"]);
    });

    test("take a transaction on the keys of the release's last one", async () => {
      const [a, b] = [expected.data["account:a"], expected.data["account:b"]];
      const transfer = kv.atomic();
      transfer.check("account:a", a?.version ?? null).increment("account:a", -65);
      transfer.check("account:b", b?.version ?? null).increment("account:b", 65);
      await transfer.commit();
      expect([(await kv.get("account:a"))?.text(), (await kv.get("account:b"))?.text()]).toEqual(["0", "100"]);
    });

    if (tokens)
      test("have the applications and streams", async () => {
        await expectApplications(address, tokens);
        await expectStreams(kv, 9);
      });

    if (collection) test("have the records of a collection, and their indexes", () => expectIssues(kv, collection));

    test("have the Redis collections", async () => {
      const reads = ["HGETALL hash", "SMEMBERS set", "ZRANGE zset 0 -1 WITHSCORES", "RPUSH list d", "LRANGE list 0 -1"];
      const server = await RedisServer.start({
        host: "127.0.0.1",
        port: ports.redis,
        kv,
        security: NO_SECURITY,
        log: () => {},
      });
      onTestFinished(() => server.stop());
      expect(await ask(ports.redis, ...reads)).toEqual([
        ["a", "1", "b", "2", "c", "3"],
        ["x", "y"],
        ["low", "1.5", "high", "20"],
        3,
        ["b", "c", "d"],
      ]);
    });

    test("have a job in every state, and workers finish them", async () => {
      const { Queue, Worker } = withBackend(bullmqBackend(kv));
      const [mail, paused] = [new Queue("mail", OPTIONS), new Queue("paused", OPTIONS)];
      const jobOf = (name: string) => {
        const { queue, id = "" } = expected.jobs[name] ?? {};
        return (queue === "mail" ? mail : paused).getJob(id);
      };
      const names = Object.keys(expected.jobs);
      const states = async () =>
        Object.fromEntries(await Promise.all(names.map(async (name) => [name, await (await jobOf(name))?.getState()])));

      expect(await states()).toEqual(Object.fromEntries(names.map((name) => [name, expected.jobs[name]?.state])));
      for (const name of names) expect(await jobOf(name)).toMatchObject({ name, data: { to: `${name} ü` } });
      expect(await mail.getJobCounts()).toMatchObject({
        waiting: 2,
        prioritized: 2,
        delayed: 3,
        active: 1,
        completed: 1,
        failed: 1,
        "waiting-children": 1,
      });
      expect(await jobOf("active")).toMatchObject({ progress: 40 });
      expect(await jobOf("completed")).toMatchObject({ returnvalue: { sent: true } });
      expect(await jobOf("failed")).toMatchObject({ failedReason: "no such mailbox", attemptsMade: 1 });
      const { logs } = await mail.getJobLogs(expected.jobs["completed"]?.id ?? "");
      expect(logs).toEqual(["first line", "second line"]);
      expect([await mail.isPaused(), await paused.isPaused()]).toEqual([false, true]);
      const scheduler = await mail.getJobScheduler("yearly");
      expect(scheduler).toMatchObject({ pattern: "0 0 1 1 *", tz: "UTC", iterationCount: 1 });

      // The worker of the active job is gone, so the job stalls and runs again.
      const started: string[] = [];
      const work = async ({ name }: { readonly name: string }) => started.push(name);
      const workers = ["mail", "paused"].map((name) => new Worker(name, work, { ...OPTIONS, stalledInterval: 200 }));
      try {
        const finished = Object.fromEntries(names.map((name) => [name, "completed"]));
        await expect.poll(states).toEqual({ ...finished, failed: "failed", delayed: "delayed", paused: "waiting" });
        await paused.resume();
        await (await jobOf("delayed"))?.promote();
        await (await jobOf("failed"))?.retry();
        await expect.poll(states).toEqual(finished);
      } finally {
        await Promise.all(workers.map((worker) => worker.close()));
      }
      expect(started.toSorted()).toEqual(names.filter((name) => name !== "completed").toSorted());
      expect(started.indexOf("high priority")).toBeLessThan(started.indexOf("low priority"));
      expect(started.indexOf("child")).toBeLessThan(started.indexOf("parent"));
      expect(await mail.getJobScheduler("yearly")).toMatchObject({ iterationCount: 2 });
      await Promise.all([mail.close(), paused.close()]);
    });
  });
});

async function expectApplications(address: string, tokens: Tokens): Promise<void> {
  const withToken = (token: string) => connect(address, { ...PATIENT, token });
  await using shop = await withToken(tokens.shop);
  await using reader = await withToken(tokens.reader);
  await using billing = await withToken(tokens.billing);
  expect((await reader.get("cart"))?.text()).toBe("apples");
  await expect(reader.put("cart", "pears")).rejects.toMatchObject({ code: "FORBIDDEN" });
  expect(await shop.stream("sales").add("milk")).toEqual({ id: 2 });
  expect(await messagesOf(reader, "sales")).toEqual([
    [1, "tea"],
    [2, "milk"],
  ]);
  expect((await billing.get("billing:7"))?.text()).toBe("paid");
  await expect(billing.get("shop/cart")).rejects.toMatchObject({ code: "FORBIDDEN" });
  await expect(withToken(tokens.revoked)).rejects.toMatchObject({ code: "UNAUTHORIZED" });
}

/** The messages are there, and the ids continue, also where all messages have expired. */
async function expectStreams(kv: KvClient, count: number): Promise<void> {
  const ids = Array.from({ length: count }, (_, index) => index + 1);
  expect(await messagesOf(kv, "chat")).toEqual(ids.map((id) => [id, { text: `message ${id} ü` }]));
  expect(await kv.stream("chat").add("next")).toEqual({ id: count + 1 });
  expect(await messagesOf(kv, "expired")).toEqual([]);
  expect(await kv.stream("expired").add("next")).toEqual({ id: count / 3 + 1 });
}

/** The release's indexes answer without a `prepare`, and new writes keep them right. */
async function expectIssues(kv: KvClient, declared: Declared): Promise<void> {
  const validate = (issue: unknown) => ({
    value: { ...(issue as Issue), created: new Date((issue as Issue).created) },
  });
  const types = {} as { input: Issue; output: Issue };
  const schema = { "~standard": { version: 1, vendor: "fixture", validate, types } } as const;
  const issues = kv.collection("issues", { ...declared, schema });
  const idsOf = ({ items }: { readonly items: readonly Issue[] }) => items.map(({ id }) => id);
  const created = new Date("2024-02-03");
  expect(await issues.find("slug", { slug: "LOGIN" })).toMatchObject({ title: "Ärger ~ 日本語 🍎", created });
  expect(await issues.tenant("acme").find("slug", { slug: "login" })).toMatchObject({ id: "acme" });
  expect(idsOf(await issues.list("board", { isOpen: true }))).toEqual(["logo", "login"]);
  expect(idsOf(await issues.list("board", { isOpen: true }, { from: created }))).toEqual(["login"]);
  expect(idsOf(await issues.list("tagged", { tags: "ui" }))).toEqual(["moved", "logo", "login"]);
  expect(idsOf(await issues.list("titles", {}))).toEqual(["logo", "moved", "login"]);
  await expect(issues.update("logo", { slug: "renamed" })).rejects.toMatchObject({ code: "CONDITION_FAILED" });
  for (const slug of ["moved", "deleted", "expired"]) await issues.update("logo", { slug, rank: 11 });
  expect(idsOf(await issues.list("tagged", { tags: "ui" }))).toEqual(["moved", "login", "logo"]);
  expect(await issues.check()).toEqual([]);
}

/** Sessions, passwords, unique fields and foreign keys work with the release's records. */
async function expectLogins(kv: KvClient, { secret, ann, bob }: Logins): Promise<void> {
  const plugins = [await plugin("organization")];
  const app = await Application.start(kv, { secret, plugins, emailAndPassword: { enabled: true } });
  const headers = new Headers({ cookie: ann.cookie });
  expect(await app.userOf({ headers })).toMatchObject({ id: ann.id, createdAt: expect.any(Date) as unknown });
  expect(await app.call("listOrganizations", { headers })).toMatchObject([{ name: "Äcme 🍎", slug: "acme" }]);
  await expect(app.signUp("ann")).rejects.toThrow("USER_ALREADY_EXISTS");
  const twin = app.create("user", { name: "twin", email: "ann@example.org" });
  await expect(twin).rejects.toMatchObject({ code: "CONDITION_FAILED" });
  await app.signUp("eve");

  const visitor = await app.signIn("bob");
  const children = (): Promise<number[]> =>
    Promise.all(["session", "account", "member"].map((model) => app.count(model, { userId: bob.id })));
  expect(await children()).toEqual([2, 1, 1]);
  await app.call("deleteUser", { body: {}, headers: visitor.headers });
  expect(await children()).toEqual([0, 0, 0]);
}

async function messagesOf(kv: KvClient, stream: string): Promise<unknown[]> {
  const found: unknown[] = [];
  for await (const { id, value } of kv.stream(stream).read({ after: 0, wait: false })) found.push([id, value]);
  return found;
}

/** In the form of expected.json, which leaves out the keys of queues. */
async function entriesOf(kv: KvClient): Promise<Entries> {
  const found: Record<string, Stored> = {};
  for await (const entry of kv.scan({ values: true })) {
    const { key, version, expiresAt } = entry;
    if (!key.startsWith("bull")) found[key] = { ...valueOf(entry), version, expiresAt: expiresAt?.getTime() };
  }
  return found;
}

function valueOf(entry: Entry): Stored {
  const { isText, bytes } = entry;
  if (bytes.length >= MIB) return { isText, sha256: createHash("sha256").update(bytes).digest("hex") };
  return isText ? { text: entry.text() } : { base64: Buffer.from(bytes).toString("base64") };
}

function unexpired(entries: Entries): Entries {
  return Object.fromEntries(Object.entries(entries).filter(([, { expiresAt = Infinity }]) => expiresAt > Date.now()));
}

function epochsOf(entries: Entries): number[] {
  return [...new Set(Object.values(entries).map(({ version = "" }) => Number.parseInt(version)))];
}

function firstEpochAfter(entries: Entries): number {
  return Math.max(...epochsOf(entries)) + 1_200;
}

/** A restore is a series of new writes. */
function withoutVersions(entries: Entries): Entries {
  return Object.fromEntries(Object.entries(entries).map(([key, stored]) => [key, { ...stored, version: undefined }]));
}
