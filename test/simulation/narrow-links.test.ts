// Links of limited bandwidth, and the detection of starved clients.
import { expect, test } from "vitest";
import { Timers } from "../../shared/timers.ts";
import { Network, type Connection } from "./world/network.ts";
import { Process } from "./world/process.ts";
import { streamsOf } from "./world/random.ts";
import { starvedIn } from "./checkers/starvation.ts";

/** A connection with 1,000 bytes per millisecond. `arrivals` has the time of each message. */
function narrowLink(): { timers: Timers; sender: Process; link: Connection; arrivals: number[] } {
  const timers = new Timers(0);
  const network = new Network(timers, streamsOf(1));
  network.bytesPerMs = () => 1_000;
  const [sender, receiver] = [new Process("sender", timers), new Process("receiver", timers)];
  sender.start();
  receiver.start();
  const arrivals: number[] = [];
  network.listen(receiver, { line: () => void arrivals.push(timers.now), down: () => undefined });
  let link: Connection | undefined;
  network.connect(sender, "receiver", { up: (up) => (link = up), line: () => undefined, down: () => undefined });
  for (let now = 1; !link; now++) timers.advance(now);
  return { timers, sender, link, arrivals };
}

test("a small message waits for the large one before it", () => {
  const { timers, sender, link, arrivals } = narrowLink();
  const start = timers.now;
  link.send(sender, { value: "x".repeat(50_000) });
  link.send(sender, { value: "y" });
  expect(link.unsentBytes(sender)).toBeCloseTo(50_000, -2);
  for (let ms = 1; ms <= 25; ms++) timers.advance(start + ms);
  expect(link.unsentBytes(sender)).toBeCloseTo(25_000, -2);
  expect(arrivals).toEqual([]);
  for (let ms = 26; ms <= 60; ms++) timers.advance(start + ms);
  expect(link.unsentBytes(sender)).toBe(0);
  expect(arrivals).toHaveLength(2);
  expect(Math.min(...arrivals)).toBeGreaterThan(start + 50);
});

test("a connection is closed when more than 256 MiB wait in its buffer", () => {
  const { timers, sender, link } = narrowLink();
  const value = "x".repeat(1024 * 1024);
  for (let count = 0; count < 257; count++) link.send(sender, { value });
  timers.advance(timers.now + 1);
  expect(link.open).toBe(false);
});

test("a client that gets too few answers is found", () => {
  const operation = { op: "get", key: "k", invoked: 0, completed: 1 } as const;
  const served = { ...operation, client: 1, outcome: "ok" } as const;
  const failed = { ...operation, client: 2, outcome: "failed" } as const;
  const refused = { ...failed, client: 3, conditionMet: false } as const;
  expect(starvedIn([served, refused], 0.8)).toBeUndefined();
  expect(starvedIn([served, refused, { ...failed, isImplied: true }], 0.8)).toBeUndefined();
  expect(starvedIn([served, refused, failed], 0.8)).toContain("client 2 was served 0 of 1 times");
});
