// The features that follow changes for as long as the application wants, each as a loop.
import { on, EventEmitter } from "node:events";
import { expect } from "vitest";
import type { KvClient } from "../../../../shared/client/client.ts";
import { sleep } from "../../../simulation/workloads/application.ts";
import { declared, type Users } from "../collections/users.ts";

export const usersOf = (kv: KvClient): Users => declared({ indexes: { all: {} } }, kv);

interface Feature {
  readonly follow: (kv: KvClient, signal: AbortSignal) => AsyncIterable<unknown>;
  readonly write: (kv: KvClient, text: string) => Promise<unknown>;
}

async function* textsOfWatch(kv: KvClient, signal: AbortSignal): AsyncGenerator {
  for await (const { entry } of kv.watch({ prefix: "key", signal })) yield entry?.text();
}

async function* textsOfCopy(kv: KvClient, signal: AbortSignal): AsyncGenerator {
  using copy = await kv.live({ prefix: "key" });
  const events = new EventEmitter();
  const changes = on(events, "change", { close: ["abort"] });
  copy.onChange(() => events.emit("change"));
  signal.addEventListener("abort", () => events.emit("abort"));
  if (signal.aborted) return;
  yield copy.get("key")?.text();
  for await (const _ of changes) yield copy.get("key")?.text();
}

export const LOOPS: Record<string, Feature> = {
  watch: { follow: textsOfWatch, write: (kv, text) => kv.put("key", text) },
  live: { follow: textsOfCopy, write: (kv, text) => kv.put("key", text) },
  watchQuery: {
    follow: (kv, signal) => kv.watchQuery(async (tx) => (await tx.get("key"))?.text(), { signal }),
    write: (kv, text) => kv.put("key", text),
  },
  "collection.watch": {
    follow: (kv, signal) => usersOf(kv).watch("all", {}, { signal }),
    write: (kv, text) => usersOf(kv).put({ id: "a", text }),
  },
  "stream.read": {
    follow: (kv, signal) => kv.stream("log").read({ after: 0, signal }),
    write: (kv, text) => kv.stream("log").add(text),
  },
};

/** For the virtual clock. */
export function startLoop(kv: KvClient, { follow }: Feature) {
  const stop = new AbortController();
  let latest = "";
  const run = async (): Promise<void> => {
    for await (const item of follow(kv, stop.signal)) latest = JSON.stringify([item]);
  };
  const ended = run();
  ended.catch((error: unknown) => (latest = String(error)));
  return {
    leave: () => (stop.abort(), ended),
    async expectToSee(text: string): Promise<void> {
      for (let waits = 0; waits < 100 && !latest.includes(text); waits++) await sleep(50);
      expect(latest.slice(0, 500)).toContain(text);
    },
  };
}
