// The life of applications and their tokens in a cluster with an admin token, and in one without.
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { toArray } from "../support/to-array.ts";
import { startCluster } from "../support/test-cluster.ts";
import { bullmqBackend } from "../../shared/adapters/bullmq.ts";
import { KeyvStore } from "../../shared/adapters/keyv.ts";
import { connect, type KvClient } from "../../shared/client/client.ts";
import { CLIENT_INTERNALS } from "../../shared/client/requests/client-internals.ts";
import { LeaderFinder } from "../../shared/client/connection/leader-finder.ts";
import { openSession } from "../../shared/client/connection/session.ts";
import { APP_NAME_CHARS_MAX, APP_PREFIX_BYTES_MAX, APPS_MAX, APPS_TOKENS_MAX } from "../../shared/limits.ts";
import type { Application } from "../../shared/model/applications.ts";
import { appIdentity, newAppToken } from "../../shared/net/auth.ts";
import { HttpAuthenticator } from "../../shared/net/http-auth.ts";
import { checkBind, loadSecurity } from "../../shared/net/security.ts";
import { monotonicMs } from "../../shared/process/clock.ts";
import { longTest } from "../support/long.ts";
import { PATIENT } from "../support/patient.ts";
import { soon } from "../support/polling.ts";
import { ADMIN, hello, READER, TeamCluster } from "./team-cluster.ts";

let cluster: TeamCluster;
let admin: KvClient;

beforeAll(async () => {
  cluster = await TeamCluster.start(["A", "B"]);
  await cluster.startCoordinator();
  admin = await cluster.connect(ADMIN);
});
afterEach(() => void vi.unstubAllEnvs());
afterAll(() => cluster.close());

const refusal = (code: string, text: string): object => ({ code, message: expect.stringContaining(text) as unknown });

async function keysOf(kv: KvClient, prefix = ""): Promise<string[]> {
  return (await toArray(kv.scan({ prefix }))).sort();
}

describe("a program with an application's token", () => {
  test("does not see its prefix in keys, results, errors, watches or counts", async () => {
    const longest = "a".repeat(APP_NAME_CHARS_MAX);
    const kv = await cluster.connect(await cluster.addApp(longest));
    await admin.put("outside", "1");
    const live = await kv.live();
    await kv.put("cart~tea", "2");
    await kv.transaction(async (tx) => tx.put("total", (await tx.get("cart~tea"))!.text()));
    await kv.prefix("inner:").increment("n");
    await (await kv.lock("nightly")).release();
    const keys = ["cart~tea", "inner:n", "total"];
    expect(await keysOf(kv)).toEqual(keys);
    expect(await keysOf(admin, longest)).toEqual(keys.map((key) => `${longest}/${key}`));
    expect(await kv.get("total")).toMatchObject({ key: "total" });
    expect([await kv.count(), await kv.count({ prefix: "cart~" })]).toEqual([{ estimate: 3 }, { count: 1 }]);
    await soon(() => expect([...live.keys()].sort()).toEqual(keys));
    await expect(kv.atomic().check("total", null).commit()).rejects.toMatchObject({ details: { key: "total" } });
    await expect(kv.get("k".repeat(1_000))).rejects.toMatchObject({ code: "TOO_LARGE" });
  });

  test("reads small and large values straight from the nodes", async () => {
    const kv = await cluster.connect(await cluster.addApp("direct"));
    const large = "large ".repeat(10_000);
    await kv.putMany(Object.entries({ small: "1", large }));
    const getsAtLeader = (): number =>
      cluster.leader.series().reduce((sum, { operation, count }) => sum + (operation === "get" ? count : 0), 0);
    await soon(async () => {
      const before = getsAtLeader();
      expect([(await kv.get("small"))?.text(), (await kv.get("large"))?.text() === large]).toEqual(["1", true]);
      expect(getsAtLeader()).toBe(before);
    });
  });

  test("runs adapters and queues beside those of another application", async () => {
    const clients = [
      await cluster.connect(await cluster.addApp("one")),
      await cluster.connect(await cluster.addApp("two")),
    ];
    const [first, second] = clients.map((kv) => ({ cache: new KeyvStore(kv), queue: bullmqBackend(kv)("mail", {}) }));
    await first!.cache.set("page", "first");
    await second!.cache.set("page", "second");
    await second!.cache.clear();
    await first!.queue.addJob({ name: "welcome", data: "{}", opts: {}, timestamp: 0 }, "a");
    expect([await first!.cache.get("page"), await second!.cache.get("page")]).toEqual(["first", undefined]);
    expect([await first!.queue.getCounts(["waiting"]), await second!.queue.getCounts(["waiting"])]).toEqual([[1], [0]]);
  });

  test("listens to a queue's events with a read-only token", async () => {
    const producer = bullmqBackend(await cluster.connect(await cluster.addApp("events")))("mail", {});
    const { token } = await cluster.call({ op: "addtoken", app: "events", readOnly: true });
    const listener = bullmqBackend(await cluster.connect(token))("mail", {}, { blocking: true });
    onTestFinished(() => listener.close());
    await listener.waitUntilReady();
    await listener.setName("dashboard"); // `QueueEvents` begins with this
    const events = listener.readEvents("$", PATIENT.timeoutMs);
    await producer.addJob({ name: "welcome", data: "{}", opts: {}, timestamp: 0 }, "a");
    expect(JSON.stringify(await events)).toContain("welcome");
  });

  test("keeps a prefix that it adds itself, which is only checked", async () => {
    await admin.put("old:apple", "3");
    const kv = await cluster.connect(await cluster.addApp("old", "old:"));
    expect((await kv.prefix("old:").get("apple"))?.text()).toBe("3");
    expect(await kv.count()).toEqual({ estimate: 1 });
    for (const outside of [() => kv.get("apple"), () => kv.put("apple", "1"), () => kv.scanPage()])
      await expect(outside()).rejects.toMatchObject(refusal("FORBIDDEN", 'only opens keys that begin with "old:"'));
  });

  test("takes it from HOLDFAST_TOKEN, but not an admin's, and finds the leader from any process", async () => {
    vi.stubEnv("HOLDFAST_TOKEN", await cluster.addApp("env"));
    for (const seed of [...cluster.coordinators.map(({ address }) => address), ...cluster.nodeAddresses]) {
      await using kv = await connect(seed, PATIENT);
      await kv.increment("n");
    }
    expect((await admin.get("env/n"))?.text()).toBe("4");
    vi.stubEnv("HOLDFAST_TOKEN", ADMIN);
    await expect(connect(cluster.leader.address, PATIENT)).rejects.toMatchObject(
      refusal("UNAUTHORIZED", "HOLDFAST_TOKEN was ignored"),
    );
  });
});

describe("a token", () => {
  test("that is unknown or truncated is refused in one sentence, also behind a standby or node", async () => {
    const { token } = newAppToken();
    for (const seed of [...cluster.coordinators.map(({ address }) => address), ...cluster.nodeAddresses])
      await expect(connect(seed, { ...PATIENT, token })).rejects.toMatchObject(refusal("UNAUTHORIZED", "was revoked"));
    await expect(cluster.connect(token.slice(0, 30))).rejects.toMatchObject(
      refusal("UNAUTHORIZED", "has 30 characters instead of 53"),
    );
  });

  test("that is refused opens nothing, even for requests that follow its hello at once", async () => {
    const token = await cluster.addApp("eager");
    const hellos = [
      hello(newAppToken().token),
      hello(token, { revision: undefined }),
      hello(token, { compact: 0, position: "" }),
    ];
    for (const address of [cluster.leader.address, ...cluster.nodeAddresses])
      for (const first of hellos) {
        const raw = cluster.raw(address);
        const answers = [raw.ask(first), raw.ask({ op: "stats" })];
        await Promise.race([Promise.all(answers), raw.closed]);
        expect(raw.received).toContain('"status":"error"');
        expect(raw.received).not.toContain('"status":"ok"');
      }
  });

  test("is replaced under load without a failed request, and the old one ends everywhere", async () => {
    const old = await cluster.addApp("shop");
    const before = await cluster.connect(old);
    const idle = await cluster.connect(old);
    const watched = (async () => {
      for await (const change of before.watch()) expect(change.key).toBe("orders");
    })().catch((error: unknown) => error);
    const ports = [...cluster.coordinators.map(({ address }) => address), ...cluster.nodeAddresses];
    const open = await Promise.all(ports.map((address) => openSession(address, { credentials: { token: old } })));
    let kv = before;
    let isDone = false as boolean;
    let orders = 0;
    const load = (async () => {
      while (!isDone) {
        orders = (await kv.increment("orders")).value;
        expect((await kv.get("orders"))?.text()).toBe(String(orders));
      }
    })();
    const progress = async (): Promise<void> => {
      const wanted = orders + 5;
      await Promise.race([load, soon(() => expect(orders).toBeGreaterThan(wanted))]);
    };
    await progress();
    const added = await cluster.call({ op: "addtoken", app: "shop" });
    kv = await cluster.connect(added.token);
    await progress();
    expect(await cluster.call({ op: "revoketoken", app: "shop", name: "1" })).toMatchObject({ clients: 4 });
    await Promise.all(open.map(({ closed }) => closed));
    await progress();
    isDone = true;
    await load;
    expect(added.name).toBe("2");
    expect(await watched).toMatchObject(refusal("UNAUTHORIZED", "shop/1 was revoked"));
    expect(await CLIENT_INTERNALS.get(idle)?.finder.refused).toMatchObject({ code: "UNAUTHORIZED" });
    await expect(before.get("orders")).rejects.toMatchObject({ code: "UNAUTHORIZED" });
    await expect(before.put("orders", "0")).rejects.toMatchObject({ code: "UNAUTHORIZED", outcome: "failed" });
  });

  test("ends with its application, whose keys stay, and does not return with its name", async () => {
    const token = await cluster.addApp("gone");
    const kv = await cluster.connect(token);
    await kv.put("a", "1");
    expect(await cluster.call({ op: "removeapp", app: "gone" })).toMatchObject({ prefix: "gone/", clients: 1 });
    await CLIENT_INTERNALS.get(kv)?.finder.refused;
    expect(await keysOf(await cluster.connect(await cluster.addApp("gone")))).toEqual(["a"]);
    await expect(cluster.connect(token)).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  });

  test("cannot start a server, and opens nothing at the HTTP port of a node", () => {
    const { token } = newAppToken();
    const folder = mkdtempSync(path.join(os.tmpdir(), "holdfast-token-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const file = path.join(folder, "token");
    writeFileSync(file, `${ADMIN}\n${token}\n`);
    const start = (flags: object, HOLDFAST_TOKEN: string) => () =>
      checkBind("::1", loadSecurity(flags, { HOLDFAST_TOKEN }));
    expect(start({}, token)).toThrow("HOLDFAST_TOKEN has an application's token, which cannot start a server");
    expect(start({ tokenFile: file }, "")).toThrow(`${file} has an application's token`);
    expect(start({ readTokenFile: file }, ADMIN)).toThrow(`${file} has an application's token`);
    const request = { method: "GET", url: "/metrics", headers: { authorization: `Bearer ${token}` } };
    expect(new HttpAuthenticator({ tokens: undefined, names: [] }).refusal(request)).toMatchObject({
      code: "FORBIDDEN",
    });
  });
});

describe("an operator", () => {
  test("sees who is connected, who was slow, who changed what, and who was refused, but never a token", async () => {
    const token = await cluster.addApp("seen");
    await (await cluster.connect(token, { name: "web-3" })).put("a", "1");
    const seen = { app: "seen", token: "1", name: "web-3" };
    expect((await cluster.call({ op: "clients" })).clients).toContainEqual(expect.objectContaining(seen));
    const raw = cluster.raw();
    await raw.ask(hello(token, { name: "cron", sentAt: 1_000 }));
    await raw.ask({ op: "get", key: "seen/a", sentAt: 0 }); // a second in transit
    expect((await cluster.call({ op: "slowlog" })).operations).toContainEqual(
      expect.objectContaining({ ...seen, name: "cron" }),
    );
    await raw.ask({ op: "removenode", node: "A" });
    await cluster.call({ op: "setreplica", rf: 3 });
    await using reader = await openSession(cluster.leader.address, { credentials: { token: READER } });
    await expect(reader.call({ op: "addapp", app: "mine" })).rejects.toMatchObject({ code: "FORBIDDEN" });
    expect(JSON.stringify(await reader.call({ op: "apps" }))).not.toContain(appIdentity(token).hash);
    const log = cluster.log.join("\n");
    expect(log).toContain(
      '(admin token 1): add the application seen with the prefix "seen/", and add the token seen/1',
    );
    expect(log).toContain("(admin token 1): setreplica rf=3");
    expect(log).toContain('(seen/1, "cron"): removenode: this is for operators');
    expect(log).not.toMatch(/holdfast-app-|0123456789abcdef/);
    await expect(cluster.connect(token, { name: "\u001b[2J" })).rejects.toMatchObject({ code: "BAD_REQUEST" });
    expect(await raw.ask({ op: "hello", versions: [2, 2], name: "\u009b2J" })).toMatchObject({ code: "BAD_REQUEST" });
  });

  test("gets one winner when two add the same application at once", async () => {
    const results = await Promise.allSettled([1, 2].map(() => cluster.call({ op: "addapp", app: "twice" })));
    expect(results.filter(({ status }) => status === "rejected")).toMatchObject([
      { reason: refusal("APP_EXISTS", "token add twice") },
    ]);
  });

  longTest("imports a table only into a cluster without one, and the largest table survives a failover", async () => {
    const { token, hash } = newAppToken();
    const padded = (number: number, length: number, fill: string): string => String(number).padEnd(length, fill);
    const applications = Array.from({ length: APPS_MAX }, (_, app): Application => {
      const tokens = Array.from({ length: APPS_TOKENS_MAX / APPS_MAX }, (_unused, index) => ({
        name: padded(index, APP_NAME_CHARS_MAX, "x"),
        hash: app + index === 0 ? hash : newAppToken().hash,
        readOnly: false,
      }));
      return {
        name: padded(app, APP_NAME_CHARS_MAX, "x"),
        prefix: padded(app, APP_PREFIX_BYTES_MAX, '"'),
        hidden: false,
        tokens,
      };
    });
    expect(JSON.stringify(applications).length).toBeLessThan(500_000);
    await cluster.addApp("present");
    await expect(cluster.call({ op: "importapps", applications })).rejects.toMatchObject({ code: "APP_EXISTS" });
    await cluster.call({ op: "importapps", applications, replace: true });
    await expect(cluster.call({ op: "addapp", app: "next" })).rejects.toMatchObject(
      refusal("BAD_REQUEST", "1000 applications"),
    );
    const { leader } = await cluster.call({ op: "stepdown" });
    await soon(() => expect(cluster.leader.address).toBe(leader));
    const exported = await cluster.call({ op: "exportapps" });
    expect(exported.applications).toEqual(applications);
    await cluster.atEveryNode(token);
    await (await cluster.connect(token)).put(`${applications[0]?.prefix}a`, "1");
  });
});

longTest("the leader of another cluster cannot tell a client that its token is revoked", async () => {
  await using own = await startCluster();
  await using session = await openSession(own.addresses[0]!, PATIENT);
  const { token } = await session.call({ op: "addapp", app: "shop" });
  const seeds = [...own.addresses];
  const finder = new LeaderFinder(seeds, { token });
  onTestFinished(() => finder.close());
  const wait = (ms: number) => finder.wait({ deadlineAtMs: monotonicMs() + ms, signal: undefined });
  await wait(PATIENT.timeoutMs);
  seeds.push(cluster.leader.address);
  await own.stopLeader();
  await soon(async () => {
    await wait(50);
    expect(finder.noLeader("a moment")).toMatchObject(refusal("NO_LEADER", "is from another cluster"));
  });
});

test("without an admin token, an application's token still selects its prefix, and is never ignored (A7)", async () => {
  await using open = await startCluster();
  const [address = ""] = open.addresses;
  await using session = await openSession(address, PATIENT);
  const { token } = await session.call({ op: "addapp", app: "shop" });
  await (await open.connect({ ...PATIENT, token })).put("a", "1");
  vi.stubEnv("HOLDFAST_TOKEN", newAppToken().token); // for another cluster
  expect(await keysOf(await open.connect(PATIENT))).toEqual(["shop/a"]);
  await expect(connect(address, PATIENT)).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  await expect(session.call({ op: "hello", versions: [2, 2], token })).rejects.toMatchObject(
    refusal("BAD_REQUEST", "first"),
  );
});

test("without an admin token, a token in a wrong place of the header makes no operator", () => {
  const token = `holdfast-app-${"0123456789".repeat(4)}`;
  const authenticator = new HttpAuthenticator({ tokens: undefined, names: [] });
  const refusal = (authorization: string) =>
    authenticator.refusal({ method: "GET", url: "/", headers: { authorization } });
  for (const header of [token, `Token ${token}`, `Bearer "${token}"`, `Basic ${btoa(`${token}:`)}`])
    expect(refusal(header), header).toBeInstanceOf(Error);
  expect(refusal("Bearer of-another-system")).toBeUndefined();
});
