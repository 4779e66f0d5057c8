// What `close` waits for when a follower backs the store up.
import { randomUUID } from "node:crypto";
import { expect, onTestFinished, test, vi } from "vitest";
import { Follower, type Sink } from "../../../coordinator/backup/follower.ts";
import { connect, type KvClient } from "../../../shared/client/client.ts";
import { LeaderFinder } from "../../../shared/client/connection/leader-finder.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import { FOLLOWERS_WAIT_MS } from "../../../shared/limits.ts";
import { timeSource } from "../../../shared/process/time-source.ts";
import type { FollowerStatus } from "../../../shared/protocol/answers/status.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";
import { freePort } from "../../support/ports.ts";
import { data, opened, useDataDirectories } from "./folders.ts";

useDataDirectories();

const HOUR_MS = 3_600_000;

interface Followed {
  readonly kv: KvClient;
  readonly port: number;
  /** The keys that the follower has made durable. `isBroken` keeps it from acknowledging more. */
  readonly backup: { stored: string[]; isBroken: boolean };
  readonly followers: () => Promise<readonly FollowerStatus[] | undefined>;
  readonly stop: () => Promise<void>;
}

/** Resolves when the follower is up to date. */
async function followed(): Promise<Followed> {
  const port = await freePort();
  const kv = await opened(data, { port });
  const backup: Followed["backup"] = { stored: [], isBroken: false };
  const received: string[] = [];
  const sink: Sink = {
    open: async () => undefined,
    followerName: async (name) => name,
    begin: async () => {},
    write: async (changes) => void received.push(...changes.map(({ key }) => key)),
    settle: async () => {},
    mark: async () => {
      if (!backup.isBroken) backup.stored = [...received];
      return !backup.isBroken;
    },
    close: async () => {},
  };
  const finder = new LeaderFinder([`127.0.0.1:${port}`]);
  const stopping = new AbortController();
  const running = new Follower(finder, sink, "backups", () => {}).run(stopping.signal);
  const stop = async (): Promise<void> => {
    stopping.abort();
    await running;
    await finder.close();
  };
  onTestFinished(stop);
  const followers: Followed["followers"] = async () => {
    await using session = await openSession(`127.0.0.1:${port}`, PATIENT);
    return (await session.call({ op: "status" })).followers;
  };
  await soon(async () => expect(await followers()).toEqual([{ name: "backups", behindMs: 0 }]));
  return { kv, port, backup, followers, stop };
}

/** From now on, `close` waits for as long as its followers need. */
function withoutLimit(): void {
  const { setTimeout } = timeSource;
  const spy = vi.spyOn(timeSource, "setTimeout");
  spy.mockImplementation((callback, ms) => setTimeout(callback, ms === FOLLOWERS_WAIT_MS ? HOUR_MS : ms));
  onTestFinished(() => spy.mockRestore());
}

test("after close, the follower has stored the last writes", async () => {
  const { kv, backup } = await followed();
  for (const key of ["a", "b", "c"]) await kv.put(key, "1");
  withoutLimit();
  await kv.close();
  expect(backup.stored).toEqual(["a", "b", "c"]);
});

test("close refuses further writes at the port, so the follower stores all that were confirmed", async () => {
  const { kv, port, backup, stop } = await followed();
  await using remote = await connect([`127.0.0.1:${port}`], PATIENT);
  const closed = new AbortController();
  const confirmed: string[] = [];
  const write = async (commit: (key: string) => Promise<unknown>): Promise<void> => {
    for (;;) {
      const key = randomUUID();
      await commit(key);
      confirmed.push(key);
    }
  };
  const { signal } = closed;
  const writers = Promise.allSettled([
    write((key) => remote.put(key, "1", { signal })),
    write((key) => remote.atomic().put(key, "1").delete("other").commit({ signal })),
  ]);
  await soon(async () => expect(confirmed.length).toBeGreaterThan(4));
  withoutLimit();
  await kv.close();
  closed.abort();
  await Promise.all([writers, stop()]);
  expect(confirmed.filter((key) => !backup.stored.includes(key))).toEqual([]);
});

test("close gives up on a follower that receives the writes, but does not store them", async () => {
  const { kv, backup } = await followed();
  backup.isBroken = true;
  await kv.put("a", "1");
  const startedAt = performance.now();
  await kv.close();
  expect(performance.now() - startedAt).toBeGreaterThan(FOLLOWERS_WAIT_MS - 10); // a timer can fire early
});

test("close does not wait for a follower that has gone", async () => {
  const { kv, followers, stop } = await followed();
  await stop();
  await kv.put("a", "1");
  await soon(async () => expect(await followers()).toMatchObject([{ disconnected: true }]));
  withoutLimit();
  await expect(kv.close()).resolves.toBeUndefined();
});
