// Starts, configurations, and changes of them.
import { describe, expect, test, vi } from "vitest";
import { KvError } from "../../../shared/errors.ts";
import { ANY, aroundCommits, kv, otherClient } from "../../shared/client/collections/users.ts";
import { toArray } from "../../support/to-array.ts";
import { HAS_PACKAGES } from "../packages.ts";
import { startSmallCluster } from "../small-cluster.ts";
import { Application, importAdapter, PASSWORD, plugin, times, whereOf } from "./application.ts";
import { useAuthStore } from "./store.ts";

useAuthStore();

function withCredits(about: object, client = kv): Promise<Application> {
  const credits = { type: "number", required: false, index: true, ...about };
  return Application.start(client, { user: { additionalFields: { credits } } });
}

describe.skipIf(!HAS_PACKAGES)("an application", () => {
  test("is told that numeric ids, options, a promise and an old Better Auth do not work", async () => {
    const { holdfastAdapter } = await importAdapter();
    const withIds = (generateId: unknown) => Application.start(kv, { advanced: { database: { generateId } } });
    await expect(withIds("serial")).rejects.toThrow("Holdfast has no numeric ids");
    await expect((await withIds(() => 7)).create("user", {})).rejects.toThrow("must be a string");
    expect(() => holdfastAdapter(Promise.resolve(kv))).toThrow("must be a client");
    expect(() => holdfastAdapter(kv, { usePlural: true })).toThrow("has no options");
    expect((await (await withIds(false)).signUp("ann")).id).toMatch(/^[\da-f-]{36}$/);

    const shared = Reflect.get(globalThis, Symbol.for("better-auth:global")) as { version: string };
    using _ = vi.spyOn(shared, "version", "get").mockReturnValue("1.7.9");
    expect(() => holdfastAdapter(kv)({})).toThrow("needs Better Auth 1.7.25 or newer");
  });

  test("adds plugins in a rolling deploy, and both versions keep each other's fields and indexes", async () => {
    const old = await Application.start(otherClient(), { plugins: [] });
    const ann = await old.signUp("ann");
    const newer = await Application.start(kv, { plugins: [await plugin("username"), await plugin("admin")] });
    expect(await newer.userOf(ann)).toMatchObject({ username: null, banned: false });
    expect(await newer.count("user", { banned: false })).toBe(1);
    await newer.call("updateUser", { body: { username: "annie" }, headers: ann.headers });
    await old.call("updateUser", { body: { name: "Ann" }, headers: ann.headers });
    const body = { username: "annie", password: PASSWORD };
    expect(await newer.call("signInUsername", { body })).toMatchObject({ user: { name: "Ann" } });
    await expect(newer.create("user", { username: "annie" })).rejects.toThrow("the same username");
    await old.call("deleteUser", { body: {}, headers: ann.headers });
    expect(await toArray(kv.scan({ prefix: "auth.user::" }))).toEqual([]);
  });

  test.for([
    [5, 0],
    [5, undefined],
    [undefined, 5],
  ])("changes a default from %s to %s only for new users", async ([first, second]) => {
    const ann = await (await Application.start(kv)).signUp("ann");
    await (await withCredits({ defaultValue: first })).count("user", { credits: 1 });
    const definition = await kv.get("auth.user:definition~00");
    const app = await withCredits({ defaultValue: second });
    expect(await app.userOf(ann)).toMatchObject({ credits: first ?? null });
    expect(await app.userOf(await app.signUp("bob"))).toMatchObject({ credits: second ?? null });
    for (const credits of [first ?? null, second ?? null]) expect(await app.count("user", { credits })).toBe(1);
    expect(await kv.get("auth.user:definition~00")).toEqual(definition);
  });

  test("agrees on the first default with a deploy that starts concurrently", async () => {
    const ann = await (await Application.start(kv)).signUp("ann");
    const apps = await times(5, (defaultValue) => withCredits({ defaultValue }));
    const users = await times(5, (at) => apps[at]!.userOf(ann));
    expect(new Set(users.map((user) => user!["credits"])).size).toBe(1);
  });

  test.for(["FORBIDDEN", "DISK_FULL"] as const)("checks sessions if a new default fails with %s", async (code) => {
    const ann = await (await Application.start(kv)).signUp("ann");
    const app = await withCredits(
      { defaultValue: 5 },
      aroundCommits(() => Promise.reject(new KvError(code, "refused"))),
    );
    expect(await app.userOf(ann)).toMatchObject({ credits: 5 });
  });

  test("stores numeric text as a number, and reads that of 0.8.0 as one", async () => {
    const app = await withCredits({});
    const ann = await app.signUp("ann", { credits: "42" });
    const users = kv.collection("auth.user", { schema: ANY as never });
    expect(await users.get(ann.id)).toMatchObject({ credits: 42 });
    await app.call("updateUser", { body: { credits: "43" }, headers: ann.headers });
    expect(await app.count("user", { credits: 43 })).toBe(1);
    await users.update(ann.id, { credits: "7" } as never);
    expect(await app.userOf(ann)).toMatchObject({ credits: 7 });
  });

  test("renames models and fields", async () => {
    const app = await Application.start(kv, {
      user: { modelName: "people", fields: { email: "e-mail address", createdAt: "created_at" } },
      session: { modelName: "logins", fields: { userId: "the_id_of_the_person_who_has_signed_in_here" } },
    });
    const { id } = await app.signUp("ann");
    expect(await app.userOf(await app.signIn("ann"))).toMatchObject({ email: "ann@example.org" });
    expect((await kv.get(`auth.people::record:${id}`))?.json()).toMatchObject({ "e-mail address": "ann@example.org" });
    await app.adapter.delete({ model: "user", where: whereOf({ id }) });
    expect(await app.count("session")).toBe(0);
  });

  test("continues after an operator has deleted all keys", async () => {
    const app = await Application.start(kv);
    const ann = await app.signUp("ann");
    await kv.deletePrefix("auth.");
    await app.signUp("ann");
    expect(app.mails).toHaveLength(2);
    await kv.deletePrefix("auth.");
    expect(await app.userOf(ann)).toBeUndefined();
  });

  test("starts during an outage, and works after it", async () => {
    await using cluster = await startSmallCluster();
    const client = await cluster.connect();
    await cluster.stopLeader();
    const app = await Application.start(client);
    {
      // Only the reads that have to fail get a short timeout.
      const get = client.get.bind(client);
      using _ = vi.spyOn(client, "get").mockImplementation((key) => get(key, { timeoutMs: 50 }));
      await expect(app.signUp("ann")).rejects.toMatchObject({ name: "KvError" });
    }
    await cluster.startCoordinator();
    expect(await app.userOf(await app.signUp("ann"))).toMatchObject({ name: "ann" });
  });
});
