// A guest's page comes with its records (Q6). The holder's own lists are the oracle.
import fc from "fast-check";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { LeaderScans } from "../../../coordinator/core/requests/scans.ts";
import { sharedDirectory } from "../../../coordinator/embedded/sharing/shared-directory.ts";
import { anyOf, type KvClient } from "../../../shared/client/client.ts";
import { createCollection } from "../../../shared/client/collections/collection.ts";
import { OperationRunner } from "../../../shared/client/requests/operation.ts";
import { OwnLeaderCalls } from "../../../storage-node/core/own-leader.ts";
import { ANY, type Users } from "../../shared/client/collections/users.ts";
import { data, opened, openedElsewhere, useDataDirectories } from "./folders.ts";

useDataDirectories();

const DECLARED = { schema: ANY, indexes: { city: { by: ["city"], sort: ["rank"] } } };
const ROME = { city: "Rome" };

let holder: KvClient;
let connection: KvClient;
let guest: KvClient;
let ofHolder: Users;
let ofGuest: Users;

beforeEach(async () => {
  holder = (await opened(data, { shared: true })).prefix("app:");
  connection = await openedElsewhere(sharedDirectory(data));
  guest = connection.prefix("app:");
  ofHolder = createCollection(holder, "users", DECLARED);
  ofGuest = createCollection(guest, "users", DECLARED);
  await ofHolder.prepare();
});

afterEach(() => connection.close());

async function fill(length: number, note = ""): Promise<void> {
  await ofHolder.insertMany(Array.from({ length }, (_, rank) => ({ id: `user-${rank}`, ...ROME, rank, note })));
  await ofGuest.list("city", ROME);
}

async function requestsOfPage(): Promise<string[]> {
  const expected = await ofHolder.list("city", ROME, { limit: 100 });
  using runs = vi.spyOn(OperationRunner.prototype, "run");
  expect(await ofGuest.list("city", ROME, { limit: 100 })).toEqual(expected);
  return runs.mock.calls.map(([{ op }]) => op);
}

test("a guest lists what the holder lists", async () => {
  const record = fc.record({
    id: fc.tuple(fc.constantFrom("a", ":", "%3A", "語~"), fc.nat(8)).map((parts) => parts.join("")),
    city: fc.constantFrom("Rome", "Oslo"),
    rank: fc.nat(9),
    note: fc.constantFrom("", "a", '"😀', "\u0001".repeat(600), "v".repeat(5_000)),
  });
  const city = fc.constantFrom<unknown[]>("Rome", "Oslo", "Bern", anyOf(["Rome", "Oslo"]));
  const choices = { limit: fc.integer({ min: 1, max: 9 }), from: fc.nat(9), reverse: fc.boolean(), offset: fc.nat(1) };
  const property = fc.asyncProperty(fc.array(record), city, fc.record(choices), async (records, city, options) => {
    for (const one of records) if (!(await ofHolder.update(one.id, { ...one }))) await ofGuest.insert({ ...one });
    let after: string | undefined;
    do {
      const asked = after === undefined ? options : { ...options, offset: undefined, after };
      const page = await ofGuest.list("city", { city }, asked);
      expect(page).toEqual(await ofHolder.list("city", { city }, asked));
      after = page.next;
    } while (after !== undefined);
  });
  await fc.assert(property, { numRuns: 40 });
});

test("a page takes one request", async () => {
  await fill(20);
  expect(await requestsOfPage()).toEqual(["scan"]);
});

test("records that would make the answer too long with their JSON escapes need a get", async () => {
  await fill(50, '"'.repeat(1_900));
  expect(await requestsOfPage()).toContain("get");
});

test("a guest gets the records itself if the holder sends none with the page", async () => {
  await fill(2);
  const pages = vi.spyOn(LeaderScans.prototype, "page");
  pages.mockImplementationOnce((leader, line, { follow: _follow, guard: _guard, ...request }, metrics) =>
    new LeaderScans().page(leader, line, request, metrics),
  );
  expect(await requestsOfPage()).toEqual(["scan", "get", "get", "get"]);
});

test("the definition that came with one scan does not confirm the next", async () => {
  await fill(5);
  const { keys } = await holder.scanPage({ pageKeys: 1_000 });
  await holder.deleteMany(keys.filter((key) => key.endsWith("record:user-0"))); // its entry is stray
  const scanPage = guest.scanPage.bind(guest);
  vi.spyOn(guest, "scanPage")
    .mockImplementationOnce(scanPage)
    .mockImplementationOnce(async (options) => {
      await createCollection(holder, "users", { schema: ANY }).prune();
      vi.spyOn(OwnLeaderCalls.prototype, "read").mockReturnValue(undefined);
      return await scanPage(options);
    });
  await expect(ofGuest.list("city", ROME, { limit: 2 })).rejects.toMatchObject({ code: "NOT_READY" });
});
