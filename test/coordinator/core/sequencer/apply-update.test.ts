import { describe, expect, test } from "vitest";
import {
  answerAgain,
  applyUpdate,
  type Change,
  type Current,
  expiryOf,
  isExpired,
  lifetimeOf,
} from "../../../../coordinator/core/sequencer/apply-update.ts";
import type { RequestOf, UpdateName } from "../../../../shared/protocol/operations.ts";
import type { WireValue } from "../../../../shared/model/record.ts";

const TIME = 1_000_000;
const NOW = { time: TIME, valueBytesMax: 10 };

type Asked<Name extends UpdateName> = Omit<RequestOf<Name>, "id" | "key">;

function holding(value: WireValue | null, expiresAt = 0): Current {
  return { value, expiresAt, version: [3, 7] };
}

function apply<Name extends UpdateName>(current: Current, request: Asked<Name>): Change {
  return applyUpdate(current, { id: 1, key: "k", ...request } as unknown as RequestOf<UpdateName>, NOW);
}

function written(value: WireValue | null, expiresAt = 0): object {
  return { type: "write", content: { value, expiresAt } };
}

function refused(code: string): object {
  return { type: "refuse", error: { code } };
}

describe("put", () => {
  test("clears the expiry, sets a new one, or keeps it", () => {
    const current = holding("old", TIME + 50);
    expect(apply<"put">(current, { op: "put", value: "new" })).toMatchObject(written("new"));
    expect(apply<"put">(current, { op: "put", value: "new", ttlMs: 9 })).toMatchObject(written("new", TIME + 9));
    expect(apply<"put">(current, { op: "put", value: "new", keepTtl: true })).toMatchObject(written("new", TIME + 50));
  });

  test.each([
    ["ifAbsent", { ifAbsent: true }, null, "old"],
    ["ifPresent", { ifPresent: true }, "old", null],
    ["ifVersion", { ifVersion: "3.7" }, "old", null],
    ["ifValue", { ifValue: "old" }, "old", "other"],
    ["ifValue, in another form", { ifValue: "old" }, { base64: "b2xk" }, { base64: "b2xl" }],
  ])("%s", (_name, condition, met, unmet) => {
    const request = { op: "put", value: "new", ...condition } as const;
    expect(apply<"put">(holding(met), request)).toMatchObject(written("new"));
    expect(apply<"put">(holding(unmet), request)).toMatchObject(refused("CONDITION_FAILED"));
  });

  test("returns the previous value if the request asks for it", () => {
    const request = { op: "put", value: "new", previous: true } as const;
    expect(apply<"put">(holding("old"), request)).toMatchObject({ answer: { previous: "old" } });
  });
});

describe("delete", () => {
  test("of an absent key changes nothing", () => {
    expect(apply<"delete">(holding("old"), { op: "delete" })).toMatchObject(written(null));
    expect(apply<"delete">(holding(null), { op: "delete" })).toMatchObject(refused("NOT_FOUND"));
    expect(apply<"delete">(holding("other"), { op: "delete", ifValue: "mine" })).toMatchObject(
      refused("CONDITION_FAILED"),
    );
  });
});

describe("expire", () => {
  test("changes the expiry and not the value", () => {
    expect(apply<"expire">(holding("v"), { op: "expire", ttlMs: 5 })).toMatchObject(written("v", TIME + 5));
    expect(apply<"expire">(holding("v", 9), { op: "expire", ttlMs: null })).toMatchObject(written("v", 0));
    expect(apply<"expire">(holding(null), { op: "expire", ttlMs: 5 })).toMatchObject(refused("NOT_FOUND"));
  });
});

describe("increment", () => {
  test.each([
    [null, undefined, "1"],
    ["41", undefined, "42"],
    ["5", "-7", "-2"],
    [{ base64: "NDE=" }, "1", "42"],
    ["9223372036854775806", "1", "9223372036854775807"],
  ])("%j by %s is %s", (value, by, sum) => {
    const request = { op: "increment", ...(by !== undefined && { by }) } as const;
    expect(apply<"increment">(holding(value), request)).toMatchObject({
      ...written(sum),
      answer: { value: sum, applied: true },
    });
  });

  test.each(["abc", "1.5", "007", " 1", "", "9223372036854775807", "99999999999999999999", { base64: "/w==" }])(
    "%j cannot be incremented",
    (value) => {
      expect(apply<"increment">(holding(value), { op: "increment" })).toMatchObject(refused("NOT_A_NUMBER"));
    },
  );

  test.each([
    ["maximum", "1", "2", "3"],
    ["minimum", "-1", "-2", "-3"],
  ])("does not pass its %s, which is not an error", (_, by, before, limit) => {
    const request = { op: "increment", by, max: "3", min: "-3" } as const;
    expect(apply<"increment">(holding(before), request)).toMatchObject(written(limit));
    const answer = { value: limit, applied: false };
    expect(apply<"increment">(holding(limit), request)).toEqual({ type: "keep", answer });
  });

  test("gives a new counter a time to live, which later increments do not change", () => {
    const request = { op: "increment", ttlMs: 60 } as const;
    expect(apply<"increment">(holding(null), request)).toMatchObject(written("1", TIME + 60));
    expect(apply<"increment">(holding("1", TIME + 20), request)).toMatchObject(written("2", TIME + 20));
  });
});

describe("append", () => {
  test("joins text and bytes, keeps the expiry, and has a limit", () => {
    expect(apply<"append">(holding("ab", 9), { op: "append", value: "c" })).toMatchObject(written("abc", 9));
    expect(apply<"append">(holding(null), { op: "append", value: "c" })).toMatchObject(written("c"));
    expect(apply<"append">(holding({ base64: "/w==" }), { op: "append", value: "a" })).toMatchObject(
      written({ base64: "/2E=" }),
    );
    expect(apply<"append">(holding("12345678"), { op: "append", value: "901" })).toMatchObject(refused("TOO_LARGE"));
  });
});

test("a TTL that is read within the same millisecond is not longer than it was set", () => {
  const expiresAt = expiryOf({ ttlMs: 10_000 }, TIME + 0.2);
  expect(lifetimeOf({ expiresAt }, TIME + 0.3)).toEqual({ expiresAt, ttlMs: 10_000 });
});

test.each<[string, WireValue | null, WireValue, WireValue]>([
  ["ASCII", "12345678", "90", "901"],
  ["a new key", null, "1234567890", "12345678901"],
  ["Japanese", "日本", "語x", "語é"],
  ["emoji", "😀😀", "é", "語"],
  ["bytes", { base64: "////////////" }, "a", "ab"],
])("an append may fill a value up to its last byte, with %s", (_what, value, fitting, larger) => {
  const appended = apply<"append">(holding(value), { op: "append", value: fitting });
  expect(appended).toMatchObject({ type: "write", answer: { bytes: NOW.valueBytesMax } });
  expect(apply<"append">(holding(value), { op: "append", value: larger })).toMatchObject(refused("TOO_LARGE"));
});

test.each([
  [2n ** 63n - 1n, 1n],
  [-(2n ** 63n), -1n],
])("a counter reaches %s, can leave it, and cannot pass it", (end, step) => {
  const add = (value: bigint, by: bigint): Change =>
    apply<"increment">(holding(String(value)), { op: "increment", by: String(by) });
  expect(add(end - step, step)).toMatchObject(written(String(end)));
  expect(add(end, -step)).toMatchObject(written(String(end - step)));
  expect(add(end, step)).toMatchObject({ error: { details: { reason: "overflow" } } });
  expect(add(end + step, -step)).toMatchObject(refused("NOT_A_NUMBER"));
});

test("a value has expired from the millisecond of its expiry on, and has a TTL until then", () => {
  expect([0, TIME + 1, TIME].map((expiresAt) => isExpired({ expiresAt }, TIME))).toEqual([false, false, true]);
  expect(lifetimeOf({ expiresAt: TIME + 1 }, TIME + 0.5)).toEqual({ expiresAt: TIME + 1, ttlMs: 1 });
});

test.each<[Asked<"delete"> | Asked<"increment"> | Asked<"append"> | Asked<"expire">]>([
  [{ op: "delete" }],
  [{ op: "increment" }],
  [{ op: "append", value: "語" }],
  [{ op: "expire", ttlMs: 5 }],
])("the retry of %j gets the first answer again, from the value that it has written", (asked) => {
  const request = { id: 1, key: "k", ...asked } as RequestOf<UpdateName>;
  const { content, answer = {} } = applyUpdate(holding("41", TIME + 9), request, NOW) as Change & { type: "write" };
  expect(answerAgain(request, content, TIME)).toEqual(answer);
});
