import { expect, test } from "vitest";
import { LineEncoder } from "../../../../coordinator/core/replicas/encode-line.ts";
import { Encoded } from "../../../../shared/model/record.ts";
import { asSent } from "../../../support/compact-line.ts";

const place = { slot: 7, stamp: [1, 1] } as const;
const read = { op: "read", ...place, key: 'a "quoted" key' } as const;
const write = {
  op: "write",
  ...place,
  version: [1, 2],
  key: "k",
  value: "line\nbreak",
  operation: "x:1",
  expiresAt: 5,
} as const;
const envelope = { id: 4, op: "batch", cluster: "c", node: "A", incarnation: "i", epoch: 1 };
const lines: readonly { readonly ops: readonly object[]; readonly compact: boolean }[] = [
  { ops: [write], compact: true },
  { ops: [read, { ...read, versionOnly: true }], compact: true },
  { ops: [read, write], compact: false },
  { ops: [{ ...write, op: "copy" }], compact: false },
  { ops: [write, { ...write, origin: [1, 1] }], compact: false },
  { ops: [{ ...write, version: [0, 9] }], compact: false },
  { ops: [{ op: "seal", slots: [1], stamp: [1, 1] }], compact: false },
  { ops: [], compact: true },
];

/** The bytes that are sent, as text. */
function lineOf(texts: LineEncoder, message: object): unknown {
  const line = texts.encode(message);
  return JSON.parse(typeof line === "string" ? line : line.head + Buffer.concat(line.rest).toString());
}

const newTexts = (): LineEncoder => new LineEncoder((text) => Buffer.from(text));

test("plain writes and reads use the compact form, and everything else does not", () => {
  const texts = newTexts();
  for (const { ops, compact } of [...lines, ...lines]) {
    const message = { ...envelope, ops };
    expect(lineOf(texts, message)).toEqual(asSent(message));
    expect("ops" in asSent(message), JSON.stringify(ops)).toBe(!compact);
  }
});

test("every other message is the JSON of the message", () => {
  for (const message of [
    { id: 1, op: "ping" },
    { id: 2, op: "prepare", ops: "none" },
  ])
    expect(lineOf(newTexts(), message)).toEqual(message);
});

test("a large value is forwarded in the pieces that arrived, and is only decoded when it is read", () => {
  const pieces = ["a base64", " text"].map((text) => Buffer.from(text));
  let made = 0;
  const large = [true, false].map((isText) => {
    const encoded = new Encoded({ pieces, isText, valueBytes: 9, decode: () => `value ${++made}` });
    return encoded.addTo({ ...write });
  });
  const base64 = "a base64 text";
  const expected = [{ ...write, value: { base64, text: true } }, { ...write, value: { base64 } }, write, write];
  const ops = [...large, write, write];
  expect(lineOf(newTexts(), { ...envelope, ops })).toEqual(asSent({ ...envelope, ops: expected }));
  expect(made).toBe(0);
  expect(large.map(({ value }) => value)).toEqual(["value 1", "value 2"]);
  expect(JSON.parse(JSON.stringify(large[0]))).toEqual({ ...write, value: "value 1" });
});

test("lines with the same writes share their bytes until the iteration ends", () => {
  const texts = newTexts();
  const writes = Array.from({ length: 5 }, (_, n) => ({ ...write, key: `k${n}` }));
  const [first, second, other] = [writes, [...writes], writes.slice(1)].map((ops, n) =>
    texts.encode({ ...envelope, id: n, node: "ABC"[n], ops }),
  );
  expect((first as { rest: readonly Uint8Array[] }).rest).toBe((second as { rest: readonly Uint8Array[] }).rest);
  expect((other as { rest: readonly Uint8Array[] }).rest).not.toBe((first as { rest: readonly Uint8Array[] }).rest);
  texts.clear();
  const message = { ...envelope, ops: writes };
  expect(lineOf(texts, message)).toEqual(asSent(message));
});
