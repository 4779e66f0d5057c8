// An application has no alerts, so its store warns of damage.
import fs from "node:fs";
import path from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { flipBitIn } from "../../support/engine/table-damage.ts";
import { soon } from "../../support/polling.ts";
import { data, opened, textOf, useDataDirectories } from "./folders.ts";

useDataDirectories();

test("a store warns of damage that it repairs, and of damage that it opens with", async () => {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  const node = path.join(data, "up", "A");
  const kv = await opened();
  await kv.put("a", "first value");
  await kv.put("b", "second value");
  fs.rmSync(path.join(node, "log-0000000001"));
  await soon(() => expect(warn.mock.calls).toEqual([[expect.stringMatching(/^holdfast: the log in .* is damaged/)]]));
  await kv.close();

  warn.mockClear();
  flipBitIn(node, "second value");
  fs.rmSync(path.join(node, "table", "scrub"));
  for (const start of ["that finds it", "that knows it"]) {
    const again = await opened();
    expect(await textOf(again, "a")).toBe("first value");
    await again.close();
    expect(warn.mock.calls.splice(0), start).toEqual([
      [expect.stringContaining('is damaged: the key "b" fails its checksum')],
    ]);
  }
});

test("a store warns once that it has cut off the end of its log", async () => {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  const kv = await opened();
  await kv.put("a", "last value");
  await kv.close();
  fs.rmSync(path.join(data, "up", "position")); // a crash would not have recorded the write
  const node = path.join(data, "up", "A");
  for (const name of fs.readdirSync(node).filter((one) => one.startsWith("log-"))) {
    const text = fs.readFileSync(path.join(node, name), "latin1");
    fs.writeFileSync(path.join(node, name), text.replace("last value", "lost value"), "latin1");
  }
  await (await opened()).close();
  expect(await textOf(await opened(), "a")).toBeUndefined();
  expect(warn.mock.calls).toEqual([[expect.stringContaining("ended with a broken write")]]);
});
