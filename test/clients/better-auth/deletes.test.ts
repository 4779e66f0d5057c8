// Deletes beyond one commit, and foreign keys.
import { describe, expect, test } from "vitest";
import { KvError } from "../../../shared/errors.ts";
import { ANY, kv, otherClient } from "../../shared/client/collections/users.ts";
import { toArray } from "../../support/to-array.ts";
import { HAS_PACKAGES } from "../packages.ts";
import { Application, credentials, fill, PASSWORD, type Visitor, whereOf } from "./application.ts";
import { beforeCommits, useAuthStore } from "./store.ts";

useAuthStore(4_096); // a large delete could change all of 64 slots, and T12 needs another one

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

function withNotes(onDelete: string, client = kv): Promise<Application> {
  const userId = { type: "string", defaultValue: "bob", references: { model: "user", field: "id", onDelete } };
  return Application.start(client, { plugins: [{ id: "notes", schema: { note: { fields: { userId } } } }] });
}

describe.skipIf(!HAS_PACKAGES)("deletes", () => {
  test("a user with 5,000 sessions goes last, and can sign in to repeat an interrupted delete", async () => {
    const app = await Application.start(kv);
    const { headers } = await busyUser(app, 5_000);
    await interrupt(3, () => app.call("deleteUser", { body: {}, headers }));
    expect(await app.count("session")).toBeLessThan(5_000);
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
    await interrupt(3, remove);
    expect(await app.count("member")).toBeLessThan(100);
    await remove();
    for (const model of ["organization", "member", "team", "teamMember"]) expect(await keysOf(model)).toEqual([]);
    expect(await app.count("user")).toBe(100);
  });

  test.for([
    ["user", 1, "failed"],
    ["user", 2, "unknown"],
    ["user", 3, "unknown"],
    ["session", 1, "failed"],
    ["session", 2, "unknown"],
  ] as const)("a large delete of each %s that is refused at commit %i ends %s", async ([model, atCommit, outcome]) => {
    const app = await Application.start(kv);
    await busyUser(app, 200);
    using _ = beforeCommits((commit) => commit >= atCommit && Promise.reject(new KvError("NO_QUORUM", "planted")));
    await expect(app.adapter.deleteMany({ model, where: [] })).rejects.toMatchObject({ outcome });
    expect((await app.count("session")) < 200).toBe(outcome === "unknown");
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

  test.for([1, 200])("the commit that deletes a user with %i sessions leaves none from meanwhile", async (sessions) => {
    const app = await Application.start(kv);
    const { id } = await busyUser(app, sessions);
    const records = otherClient().collection("auth.session", { schema: ANY as never });
    using _ = beforeCommits(async (commit) => {
      // Like a sign-in that was already on its way, this waits for no reservation.
      if (commit <= 6) await records.insert({ userId: id } as never);
      if (!(await kv.get(`auth.user::record:${id}`))) throw new Error("the process has died");
    });
    await app.adapter.delete({ model: "user", where: whereOf({ id }) });
    for (const model of ["user", "session"]) expect(await keysOf(model)).toEqual([]);
  });

  test.for(["before", "after"])("restrict sees a child that is created %s the last list", async (when) => {
    const [app, other] = [await withNotes("restrict"), await withNotes("restrict", otherClient())];
    const { id } = await app.signUp("ann");
    const addNote = (): Promise<unknown> => other.create("note", { userId: id });
    using _ = beforeCommits(() => when === "after" && addNote());
    const deleted = app.adapter.transaction(async (adapter) => {
      await adapter.delete({ model: "user", where: whereOf({ id }) });
      if (when === "before") await addNote();
    });
    await expect(deleted).rejects.toThrow("note.userId refers to this record");
    expect([await app.count("user"), await app.count("note")]).toEqual([1, 1]);
  });

  test("a transaction may delete a parent, and create it again with a child", async () => {
    const app = await withNotes("cascade");
    const { id } = await app.signUp("ann");
    await app.adapter.transaction(async (adapter) => {
      await adapter.delete({ model: "user", where: whereOf({ id }) });
      await adapter.create({ model: "user", data: { id, ...credentials("ann") }, forceAllowId: true });
      await adapter.create({ model: "note", data: { userId: id } });
    });
    expect([await app.count("session"), await app.count("note")]).toEqual([0, 1]);
  });

  test("users with more lists of children than a commit can validate go in several", async () => {
    const app = await Application.start(kv);
    await fill(app, "user", 70, (at) => credentials(`u${at}`));
    expect(await app.adapter.deleteMany({ model: "user", where: [] })).toBe(70);
    expect(await keysOf("user")).toEqual([]);
  });

  test("a sign-in fails if its user is deleted before its commit", async () => {
    const [app, other] = [await Application.start(kv), await Application.start(otherClient())];
    const { headers } = await app.signUp("ann");
    using _ = beforeCommits(() => other.call("deleteUser", { body: {}, headers }));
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
