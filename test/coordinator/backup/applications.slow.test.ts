// Applications in a backup folder and in a second cluster, with real clusters in this process.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import fc from "fast-check";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { ClusterSink } from "../../../coordinator/backup/cluster-sink.ts";
import { FolderSink } from "../../../coordinator/backup/folder-sink.ts";
import { APPLICATIONS_FILE } from "../../../coordinator/backup/folder/file-writer.ts";
import { stateAt } from "../../../coordinator/backup/folder/point-in-time.ts";
import { FolderReader } from "../../../coordinator/backup/folder/reader.ts";
import { Follower, type Sink } from "../../../coordinator/backup/follower.ts";
import { switchOver } from "../../../coordinator/backup/switchover.ts";
import { UsageError } from "../../../coordinator/shell/failure.ts";
import { startCluster, type TestCluster } from "../../support/test-cluster.ts";
import { finderAt } from "../../../shared/client/connection/discovery.ts";
import { openSession, type Session } from "../../../shared/client/connection/session.ts";
import type { KvError } from "../../../shared/errors.ts";
import type { Application } from "../../../shared/model/applications.ts";
import { LONG } from "../../support/long.ts";
import { addApp, operatorOf } from "../redis/apps/shared-port.ts";
import { FakeCluster } from "../shell/fake-cluster.ts";
import { type Printed, runWords } from "../shell/run-shell.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { BEGIN, HOUR_MS, put } from "./backup-folders.ts";

let folder = "";

beforeEach(() => void (folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-apps-"))));
afterEach(() => {
  vi.useRealTimers();
  fs.rmSync(folder, { recursive: true, force: true });
});

const file = (): string => path.join(folder, APPLICATIONS_FILE);
const newSink = (keepMs = Infinity): FolderSink => new FolderSink(folder, keepMs, () => {});

/** No application for 0. Otherwise the shop, with one token of this name. */
function tableOf(token: number): readonly Application[] {
  const tokens = [{ name: String(token), hash: String(token).padStart(22, "A"), readOnly: false }];
  return token === 0 ? [] : [{ name: "shop", prefix: "shop/", hidden: true, tokens }];
}

async function savedTable(at = Infinity): Promise<readonly Application[] | UsageError> {
  const state = await stateAt(folder, at, BEGIN);
  return await state.applications().then(
    (saved) => saved?.applications ?? [],
    (error: UsageError) => error,
  );
}

async function backUp(applications: readonly Application[] | undefined): Promise<void> {
  const sink = newSink();
  await sink.open();
  await sink.begin();
  await sink.write([put("shop/apple", "1")]);
  await sink.mark("1.1-5f0c2a91", 0, applications);
  await sink.close();
}

describe("the file", () => {
  const step = fc.record({
    token: fc.nat(2),
    afterMs: fc.constantFrom(1_000, HOUR_MS, -600_000),
    before: fc.constantFrom("nothing", "nothing", "restart", "full backup", "delete the file"),
  });
  const damage = fc.record({ kind: fc.constantFrom("delete", "cut", "flip", "older copy"), at: fc.nat() });

  test("a restore gets the newest table at any time. After damage, it still does, or is refused", async () => {
    vi.useFakeTimers({ toFake: ["Date"] });
    const property = fc.asyncProperty(
      fc.array(step, { minLength: 1, maxLength: 6 }),
      damage,
      async (steps, { kind, at }) => {
        fs.rmSync(folder, { recursive: true });
        vi.setSystemTime(BEGIN);
        const copies: Buffer[] = [];
        let sink = newSink();
        for (const [index, { token, afterMs, before }] of steps.entries()) {
          if (before === "restart") {
            await sink.close();
            sink = newSink();
          }
          if (before === "restart" || index === 0) await sink.open();
          if (before === "full backup" || index === 0) await sink.begin();
          if (before === "delete the file") fs.rmSync(file(), { force: true });
          vi.setSystemTime(Date.now() + afterMs);
          await sink.mark(`1.${index}-5f0c2a91`, 0, tableOf(token));
          copies.push(fs.readFileSync(file()));
        }
        await sink.close();
        const newest = tableOf(steps.at(-1)?.token ?? 0);
        expect([await savedTable(), await savedTable((await new FolderReader(folder).files())[0]?.from)]).toEqual([
          newest,
          newest,
        ]);

        const bytes = fs.readFileSync(file());
        if (kind === "delete") fs.rmSync(file());
        else if (kind === "cut") fs.truncateSync(file(), at % bytes.length);
        else if (kind === "older copy") fs.writeFileSync(file(), copies[at % copies.length] ?? "");
        else
          fs.writeFileSync(
            file(),
            bytes.map((byte, index) => (index === at % bytes.length ? byte ^ 1 : byte)),
          );
        const found = await savedTable();
        if (!(found instanceof UsageError)) expect(found).toEqual(newest);
      },
    );
    // An older copy returns after the last application was removed.
    const examples = (["delete the file", "full backup"] as const).map((before) => [
      [
        { token: 1, afterMs: 1_000, before: "nothing" },
        { token: 0, afterMs: 1_000, before: before === "full backup" ? "nothing" : before },
        { token: 0, afterMs: 1_000, before },
      ],
      { kind: "older copy", at: 0 },
    ]);
    await fc.assert(property, { numRuns: LONG ? 75 : 15, examples: examples as never });
  });

  test("after retention, a restore still misses it", async () => {
    vi.useFakeTimers({ toFake: ["Date"], now: BEGIN });
    const sink = newSink(HOUR_MS);
    await sink.open();
    await sink.begin();
    let hour = 0;
    await soon(async () => {
      vi.setSystemTime(BEGIN + ++hour * HOUR_MS);
      await sink.mark(`1.${hour}-5f0c2a91`, 0, tableOf(1));
      expect((await new FolderReader(folder).files())[0]?.from).toBeGreaterThan(BEGIN + 2 * HOUR_MS);
    });
    await sink.close();
    fs.rmSync(file());
    expect(await savedTable()).toMatchObject({ message: "applications.json is missing" });
  });

  test("the delete of a key that resembles a reference is none", async () => {
    const sink = newSink();
    await sink.open();
    await sink.begin();
    await sink.write([put("holdfast:applications:2999", null)]);
    await sink.mark("1.1-5f0c2a91");
    await sink.close();
    expect(await savedTable()).toEqual([]);
  });

  test.each<readonly [string, () => void]>([
    ["is missing", () => fs.rmSync(file())],
    ["is damaged: it is empty", () => fs.truncateSync(file())],
    ["is damaged: it is truncated", () => fs.truncateSync(file(), 50)],
    ["is damaged: its checksum", () => fs.writeFileSync(file(), "null")],
  ])("if it %s, restore writes nothing, unless only keys are wanted", async (problem, harm) => {
    await backUp(tableOf(1));
    harm();
    const cluster = new FakeCluster();
    cluster.addNode("A", "127.0.0.1:5001");
    const restore = (...more: string[]): Promise<Printed> =>
      runWords(["restore", folder, "--at", "now", ...more], { cluster });
    for (const more of [[], ["--dry-run"]])
      expect(await restore(...more)).toMatchObject({ status: 2, errors: expect.stringContaining(problem) });
    expect(cluster.values.size).toBe(0);
    for (const more of [["--keys-only"], ["--prefix", "shop/"], ["--if-absent"]])
      expect(await restore(...more)).toMatchObject({ status: 0 });
    expect([...cluster.values.keys()]).toEqual(["shop/apple"]);
  });

  test("a table that is too large for the cluster is refused before the first write", async () => {
    const names = Array.from({ length: 1_000 }, (_, index) => `application-${index}`);
    await backUp(names.map((name) => ({ name, prefix: `${name}/`, hidden: true, tokens: [] })));
    await using cluster = await startCluster({ valueBytesMax: 1_024 });
    const printed = await runWords(["restore", folder, "--at", "now"], { connect: () => operatorOf(cluster) });
    expect([printed.status, printed.errors]).toEqual([2, expect.stringContaining("--max-value")]);
    expect(await (await cluster.connect(PATIENT)).get("shop/apple")).toBeNull();
  });
});

describe("with clusters", () => {
  let first: TestCluster;
  let operator: Session;

  beforeAll(async () => {
    first = await startCluster();
    operator = await operatorOf(first);
  });
  afterAll(async () => {
    await operator.close();
    await first.close();
  });

  function follow(sink: Sink): AsyncDisposable & { readonly ended: Promise<void> } {
    const [finder, stopping] = [finderAt(first.addresses, {}), new AbortController()];
    const ended = new Follower(finder, sink, "test", () => {}).run(stopping.signal);
    const stop = async (): Promise<void> => {
      stopping.abort();
      await ended.catch(() => {});
      await Promise.all([sink.close(), finder.close()]);
    };
    return { ended, [Symbol.asyncDispose]: stop };
  }

  function restoreInto(cluster: TestCluster, words: readonly string[], token?: string): Promise<Printed> {
    const connect = (): Promise<Session> =>
      openSession(cluster.addresses.join(), { ...PATIENT, credentials: { token } });
    return runWords(["restore", folder, ...words], { connect });
  }

  async function appleWith(cluster: TestCluster, token: string): Promise<string | undefined> {
    return await cluster.connect({ ...PATIENT, token }).then(
      async (kv) => (await kv.get("apple"))?.text(),
      (error: KvError) => error.code,
    );
  }

  test("a restore to an earlier time brings back the keys and the present tokens, and no revoked one", async () => {
    const revoked = await addApp(operator, "shop");
    await (await first.connect(PATIENT)).put("shop/apple", "red");
    const following = follow(newSink());
    const { mark } = await soon(() => stateAt(folder, Infinity, Date.now()));
    const { token } = await operator.call({ op: "addtoken", app: "shop" });
    await operator.call({ op: "revoketoken", app: "shop", name: "1" });
    await soon(async () => expect(await savedTable()).toMatchObject([{ tokens: [{ name: "2" }] }]));
    await following[Symbol.asyncDispose]();
    expect(fs.readFileSync(file(), "utf8")).not.toContain(token.slice(-20));

    await using second = await startCluster();
    expect((await restoreInto(second, ["--at", mark.at, "--dry-run"])).output).toContain(
      "Would restore 1 application with 1 token.",
    );
    expect(await appleWith(second, token)).toBe("UNAUTHORIZED");
    expect(JSON.parse((await restoreInto(second, ["--at", mark.at, "--json"])).output)).toMatchObject({
      restored: 1,
      apps: 1,
    });
    expect([await appleWith(second, token), await appleWith(second, revoked)]).toEqual(["red", "UNAUTHORIZED"]);
    expect(await restoreInto(second, ["--at", "now"], token)).toMatchObject({
      output: "",
      errors: expect.stringContaining("application"),
    });

    await using session = await operatorOf(second);
    await session.call({ op: "revoketoken", app: "shop", name: "2" });
    expect((await restoreInto(second, ["--at", "now"])).errors).toContain("not restored: this cluster has its own");
    const applications = (await savedTable()) as readonly Application[];
    for (const each of [operator, session]) await each.call({ op: "removeapp", app: "shop" });
    for (const cluster of [first, second])
      expect((await restoreInto(cluster, ["--at", "now"])).errors).toContain("this cluster has removed them");
    // The leader refuses it, too.
    await expect(session.call({ op: "importapps", applications })).rejects.toMatchObject({ code: "APP_EXISTS" });
    expect([await appleWith(first, token), await appleWith(second, token)]).toEqual(["UNAUTHORIZED", "UNAUTHORIZED"]);
  });

  test("a second cluster has the same tokens, also those that change just before a switchover", async () => {
    await using second = await startCluster();
    await using session = await operatorOf(second);
    const sink = async (): Promise<ClusterSink> => new ClusterSink(await second.connect(PATIENT), () => {});
    await addApp(session, "own");
    await using refused = follow(await sink());
    await expect(refused.ended).rejects.toThrow("has applications of its own");
    await session.call({ op: "removeapp", app: "own" });

    const revoked = await addApp(operator, "blog");
    await (await first.connect(PATIENT)).put("blog/apple", "green");
    await using _following = follow(await sink());
    await soon(async () => expect(await appleWith(second, revoked)).toBe("green"));
    const finder = finderAt(first.addresses, {});
    let added: Promise<string> | undefined;
    const replaceToken = async (): Promise<string> => {
      await operator.call({ op: "revoketoken", app: "blog", name: "1" });
      return (await operator.call({ op: "addtoken", app: "blog" })).token;
    };
    const target = await second.connect(PATIENT);
    const put = target.put.bind(target);
    // The first write of a switchover asks the follower to end.
    target.put = async (...args) => {
      await (added ??= replaceToken());
      return await put(...args);
    };
    onTestFinished(() => finder.close());
    await switchOver(finder, target, () => {});
    expect([await appleWith(second, (await added) ?? ""), await appleWith(second, revoked)]).toEqual([
      "green",
      "UNAUTHORIZED",
    ]);
  });
});
