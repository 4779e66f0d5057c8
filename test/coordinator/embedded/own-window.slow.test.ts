// The leader of `open` scans by calls of its node (Q5). Its listings are the oracle.
import fc from "fast-check";
import { expect, test, vi } from "vitest";
import type { KvClient } from "../../../shared/client/client.ts";
import type { ScanPageOptions } from "../../../shared/client/values/options.ts";
import { BATCH_LINE_BYTES } from "../../../shared/limits.ts";
import { DirectReads } from "../../../storage-node/core/direct-reads.ts";
import { OwnLeaderCalls } from "../../../storage-node/core/own-leader.ts";
import { simulateSlots } from "../../simulation/mutants/switches.ts";
import { opened, useDataDirectories } from "./folders.ts";

simulateSlots();
useDataDirectories();

async function scanned(kv: KvClient, options: ScanPageOptions): Promise<unknown[]> {
  const found: unknown[] = [];
  let cursor: string | undefined;
  do {
    const page = await kv.scanPage({ ...options, cursor });
    expect(page.keys.length).toBeLessThanOrEqual(options.pageKeys ?? Infinity);
    found.push(...(options.values ? page.entries.map((one) => [one.key, one.version, one.text()]) : page.keys));
    ({ cursor } = page);
  } while (cursor !== undefined);
  return found;
}

test("calls and listings find the same entries, in the same order", async () => {
  const kv = await opened();
  vi.spyOn(DirectReads.prototype, "scanAlone").mockReturnValue(undefined);
  const starts = ["a", "a~", "語~", "\u007f", "\u{10ffff}"];
  const key = fc.tuple(fc.constantFrom(...starts), fc.nat(80)).map((parts) => parts.join(""));
  const value = fc.constantFrom(null, "", '"😀', "\u0001".repeat(3_000), "v".repeat(5_000));
  const writes = fc.uniqueArray(fc.tuple(key, value), { minLength: 40, selector: ([name]) => name });
  const range = fc.constantFrom<ScanPageOptions[]>(...["", ...starts].map((prefix) => ({ prefix })), {
    prefix: "a~",
    from: "2",
    to: "7",
    reverse: true,
  });
  const paging = fc.record({ values: fc.boolean(), pageKeys: fc.constantFrom(3, 32, 1_000) });
  const property = fc.asyncProperty(writes, range, paging, async (changes, part, pages) => {
    const atomic = kv.atomic();
    for (const [name, text] of changes)
      if (text === null) atomic.delete(name);
      else atomic.put(name, text);
    await atomic.commit();
    const called = await scanned(kv, { ...part, ...pages });
    using _holds = vi.spyOn(OwnLeaderCalls.prototype, "mayHold").mockReturnValue(true);
    using _scans = vi.spyOn(OwnLeaderCalls.prototype, "scan").mockReturnValue(undefined);
    expect(called).toEqual(await scanned(kv, { ...part, ...pages }));
  });
  await fc.assert(property, { numRuns: 30 });
});

test("the size of a page includes JSON escapes", async () => {
  const kv = await opened();
  await kv.putMany(Array.from({ length: 100 }, (_, number) => [`a${number}`, "\u0001".repeat(2_000)] as const));
  const { entries } = await kv.scanPage({ prefix: "a", values: true });
  expect(entries).toHaveLength(Math.floor(BATCH_LINE_BYTES / 12_000));
});

test("the event loop runs during a search of all slots", async () => {
  const kv = await opened();
  await kv.scanPage();
  const searches = vi.spyOn(OwnLeaderCalls.prototype, "mayHold");
  const seen = new Set<number>();
  let next = setImmediate(function note() {
    seen.add(searches.mock.calls.length);
    next = setImmediate(note);
  });
  await kv.scanPage({ prefix: "absent" }).finally(() => clearImmediate(next));
  expect(seen.size).toBeGreaterThan(4);
});
