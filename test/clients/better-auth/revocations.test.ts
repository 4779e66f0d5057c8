// Taking access away wins against its holder, who writes without pause in another process.
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout } from "node:timers/promises";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import type { KvClient } from "../../../shared/client/client.ts";
import type { Fields } from "../../../shared/json.ts";
import { ANY } from "../../shared/client/collections/users.ts";
import { LONG } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { startCluster, type TestCluster } from "../../support/test-cluster.ts";
import { HAS_PACKAGES } from "../packages.ts";
import {
  Application,
  credentials,
  fill,
  importAuth,
  PASSWORD,
  plugin,
  SECRET,
  type Visitor,
  whereOf,
} from "./application.ts";
import { beforeCommits } from "./store.ts";

interface Victim extends Visitor {
  readonly name: string;
  readonly stolen: Visitor;
  readonly organizationId: string;
  readonly memberId: string;
  readonly keyId: string;
  readonly key: unknown;
}

/** As on a slow link, the holder can write several times during each run. */
const HANDICAP_MS = 100;
const newPassword = "another password";

let cluster: TestCluster;
let kv: KvClient;
let app: Application;
let root: Visitor;
let holder: ChildProcess;
let victims = 0;

/** By endpoint, the body of the holder's requests. */
const ACTIVITIES: Record<string, (victim: Victim) => Fields> = {
  "updates itself": ({ organizationId, memberId, key }) => ({
    setActiveOrganization: { organizationId },
    updateMemberRole: { organizationId, memberId, role: "admin" },
    verifyApiKey: { key },
  }),
  "updates its user": () => ({ updateUser: { name: "Eve" } }),
  "creates children": ({ name }) => ({ signInEmail: credentials(name) }),
};
const everything = (victim: Victim): Fields =>
  Object.fromEntries(Object.values(ACTIVITIES).flatMap((callsOf) => Object.entries(callsOf(victim))));

const REVOCATIONS: Record<string, (victim: Victim) => Promise<void>> = {
  "a new password": async ({ headers, stolen }) => {
    await app.call("changePassword", {
      headers,
      body: { currentPassword: PASSWORD, newPassword, revokeOtherSessions: true },
    });
    expect(await app.userOf(stolen)).toBeUndefined();
  },
  "a reset": async ({ name, stolen }) => {
    await app.call("requestPasswordReset", { body: credentials(name) });
    const body = { token: app.mails.at(-1), newPassword };
    await app.call("resetPassword", { body });
    expect(await app.userOf(stolen)).toBeUndefined();
    await expect(app.call("resetPassword", { body })).rejects.toThrow("Invalid token");
  },
  "a sign-out": async ({ stolen }) => {
    await app.call("signOut", { headers: stolen.headers });
    expect(await app.userOf(stolen)).toBeUndefined();
  },
  "a ban": async ({ id, stolen }) => {
    await app.call("banUser", { headers: root.headers, body: { userId: id } });
    expect([await app.userOf(stolen), await app.count("user", { id, banned: true })]).toEqual([undefined, 1]);
  },
  "the delete of the user": async ({ id, headers }) => {
    await app.call("deleteUser", { headers, body: {} });
    await tell({});
    for (const model of ["session", "account", "member"]) expect(await app.count(model, { userId: id })).toBe(0);
  },
  "the delete of the member": async ({ organizationId, memberId }) => {
    await app.call("removeMember", { headers: root.headers, body: { organizationId, memberIdOrEmail: memberId } });
    expect(await app.count("member", { id: memberId })).toBe(0);
  },
  "the delete of the API key": async ({ headers, keyId, key }) => {
    await app.call("deleteApiKey", { headers, body: { keyId } });
    expect(await app.call("verifyApiKey", { body: { key } })).toMatchObject({ valid: false });
  },
};

async function tell(message: object): Promise<void> {
  holder.send(message);
  await once(holder, "message");
}

async function newVictim(): Promise<Victim> {
  const name = `user${++victims}`;
  const { id, headers } = await app.signUp(name);
  const { id: organizationId } = await app.call("createOrganization", {
    headers: root.headers,
    body: { name, slug: name },
  });
  const { id: memberId } = await app.create("member", {
    organizationId,
    userId: id,
    role: "admin",
    createdAt: new Date(),
  });
  const { id: keyId, key } = await app.call("createApiKey", { headers, body: {} });
  return { name, id, headers, stolen: await app.signIn(name), organizationId, memberId, keyId, key };
}

describe.skipIf(!HAS_PACKAGES)("against a session in another process", () => {
  beforeAll(async () => {
    cluster = await startCluster({ nodes: 1 });
    kv = await cluster.connect();
    const { apiKey } = await importAuth<{ apiKey: (options: object) => object }>("@better-auth/api-key");
    const plugins = [await plugin("admin"), await plugin("organization"), apiKey({ rateLimit: { enabled: false } })];
    app = await Application.start(kv, { plugins, revokeSessionsOnPasswordReset: true });
    root = await app.signUp("root");
    await app.adapter.update({ model: "user", where: whereOf({ id: root.id }), update: { role: "admin" } });
    const settings = JSON.stringify({ address: cluster.addresses, options: PATIENT, secret: SECRET });
    const execArgv = ["--import", new URL("register.mjs", import.meta.url).href];
    holder = fork(new URL("holder.mjs", import.meta.url), [settings], { execArgv });
    await once(holder, "message");
  });
  afterEach(() => tell({}));
  afterAll(async () => {
    if (holder.kill()) await once(holder, "exit");
    await cluster.close();
  });

  describe.each(Object.entries({ ...(LONG && ACTIVITIES), "writes all that it can": everything }))(
    "that %s",
    (_activity, callsOf) => {
      test.for(Object.keys(REVOCATIONS))("%s wins", async (revocation) => {
        const victim = await newVictim();
        await tell({ cookie: victim.stolen.headers.get("cookie"), calls: callsOf(victim) });
        using _ = beforeCommits(() => setTimeout(HANDICAP_MS), kv);
        await REVOCATIONS[revocation]!(victim);
      });
    },
  );

  test.for(["a new password", "the delete of the user"])("%s wins if it takes many commits", async (revocation) => {
    const victim = await newVictim();
    const { id: userId, stolen } = victim;
    await fill(app, "session", LONG ? 5_000 : 300, (at) => ({ userId, token: userId + at, createdAt: new Date(at) }));
    await tell({ cookie: stolen.headers.get("cookie"), calls: everything(victim) });
    using _ = beforeCommits(() => setTimeout(HANDICAP_MS), kv);
    await REVOCATIONS[revocation]!(victim);
  });

  test("a user can fill a whole value: its ban is then refused, and its delete wins", async () => {
    const victim = await newVictim();
    const where = whereOf({ id: victim.id });
    let length = 1024 * 1024 - 2_048;
    for (let step = 1_024; step >= 1; step /= 2)
      await app.adapter.update({ model: "user", where, update: { image: "x".repeat(length + step) } }).then(
        () => (length += step),
        (error: unknown) => expect(error).toMatchObject({ code: "TOO_LARGE" }),
      );
    expect(length).toBeGreaterThan(1024 * 1024 - 1_024);
    await expect(REVOCATIONS["a ban"]!(victim)).rejects.toMatchObject({ code: "TOO_LARGE" });
    await app.call("removeUser", { headers: root.headers, body: { userId: victim.id } });
    expect(await app.userOf(victim.stolen)).toBeUndefined();
  });

  test("check finds nothing afterwards", async () => {
    for (const model of ["user", "account", "session", "member", "apikey", "verification"])
      expect(await kv.collection(`auth.${model}`, { schema: ANY as never }).check()).toEqual([]);
  });
});
