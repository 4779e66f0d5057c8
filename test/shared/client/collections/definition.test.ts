// The reads of all copies of a definition.
import { expect, test, vi } from "vitest";
import { KvError } from "../../../../shared/errors.ts";
import { fill, idsOf, kv, NEW, prepared, useStore } from "./users.ts";

useStore();

test("prepare and check finish although the leader refuses a part of every batch", async () => {
  const getMany = kv.getMany.bind(kv);
  const refused = { status: "rejected", reason: new KvError("OVERLOADED", "too many operations") } as const;
  vi.spyOn(kv, "getMany").mockImplementation(async (keys, options) =>
    (await getMany(keys, options)).map((result, place) => (place < 6 ? result : refused)),
  );
  const users = await prepared(NEW);
  await fill(users, ["ann"]);
  expect([idsOf(await users.list("rank", { rank: 3 })), await users.check()]).toEqual([["ann"], []]);
});
