// A live query whose function uses its `tx` after it has returned.
import { expect, onTestFinished, test, vi } from "vitest";
import type { Transaction } from "../../../../shared/client/client.ts";
import { ReadCopy } from "../../../../shared/client/live-query/read-copy.ts";
import { kv, useStore } from "../collections/users.ts";

useStore();

test.for(["title", "other"])("a late get of %s ends the loop with an error", async (key) => {
  const results = kv.watchQuery(async (tx) => (await tx.get("title"), { tx }));
  const { tx } = (await results.next()).value as { tx: Transaction };
  const waiting = results.next();
  expect(await tx.get(key)).toBeNull();
  await expect(waiting).rejects.toMatchObject({
    code: "BAD_REQUEST",
    message: expect.stringContaining("uses its tx after it has returned") as string,
  });
  await expect(tx.scan({ prefix: "rows~" }).next()).rejects.toThrow("this run of watchQuery has ended");
});

test("the tx of a void run ends no loop", async () => {
  const runs = vi.spyOn(ReadCopy.prototype, "run");
  onTestFinished(() => runs.mockRestore());
  const used: Transaction[] = [];
  const results = kv.watchQuery(async (tx) => {
    const title = (await tx.get("title"))?.text();
    if (used.push(tx) === 1) (runs.mock.contexts[0] as ReadCopy).lost();
    return title;
  });
  await results.next();
  await used[0]!.get("other");
  await kv.put("title", "new");
  expect((await results.next()).value).toBe("new");
  await results.return();
});
