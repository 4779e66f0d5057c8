// Starts, configurations, and changes of them.
import { describe, expect, test, vi } from "vitest";
import { kv, otherClient } from "../../shared/client/collections/users.ts";
import { toArray } from "../../support/to-array.ts";
import { HAS_PACKAGES } from "../packages.ts";
import { startSmallCluster } from "../small-cluster.ts";
import { Application, importAdapter, PASSWORD, plugin, whereOf } from "./application.ts";
import { useAuthStore } from "./store.ts";

useAuthStore();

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
