// Deletes beyond one commit, and foreign keys.
import { describe, expect, test } from "vitest";
import { untracked } from "../../../shared/client/transactions/forgotten-tx.ts";
import { kv, otherClient } from "../../shared/client/collections/users.ts";
import { warned } from "../../shared/client/collections/warned.ts";
import { toArray } from "../../support/to-array.ts";
import { HAS_PACKAGES } from "../packages.ts";
import { Application, credentials, PASSWORD, times, type Visitor, whereOf } from "./application.ts";
import { beforeCommits, useAuthStore } from "./store.ts";

useAuthStore();

/** Creates records in transactions of 50. */
async function fill(app: Application, model: string, count: number, dataOf: (at: number) => object): Promise<void> {
  for (let first = 0; first < count; first += 50)
    await app.adapter.transaction((adapter) =>
      times(Math.min(50, count - first), (at) =>
        adapter.create({ model, data: dataOf(first + at), forceAllowId: true }),
      ),
    );
}

async function busyUser(app: Application, sessions: number): Promise<Visitor> {
  const ann = await app.signUp("ann");
  await fill(app, "session", sessions - 1, (at) => ({ userId: ann.id, token: `t${at}`, expiresAt: new Date("2999") }));
  return ann;
}

async function interrupt(atCommit: number, request: () => Promise<unknown>): Promise<void> {
  using _ = beforeCommits((commit) => commit >= atCommit && Promise.reject(new Error("interrupted")));
  await expect(request()).rejects.toThrow("interrupted");
}

/** Its records and index entries. */
function keysOf(model: string): Promise<string[]> {
  return toArray(kv.scan({ prefix: `auth.${model}::` }));
}

function withNotes(onDelete: string): Promise<Application> {
  const userId = { type: "string", defaultValue: "bob", references: { model: "user", field: "id", onDelete } };
  return Application.start(kv, { plugins: [{ id: "notes", schema: { note: { fields: { userId } } } }] });
}

describe.skipIf(!HAS_PACKAGES)("deletes", () => {
  test("a user with 2,000 sessions goes last, and can sign in to repeat an interrupted delete", async () => {
    const app = await Application.start(kv);
    const { headers } = await busyUser(app, 2_000);
    await interrupt(2, () => app.call("deleteUser", { body: {}, headers }));
    expect(await app.count("session")).toBeLessThan(2_000);
    const again = await app.signIn("ann");
    await app.call("deleteUser", { body: {}, headers: again.headers });
    for (const model of ["user", "account", "session"]) expect(await keysOf(model)).toEqual([]);
  });

  test("an organization with 100 members goes last with its owner, who can repeat the delete", async () => {
    const app = await Application.start(kv);
    const { headers } = await app.signUp("ann");
    const { id: organizationId } = await app.call("createOrganization", { body: { name: "A", slug: "a" }, headers });
    const { id: teamId } = await app.call("createTeam", { body: { name: "B", organizationId }, headers });
    await fill(app, "user", 99, (at) => ({ id: `u${at}`, ...credentials(`u${at}`) }));
    // They are older than the owner, so the index lists them first.
    await fill(app, "member", 99, (at) => ({ organizationId, userId: `u${at}`, createdAt: new Date(at) }));
    await fill(app, "teamMember", 99, (at) => ({ teamId, userId: `u${at}` }));
    const remove = (): Promise<unknown> => app.call("deleteOrganization", { body: { organizationId }, headers });
    await interrupt(2, remove);
    expect(await app.count("member")).toBeLessThan(100);
    await remove();
    for (const model of ["organization", "member", "team", "teamMember"]) expect(await keysOf(model)).toEqual([]);
    expect(await app.count("user")).toBe(100);
  });

  test("a user with 50 sessions goes in one commit", async () => {
    const app = await Application.start(kv);
    const { headers } = await busyUser(app, 50);
    using _ = beforeCommits((commit) => expect(commit).toBe(1));
    await app.call("deleteUser", { body: {}, headers });
    expect(await app.count("session")).toBe(0);
  });

  test("a hook that throws keeps all of a large delete, and a new password ends all sessions", async () => {
    const databaseHooks = { account: { delete: { before: () => Promise.reject(new Error("refused")) } } };
    const app = await Application.start(kv, { databaseHooks });
    const { headers } = await busyUser(app, 200);
    await expect(app.call("deleteUser", { body: {}, headers })).rejects.toThrow("refused");
    expect(await app.count("session")).toBe(200);
    const body = { currentPassword: PASSWORD, newPassword: "another password", revokeOtherSessions: true };
    await app.call("changePassword", { body, headers });
    expect(await app.count("session")).toBe(1);
  });

  test.for([false, true])("a session from during the delete does not work (the sweep fails: %s)", async (fails) => {
    const [app, other] = [await Application.start(kv), await Application.start(otherClient())];
    const { id } = await app.signUp("ann");
    let late: Visitor | undefined;
    using _ = beforeCommits(async (commit) => {
      if (commit === 1) late = await untracked(() => other.signIn("ann"));
      else if (fails) throw new Error("interrupted");
    });
    await app.adapter.delete({ model: "user", where: whereOf({ id }) });
    expect(await app.count("session")).toBe(fails ? 1 : 0);
    expect(warned()).toEqual(fails ? ["AUTH_ORPHANS"] : []);
    expect(await other.userOf(late!)).toBeUndefined();
  });

  test("a sign-in fails if its user is deleted before its commit", async () => {
    const [app, other] = [await Application.start(kv), await Application.start(otherClient())];
    const { headers } = await app.signUp("ann");
    using _ = beforeCommits(() => untracked(() => other.call("deleteUser", { body: {}, headers })));
    await expect(app.signIn("ann")).rejects.toThrow("session.userId refers to a record of user that does not exist");
    expect(await app.count("session")).toBe(0);
  });

  test.for([
    ["cascade", []],
    ["set null", [null]],
    ["set default", ["bob"]],
    ["restrict", ["ann"]],
    ["no action", ["ann"]],
  ] as const)("onDelete %s leaves the children with %j", async ([onDelete, left]) => {
    const app = await withNotes(onDelete);
    for (const id of ["ann", "bob"]) await app.create("user", { id, ...credentials(id) });
    await fill(app, "note", left[0] === "ann" ? 1 : 200, () => ({ userId: "ann" }));
    const deleted = app.adapter.delete({ model: "user", where: whereOf({ id: "ann" }) });
    await (left[0] === "ann" ? expect(deleted).rejects.toThrow("note.userId refers to this record") : deleted);
    const notes = await app.adapter.findMany({ model: "note", limit: 200 });
    expect([...new Set(notes.map(({ userId }) => userId))]).toEqual(left);
  });

  test("a large delete spares the child that its transaction has moved to another parent", async () => {
    const app = await withNotes("cascade");
    await fill(app, "user", 80, (at) => ({ id: `u${at}`, ...credentials(`u${at}`), createdAt: new Date(at) }));
    const { id } = await app.create("note", { userId: "u79" });
    await app.adapter.transaction(async (adapter) => {
      await adapter.update({ model: "note", where: whereOf({ id }), update: { userId: "u0" } });
      await adapter.deleteMany({ model: "user", where: [{ field: "id", operator: "ne", value: "u0" }] });
    });
    expect([await app.count("user"), await app.count("note")]).toEqual([1, 1]);
  });
});
