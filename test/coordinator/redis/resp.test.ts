import assert from "node:assert/strict";
import { describe, expect, test } from "vitest";
import {
  binaryOf,
  encode,
  ProtocolError,
  RedisError,
  type Reply,
  RequestReader,
  textOf,
} from "../../../coordinator/redis/resp.ts";
import { seededRandom } from "../../support/random.ts";

const LIMITS = { requestBytesMax: 1_000, argsMax: 10 };

/** Reads the input piece by piece. Returns all requests and error messages in order. */
function read(pieces: readonly (string | Buffer)[], limits = LIMITS): (readonly string[] | string)[] {
  const reader = new RequestReader(limits);
  const found: (readonly string[] | string)[] = [];
  for (const piece of pieces) {
    reader.push(Buffer.from(piece as string, "latin1"));
    for (;;) {
      try {
        const request = reader.next();
        if (request === undefined) break;
        found.push(request);
      } catch (error) {
        if (!(error instanceof RedisError)) throw error;
        found.push(error.message);
        if (error instanceof ProtocolError) return found;
      }
    }
  }
  return found;
}

const request = (...words: string[]): string =>
  `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join("")}`;

describe("requests", () => {
  const everyByte = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte)).toString("latin1");
  const requests = [["PING"], ["set", "a b", ""], ["SET", "k", everyByte], ["GET", "\r\n*1\r\n$4\r\n"]];
  const input = `${requests.map((words) => request(...words)).join("")}get "a b" 'c'\r\n\r\n*0\r\n*-1\r\nPING\n`;
  const expected = [...requests, ["get", "a b", "c"], ["PING"]];

  test("are read in order", () => {
    expect(read([input])).toEqual(expected);
  });

  test("can arrive in pieces of any size", () => {
    for (let at = 1; at < input.length; at++) expect(read([input.slice(0, at), input.slice(at)])).toEqual(expected);
    expect(read(input.split(""))).toEqual(expected);
  });

  test("may be inline commands, with quotes and escapes", () => {
    expect(read([`set "\\x41\\n\\"" 'it\\'s' it's\n`])).toEqual([["set", 'A\n"', "it's", "it's"]]);
    expect(read(["   \r\n  get   a  \r\n"])).toEqual([["get", "a"]]);
  });

  test("that are too large are dropped, and the next one is read", () => {
    const large = request("set", "a", "x".repeat(2_000), "rest");
    const [refusal, ...rest] = read(`${large}${request("PING")}`.split(""));
    expect(refusal).toBe("TOO_LARGE a request has at most 1000 bytes; nothing was done");
    expect(rest).toEqual([["PING"]]);
  });

  test("that are too large are not kept while they arrive", () => {
    const reader = new RequestReader(LIMITS);
    reader.push(Buffer.from("*2\r\n$3\r\nSET\r\n$100000000\r\n"));
    for (let piece = 0; piece < 100; piece++) {
      reader.push(Buffer.alloc(100_000));
      expect(reader.next()).toBeUndefined();
      expect(reader.bufferedBytes).toBe(0);
    }
  });

  test("need memory for the bytes that have arrived, not for those that were announced", () => {
    const reader = new RequestReader(LIMITS);
    reader.push(Buffer.from("*2\r\n$3\r\nSET\r\n$900\r\nabc"));
    expect(reader.next()).toBeUndefined();
    expect(reader.bufferedBytes).toBeLessThan(100);
  });
});

describe("malformed input ends the connection, with the error text of Redis", () => {
  test.each([
    ["*3000000000\r\n", "invalid multibulk length"],
    ["*11\r\n", "invalid multibulk length"],
    ["*x\r\n", "invalid multibulk length"],
    ["*1\r\nfoo\r\n", "expected '$', got 'f'"],
    ["*1\r\n$-1\r\n", "invalid bulk length"],
    ["*1\r\n$2000000000\r\n", "invalid bulk length"],
    ["*1\r\n$1e3\r\n", "invalid bulk length"],
    ['set """a""" b\r\n', "unbalanced quotes in request"],
    ['set "a\r\n', "unbalanced quotes in request"],
    ["x".repeat(70_000), "too big inline request"],
    [`*${"1".repeat(70_000)}`, "too big mbulk count string"],
    [`*1\r\n$${"1".repeat(70_000)}`, "too big bulk count string"],
    ["POST / HTTP/1.1\r\nHost: localhost\r\n", "this port speaks RESP, not HTTP"],
  ])("%.40j", (input, message) => {
    expect(read([input, request("PING")])).toEqual([`ERR Protocol error: ${message}`]);
  });

  test("random input causes no other errors", () => {
    const random = seededRandom(1);
    const alphabet = ["*", "$", "\r\n", "\r\n", "\n", "-", "0", "1", "2", '"', "'", "\\", "x", " ", "\0", "\xff"];
    for (let round = 0; round < 20_000; round++) {
      const pieces = Array.from({ length: 12 }, () => alphabet[Math.floor(random() * alphabet.length)] ?? "");
      for (const found of read(pieces)) assert.ok(found.length > 0);
    }
  });
});

describe("replies", () => {
  const map: Reply = new Map<string, Reply>([["a", 1]]);

  test.each<[string, Reply, string, string]>([
    ["a string", "a\r\nb", "$4\r\na\r\nb\r\n", "$4\r\na\r\nb\r\n"],
    ["nothing", null, "$-1\r\n", "_\r\n"],
    ["a number", -12, ":-12\r\n", ":-12\r\n"],
    ["a large number", 2n ** 63n - 1n, ":9223372036854775807\r\n", ":9223372036854775807\r\n"],
    ["a status", { status: "OK" }, "+OK\r\n", "+OK\r\n"],
    ["an error", { error: "ERR a\r\nb" }, "-ERR a  b\r\n", "-ERR a  b\r\n"],
    ["a list", ["a", null, [1]], "*3\r\n$1\r\na\r\n$-1\r\n*1\r\n:1\r\n", "*3\r\n$1\r\na\r\n_\r\n*1\r\n:1\r\n"],
    ["a map", map, "*2\r\n$1\r\na\r\n:1\r\n", "%1\r\n$1\r\na\r\n:1\r\n"],
  ])("%s, in RESP2 and RESP3", (_name, reply, second, third) => {
    expect(encode(reply, 2)).toBe(second);
    expect(encode(reply, 3)).toBe(third);
  });
});

test("text can be converted to binary text and back, and bytes that are not UTF-8 are not text", () => {
  for (const text of ["", "apple", "Ä€😀", "\ufeffa"]) expect(textOf(binaryOf(text))).toBe(text);
  expect(binaryOf("ä")).toBe("\xc3\xa4");
  expect(binaryOf(Uint8Array.of(0, 255))).toBe("\x00\xff");
  expect(textOf("\xff")).toBeUndefined();
});
