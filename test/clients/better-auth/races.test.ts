// Concurrent requests. Better Auth has a lock for tokens within an instance, so these use several.
import { describe, expect, test } from "vitest";
import { kv, otherClient } from "../../shared/client/collections/users.ts";
import { HAS_PACKAGES } from "../packages.ts";
import { Application, cookiesOf, credentials, importAuth, plugin, times, whereOf } from "./application.ts";
import { beforeCommits, useAuthStore } from "./store.ts";

useAuthStore();

/** Holds back the first commits until all are ready, so that they have to conflict. */
function commitTogether(count: number): Disposable {
  let release = (): void => {};
  const all = new Promise<void>((resolve) => (release = resolve));
  return beforeCommits((commit) => (commit === count ? release() : all));
}

describe.skipIf(!HAS_PACKAGES)("of 20 concurrent", () => {
  test("sign-ups with one address, only one gets a user, a session and a mail", async () => {
    type Hook = (request: { path: string; context: { newSession: unknown } }) => Promise<void>;
    const api = await importAuth<{ createAuthMiddleware: (hook: Hook) => unknown }>("better-auth/api");
    let welcomed = 0;
    const after = api.createAuthMiddleware(async ({ path, context }) => {
      if (path === "/sign-up/email" && context.newSession) welcomed++;
    });
    const app = await Application.start(kv, { session: { cookieCache: { enabled: true } }, hooks: { after } });
    using _ = commitTogether(20);
    const responses = await times(20, () =>
      app.call<Response>("signUpEmail", { body: credentials("ann"), asResponse: true }),
    );
    expect(responses.map(({ status }) => status).sort((one, other) => one - other)).toEqual([
      200,
      ...Array(19).fill(422),
    ]);
    const users = await Promise.all(responses.map((response) => app.userOf({ headers: cookiesOf(response) })));
    const effects = { signedIn: users.filter(Boolean).length, mails: app.mails.length, welcomed };
    expect(effects).toEqual({ signedIn: 1, mails: 1, welcomed: 1 });
    for (const model of ["user", "account", "session"]) expect(await app.count(model)).toBe(1);
  });

  test("uses of a reset token, one sets its password", async () => {
    const apps = await times(20, () => Application.start(kv));
    const app = apps[0]!;
    await app.signUp("ann");
    await app.call("requestPasswordReset", { body: credentials("ann") });
    using _ = commitTogether(20);
    const responses = await times(20, (at) => {
      const body = { token: app.mails.at(-1), newPassword: `password ${at}` };
      return apps[at]!.call<Response>("resetPassword", { body, asResponse: true });
    });
    expect(responses.filter(({ ok }) => ok)).toHaveLength(1);
    await app.signIn("ann", { password: `password ${responses.findIndex(({ ok }) => ok)}` });
  });

  test("uses of a magic link, one signs in", async () => {
    const apps = await times(20, () => Application.start(kv));
    const app = apps[0]!;
    await app.call("signInMagicLink", { body: credentials("ann") });
    using _ = commitTogether(20);
    const request = { query: { token: app.mails[0] }, asResponse: true };
    const responses = await times(20, (at) => apps[at]!.call<Response>("magicLinkVerify", request));
    expect(responses.filter(({ ok }) => ok)).toHaveLength(1);
    expect(await app.count("session")).toBe(1);
  });

  test("organizations with one slug, one is created", async () => {
    const app = await Application.start(kv);
    const { headers } = await app.signUp("ann");
    const body = { name: "Shop", slug: "shop" };
    await times(20, () => app.call("createOrganization", { headers, body }).catch(() => {}));
    expect([await app.count("organization"), await app.count("member")]).toEqual([1, 1]);
  });

  test("increments, as many pass as their guard allows, also within a transaction", async () => {
    const apps = await times(2, () => Application.start(kv, { rateLimit: { storage: "database" } }));
    await apps[0]!.create("rateLimit", { key: "ann", count: 0 });
    const upTo = (value: number): object => ({
      model: "rateLimit",
      where: [...whereOf({ key: "ann" }), { field: "count", operator: "lt", value }],
      increment: { count: 1 },
    });
    const alone = await times(20, (at) => apps[at % 2]!.adapter.incrementOne(upTo(7)));
    const together = await apps[0]!.adapter.transaction((adapter) => times(20, () => adapter.incrementOne(upTo(10))));
    expect([alone, together].map((results) => results.filter(Boolean).length)).toEqual([7, 3]);
  });
});

test.skipIf(!HAS_PACKAGES)("a sign-up that wins in its second run sends one mail and one cookie", async () => {
  const app = await Application.start(kv);
  const newer = await Application.start(otherClient(), { plugins: [await plugin("username")] });
  let runs = 0;
  // The new index conflicts with each write of a user that has begun.
  using _ = beforeCommits(() => ++runs === 1 && newer.signUp("bob"));
  const response = await app.call<Response>("signUpEmail", { body: credentials("ann"), asResponse: true });
  expect([runs, app.mails.length, response.headers.getSetCookie().length]).toEqual([2, 1, 1]);
  expect(await app.userOf({ headers: cookiesOf(response) })).toMatchObject({ name: "ann" });
});
