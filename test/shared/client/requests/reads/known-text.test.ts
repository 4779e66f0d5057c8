// When a get may answer with a text that its caller has. node-reads.test.ts has the requests.
import { expect, test } from "vitest";
import { KnownText } from "../../../../../shared/client/requests/reads/known-text.ts";

const WRITE = { key: "a", version: "3.1", operation: "client#1" };

test("Q8: a text belongs to a write once it was fetched with it", () => {
  const known = new KnownText("text");
  expect(known.isValueOf(WRITE)).toBe(false);
  known.fetched("other", WRITE);
  expect(known.isValueOf(WRITE)).toBe(false);
  known.fetched("text", WRITE);
  expect(known.isValueOf({ ...WRITE })).toBe(true);
});

test.each([{ key: "b" }, { version: "3.2" }, { operation: "other#1" }, { operation: undefined }])(
  "Q8: it does not belong to a write with %o",
  (difference) => {
    const known = new KnownText("text");
    known.fetched("text", WRITE);
    expect(known.isValueOf({ ...WRITE, ...difference })).toBe(false);
  },
);

test("Q8: a version alone identifies no write", () => {
  const [known, write] = [new KnownText("text"), { ...WRITE, operation: undefined }];
  known.fetched("text", write);
  expect(known.isValueOf(write)).toBe(false);
});
