// Counters, append and expiry in the shell, against a real cluster in this process.
import { writeFileSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import os from "node:os";
import path from "node:path";
import { Readable } from "node:stream";
import { afterAll, beforeAll, expect, test } from "vitest";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";
import { openSession } from "../../../../shared/client/connection/session.ts";
import { type RunOptions, type Printed, runWords } from "../run-shell.ts";

let cluster: TestCluster;
let folder = "";

beforeAll(async () => {
  cluster = await startCluster();
  folder = await mkdtemp(path.join(os.tmpdir(), "holdfast-shell-"));
});
afterAll(async () => {
  await cluster.close();
  await rm(folder, { recursive: true });
});

async function shell(words: readonly string[], options: RunOptions = {}): Promise<Printed> {
  const connect = async (): ReturnType<typeof openSession> =>
    await openSession(cluster.addresses[0] ?? "", { timeoutMs: 5_000 });
  return await runWords(words, { connect, ...options });
}

const printed = async (...words: string[]): Promise<string> => (await shell(words)).output;

test("counters", async () => {
  expect(await printed("incr", "visits")).toBe("visits -> 1\n");
  expect(await printed("incr", "visits", "41")).toBe("visits -> 42\n");
  expect(await printed("decr", "visits", "2")).toBe("visits -> 40\n");
  expect(await printed("incr", "visits", "-5")).toBe("visits -> 35\n");
  expect(JSON.parse(await printed("incr", "visits", "--json"))).toMatchObject({ status: "ok", value: "36" });
  expect(await shell(["incr", "visits", "--max", "36"])).toEqual({
    status: 0,
    output: "visits -> 36\n",
    errors: "(not changed: it would pass 36)\n",
  });
  expect(await shell(["decr", "visits", "42", "--min", "-5"])).toEqual({
    status: 0,
    output: "visits -> 36\n",
    errors: "(not changed: it would fall below -5)\n",
  });
  expect(await printed("incr", "visits", "-36", "--min", "0", "--max", "9")).toBe("visits -> 0\n");
  for (const bounds of [
    ["--min", "few"],
    ["--min", "2", "--max", "1"],
  ])
    expect(await shell(["incr", "visits", ...bounds])).toMatchObject({ status: 2 });
  expect(await shell(["incr", "visits", "many"])).toMatchObject({ status: 2 });
  await printed("put", "word", "seven");
  expect(await shell(["incr", "word"])).toMatchObject({ status: 1, output: "" });
});

test("append", async () => {
  expect(await printed("append", "log", "one;")).toBe("log has 4 bytes\n");
  expect(await printed("append", "log", "two;")).toBe("log has 8 bytes\n");
  expect(await printed("get", "log")).toBe("log -> one;two;\n");
});

test("expiry", async () => {
  await printed("put", "session", "x", "--ttl", "30m");
  expect(await printed("ttl", "session")).toMatch(/^session expires in (30 min 0 s|29 min \d+ s)\n$/);
  expect(await printed("persist", "session")).toBe("session never expires\n");
  expect(await printed("ttl", "session")).toBe("session never expires\n");
  expect(await printed("expire", "session", "1ms")).toBe("session expires in 1 ms\n");
  expect(await shell(["expire", "absent", "1h"])).toMatchObject({ status: 1, errors: "Key not found: absent\n" });
  expect(await shell(["ttl", "absent"])).toMatchObject({ status: 1 });
});

test.each([["0"], ["0s"], ["30"], ["-5m"], ["1M"], ["4000d"]])("a time of %s is refused", async (time) => {
  const { status, errors } = await shell(["put", "k", "v", "--ttl", time]);
  expect(status).toBe(2);
  expect(errors).toMatch(/write (30s|500ms, 30s, 30m, 12h or 7d)\n$/);
});

test("values come from files and from standard input, byte by byte", async () => {
  const file = path.join(folder, "photo");
  writeFileSync(file, new Uint8Array([0, 255, 10]));
  expect(await shell(["put", "photo", "--file", file, "all"])).toMatchObject({ status: 0 });
  expect(await printed("get", "photo", "--json")).toContain('"value":{"base64":"AP8K"}');
  expect(await shell(["put", "now", "-"], { input: Readable.from(["Thu\n"]) })).toMatchObject({ status: 0 });
  expect(await printed("get", "now", "--json")).toContain('"value":"Thu\\n"');
  expect(await shell(["put", "photo", "--file", path.join(folder, "none")])).toMatchObject({ status: 2 });
  expect(await shell(["put", "photo", "--file"])).toMatchObject({ status: 2 });
});

test("count", async () => {
  for (const day of ["05-01", "05-02", "06-01"]) await printed("put", `orders:ann~${day}`, "tea");
  expect(await printed("count", "orders:ann~")).toBe("3\n");
  const json = await printed("count", "orders:ann~", "--from", "05-02", "--to", "06", "--json");
  expect(JSON.parse(json)).toEqual({ status: "ok", count: 1 });
  for (const words of [["count"], ["count", "orders:"]]) {
    const refused = await shell(words);
    expect(refused.status).toBe(2);
    expect(JSON.stringify(refused)).toContain("count needs a prefix with a partition key");
  }
});

test("scan --values", async () => {
  await printed("put", "fruit:1", "apple");
  await printed("put", "fruit:2", "pear");
  expect((await printed("scan", "fruit:", "--values")).split("\n").sort()).toEqual([
    "",
    "fruit:1 -> apple",
    "fruit:2 -> pear",
  ]);
  const { entries } = JSON.parse(await printed("scan", "fruit:1", "--values", "--json")) as { entries: object[] };
  expect(entries).toMatchObject([{ key: "fruit:1", value: "apple" }]);
});
