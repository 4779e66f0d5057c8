// A reservation and a turn never wait for each other (T17).
import { describe, expect, test, vi } from "vitest";
import { Priority, reservationKey } from "../../../shared/adapters/better-auth/priority.ts";
import { CLIENT_INTERNALS } from "../../../shared/client/requests/client-internals.ts";
import { kv, otherClient } from "../../shared/client/collections/users.ts";
import { runsBeside } from "../../shared/client/transactions/stores.ts";
import { toArray } from "../../support/to-array.ts";
import { HAS_PACKAGES } from "../packages.ts";
import { Application, whereOf } from "./application.ts";
import { beforeCommits, useAuthStore } from "./store.ts";

useAuthStore();

async function signUp() {
  const app = await Application.start(kv);
  const { id } = await app.signUp("ann");
  const [key = ""] = await toArray(kv.scan({ prefix: "auth.user::record:" }));
  const text = (await kv.get(key))!.text();
  return { app, id, key, text, rewrite: () => otherClient().put(key, text) };
}

describe.skipIf(!HAS_PACKAGES)("beside a turn", () => {
  test("a transaction of Better Auth reserves its record, and neither gives way nor waits", async () => {
    const { app, id, key, rewrite } = await signUp();
    const { finder, prefix } = CLIENT_INTERNALS.get(kv)!;
    await finder.session!.call({ op: "waitturn", turn: 0, prefix, reads: [key], writes: [key] });
    using calls = vi.spyOn(finder.session!, "call");
    const reserved: boolean[] = [];
    using _ = beforeCommits(async (commit) => {
      reserved.push((await kv.get(reservationKey("user", id))) !== null);
      if (commit <= 2) await rewrite();
    });
    await app.adapter.update({ model: "user", where: whereOf({ id }), update: { name: "Ann" } });
    expect(reserved).toEqual([false, false, true]);
    expect(calls.mock.calls.filter(([{ op }]) => op === "waitturn")).toEqual([]);
  });

  test("a transaction of the application gets its turn for a reserved record", async () => {
    const { id, key, text, rewrite } = await signUp();
    const priority = new Priority(kv);
    priority.want(reservationKey("user", id));
    await priority.reserve();
    using gets = vi.spyOn(kv, "get");
    expect(await runsBeside(kv, (tx) => tx.get(key).then(() => tx.put(key, text)), rewrite)).toBe(2);
    expect(gets.mock.calls.map(([read]) => read)).toEqual([key, key]);
  });
});
