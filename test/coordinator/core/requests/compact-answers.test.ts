// Compact answers: the answers of one iteration to one client are batched into one line.
import { expect, test } from "vitest";
import { CompactAnswers } from "../../../../coordinator/core/requests/compact-answers.ts";
import type { ClientNumber } from "../../../../coordinator/core/sequencer/operation.ts";

const [compactClient, plainClient] = [1, 2] as ClientNumber[] as [ClientNumber, ClientNumber];

function collectAnswers(): { readonly answers: CompactAnswers; readonly sent: (readonly [ClientNumber, object])[] } {
  const sent: (readonly [ClientNumber, object])[] = [];
  const answers = new CompactAnswers((client, message) => void sent.push([client, message]));
  answers.enable(compactClient);
  return { answers, sent };
}

test("the answers of an iteration are sent in one line, but only to clients that know the compact form", () => {
  const { answers, sent } = collectAnswers();
  expect(answers.written(plainClient, 1, [3, 4])).toBe(false);
  expect(answers.found(plainClient, 1, { origin: [3, 4], value: "v" }, undefined)).toBe(false);
  expect(answers.written(compactClient, 5, [3, 4])).toBe(true);
  expect(answers.written(compactClient, 6, [3, 5])).toBe(true);
  expect(answers.found(compactClient, 7, { origin: [2, 9], value: { base64: "AAEC" } }, undefined)).toBe(true);
  expect(sent).toEqual([]);
  answers.flush();
  answers.flush();
  const values = [7, 2, 9, { base64: "AAEC" }, 0];
  expect(sent).toEqual([[compactClient, { status: "ok", written: [5, 3, 4, 6, 3, 5], values }]]);
});

test("a line has a maximum length, and a long value does not use the compact form", () => {
  const { answers, sent } = collectAnswers();
  expect(answers.found(compactClient, 1, { origin: [1, 1], value: "v".repeat(20_000) }, undefined)).toBe(false);
  for (let id = 1; id <= 5; id++)
    expect(answers.found(compactClient, id, { origin: [1, id], value: "v".repeat(15_000) }, undefined)).toBe(true);
  expect(sent).toHaveLength(1);
  answers.flush();
  const lengths = sent.map(([, message]) => (message as { readonly values: readonly unknown[] }).values.length);
  expect(lengths).toEqual([25]);
});

test("a client that has disconnected gets nothing", () => {
  const { answers, sent } = collectAnswers();
  answers.written(compactClient, 5, [3, 4]);
  answers.disconnected(compactClient);
  answers.flush();
  expect(sent).toEqual([]);
  expect(answers.written(compactClient, 6, [3, 5])).toBe(false);
});
