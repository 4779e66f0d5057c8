// The recipe for a live list, with a browser that leaves while nothing changes.
import { compileFunction } from "node:vm";
import { expect, test, vi } from "vitest";
import { ChangeFeed } from "../../shared/client/watches/change-feed.ts";
import { prepared, useStore } from "../shared/client/collections/users.ts";
import { programOf } from "./terminal.ts";

useStore();

test("the handler sends each page, and ends its watches when the browser leaves", async () => {
  const notes = await prepared({ indexes: { byBoard: { by: ["board"] } } });
  const [source = ""] = /^function liveNotes[^]*?^\}/m.exec(programOf("docs/recipes.md").text) ?? [];
  const handler = compileFunction(`return ${source.replace(/\(.*/, "(board) {")}`, ["notes"])(notes);
  const events = (handler("ideas") as Response).body!.getReader();
  const nextEvent = async (): Promise<string> => Buffer.from((await events.read()).value).toString();
  expect(await nextEvent()).toBe("data: []\n\n");
  await notes.insert({ id: "1", board: "ideas" });
  expect(await nextEvent()).toBe('data: [{"id":"1","board":"ideas"}]\n\n');

  using closes = vi.spyOn(ChangeFeed.prototype, "close");
  const waiting = events.read();
  await events.cancel();
  expect([(await waiting).done, closes.mock.calls.length]).toEqual([true, 2]);
});
