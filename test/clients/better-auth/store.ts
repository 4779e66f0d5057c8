// Gives each test an empty prefix of one store, and fails it if Holdfast warns.
import { afterEach, expect, vi } from "vitest";
import type { Transaction } from "../../../shared/client/client.ts";
import { kv, useStore } from "../../shared/client/collections/users.ts";
import { useWarnings, warned } from "../../shared/client/collections/warned.ts";
import { simulateSlots } from "../../simulation/mutants/switches.ts";

export function useAuthStore(slots = 64): void {
  simulateSlots(slots);
  useStore();
  useWarnings();
  afterEach(() => expect(warned()).toEqual([]));
}

/** Calls `step` with the number of each commit of `kv.transaction`, from 1, before it is sent. */
export function beforeCommits(step: (commit: number) => unknown, client = kv): Disposable {
  const transaction = client.transaction.bind(client);
  let commits = 0;
  return vi.spyOn(client, "transaction").mockImplementation((work, options) =>
    transaction(async (tx: Transaction) => {
      const result = await work(tx);
      await client.outside(() => step(++commits));
      return result;
    }, options),
  );
}
