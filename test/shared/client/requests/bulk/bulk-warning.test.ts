// A caller that ignores the results of a bulk write still learns of its own mistakes.
import { expect, test } from "vitest";
import { open } from "../../../../../coordinator/embedded/embedded.ts";
import { PATIENT } from "../../../../support/patient.ts";
import { useWarnings, warned } from "../../collections/warned.ts";

useWarnings();

test("a bulk write warns of invalid input, but not of a failed condition", async () => {
  await using kv = await open(":memory:", PATIENT);
  expect(await kv.putMany([["a", "1"]], { ifPresent: true })).toMatchObject([{ status: "rejected" }]);
  await kv.getMany([""]);
  expect(warned()).toEqual([]);
  for (const call of [
    () => kv.putMany([["a", { price: 3 } as never]]),
    () => kv.putMany([{ key: "a", value: "1" } as never]),
    () => kv.putMany([["a", "1"]], { ttl: 1_000 } as never),
    () => kv.deleteMany([7 as never]),
  ]) {
    expect(await call()).toMatchObject([{ status: "rejected", reason: { code: "BAD_REQUEST" } }]);
    expect(warned()).toEqual(["INVALID_BULK_WRITE"]);
  }
  expect(await kv.putMany([["a", "x".repeat(2 ** 21)]])).toMatchObject([{ reason: { code: "TOO_LARGE" } }]);
  expect(warned()).toEqual(["INVALID_BULK_WRITE"]);
});
