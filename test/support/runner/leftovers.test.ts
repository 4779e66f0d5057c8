import { once } from "node:events";
import { createServer } from "node:net";
import { expect, test } from "vitest";
import { clearInterval, setInterval, sleep } from "../../../shared/process/timers.ts";
import { watchLeftovers } from "./leftovers.ts";

const HOUR_MS = 3_600_000;

test("a server that still listens is found", async () => {
  const check = watchLeftovers(0);
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  await expect(check()).rejects.toThrow("TCPServerWrap");
  await once(server.close(), "close");
});

test("a timer of Holdfast is found although it keeps no process alive, with its origin", async () => {
  const check = watchLeftovers(0);
  const timer = setInterval(() => {}, HOUR_MS).unref();
  await expect(check()).rejects.toThrow(/a timer of 3600000 ms\n.*leftovers\.test\.ts/);
  clearInterval(timer);
});

test("timers that have fired or were cleared, and a server that is closing, are no leftovers", async () => {
  const check = watchLeftovers();
  clearInterval(setInterval(() => {}, HOUR_MS));
  await sleep(1);
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  server.close();
  await expect(check()).resolves.toBeUndefined();
});
