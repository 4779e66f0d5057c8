import fc from "fast-check";
import { expect, test } from "vitest";
import { KvError } from "../../../shared/errors.ts";
import { APP_TOKENS_MAX, APPS_TOKENS_MAX } from "../../../shared/limits.ts";
import {
  type Application,
  nextTokenName,
  parseApplications,
  withApplication,
  withoutApplication,
  withoutToken,
  withToken,
} from "../../../shared/model/applications.ts";
import { JOURNAL_PREFIX } from "../../../shared/model/journal.ts";

const SHOP = withApplication([], "shop");
const tokenOf = (number: number) => ({ name: String(number), hash: String(number).padStart(22, "0"), readOnly: false });

test.each(["", "a/b", "a~b", "\u001b[31m", "-a", "a b", "a\n", "日本", "a".repeat(33)])(
  "the name %j is refused, and not repeated",
  (name) => {
    const form = "needs 1 to 32 letters, digits, '.', '_' or '-', beginning with a letter or digit";
    expect(() => withApplication([], name)).toThrow(new KvError("BAD_REQUEST", `the name of an application ${form}`));
    expect(() => withToken(SHOP, "shop", { ...tokenOf(1), name })).toThrow(`the name of a token ${form}`);
  },
);

test.each([
  ["", "1 to 64 bytes"],
  ["語".repeat(22), "1 to 64 bytes"],
  ["~db1:", "cannot have a ~"],
  [JOURNAL_PREFIX.slice(0, 1), "control characters"],
  ["a\u202e", "control characters"],
  ["a\ud83d", "control characters"],
  ["shop/cart/", 'overlaps "shop/" of application shop'],
  ["holdfast:", "which has Holdfast's own keys"],
  ["hold", "which has Holdfast's own keys"],
  ["sh", 'overlaps "shop/" of application shop'],
])("the prefix %j is refused: %s", (prefix, why) => {
  expect(() => withApplication(SHOP, "blog", prefix)).toThrow(why);
});

test("a name that differs from another only in case is refused", () => {
  expect(() => withApplication(SHOP, "Shop")).toThrow("there is already an application shop");
});

test("tokens have distinct names, and limits for one application and for all", () => {
  const tokens = Array.from({ length: APP_TOKENS_MAX }, (_, index) => tokenOf(index + 1));
  const full = tokens.reduce((table, token) => withToken(table, "shop", token), SHOP);
  expect(nextTokenName(withoutToken(full, "shop", "1")[0]!)).toBe("17");
  expect(() => withToken(full, "shop", tokenOf(1))).toThrow("shop already has a token 1");
  expect(() => withToken(full, "shop", tokenOf(17))).toThrow("shop has 16 tokens, which is the limit");
  expect(() => withoutToken(full, "shop", "17")).toThrow("shop has no token 17");
  expect(() => withoutToken(full, "blog", "1")).toThrow("there is no application blog");
  const others = Array.from({ length: Math.ceil(APPS_TOKENS_MAX / APP_TOKENS_MAX) }, () => ({
    ...full[0]!,
    name: "a",
  }));
  expect(() => withToken([...SHOP, ...others], "shop", tokenOf(1))).toThrow("the cluster has 3000 tokens");
});

test("a table from outside is refused unless a leader could have made it", () => {
  const [shop] = withToken(SHOP, "shop", tokenOf(1)) as [Application];
  const blog = { name: "blog", prefix: "blog/", hidden: true, tokens: [] };
  expect(parseApplications([{ ...shop, unknown: 1 }, blog])).toEqual([shop, blog]);
  const wrong = [
    { name: "shop", prefix: "other", hidden: false },
    { prefix: "s", hidden: false },
    { prefix: "blog:" },
    { hidden: "true" },
    { tokens: shop.tokens },
    { tokens: [{ ...tokenOf(2), hash: "short" }] },
    { tokens: [null] },
    { tokens: undefined },
  ];
  for (const table of [null, {}, [null], ...wrong.map((fields) => [shop, { ...blog, ...fields }])])
    expect(() => parseApplications(table), JSON.stringify(table)).toThrow(KvError);
});

test("after any changes, a key has at most one owner, and the table is valid", () => {
  const text = fc.string({ unit: fc.constantFrom("a", "b", "/"), minLength: 1, maxLength: 3 });
  const change = fc.record({ name: text, prefix: fc.option(text, { nil: undefined }), removes: fc.boolean() });
  const property = fc.property(fc.array(change, { size: "medium" }), text, (changes, key) => {
    let table: readonly Application[] = [];
    for (const { name, prefix, removes } of changes) {
      try {
        table = removes ? withoutApplication(table, name) : withApplication(table, name, prefix);
      } catch (error) {
        if (!(error instanceof KvError)) throw error;
      }
    }
    expect(parseApplications(table).filter(({ prefix }) => key.startsWith(prefix)).length).toBeLessThanOrEqual(1);
  });
  fc.assert(property);
});
