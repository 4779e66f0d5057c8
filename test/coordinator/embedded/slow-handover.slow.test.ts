// C22 for `open` itself, which a restarted process calls in the middle of a handover.
import path from "node:path";
import { expect, test } from "vitest";
import { lockDataDirectory } from "../../../shared/process/data-lock.ts";
import { data, opened, textOf, useDataDirectories } from "./folders.ts";

useDataDirectories();

test("only without a timeout, open outlasts a slow handover", async () => {
  const holder = await opened(data, { shared: true });
  await holder.put("a", "1");
  await holder.close();
  const lock = await lockDataDirectory(path.join(data, "up"));
  const opening = opened(data, { shared: true, timeoutMs: undefined });
  await expect(opened(data, { shared: true, timeoutMs: 2_300 })).rejects.toMatchObject({ code: "LOCKED" });
  await lock.release();
  expect(await textOf(await opening, "a")).toBe("1");
});
