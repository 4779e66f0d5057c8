// One store of each kind for the tests of a suite, and a way to race a transaction.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterAll, beforeAll } from "vitest";
import { open } from "../../../../coordinator/embedded/embedded.ts";
import { connect, type KvClient, type Transaction } from "../../../../shared/client/client.ts";
import { outside } from "../../../../shared/client/context/function-run.ts";
import { ADMIN, TeamCluster } from "../../../applications/team-cluster.ts";
import { PATIENT } from "../../../support/patient.ts";

export const STORES = ["open", "a shared store", "a cluster", "an application's token"] as const;

/** @returns a function that gives a client with a new prefix of eight bytes */
export function useStore(kind: (typeof STORES)[number]): () => KvClient {
  let folder: string;
  let owner: KvClient | TeamCluster;
  let kv: KvClient;
  let prefixes = 1_000_000;
  beforeAll(async () => {
    folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-ranges-"));
    if (kind === "open" || kind === "a shared store") {
      owner = await open(folder, { ...PATIENT, shared: kind !== "open" });
      kv = kind === "open" ? owner : await connect(folder, PATIENT);
      return;
    }
    owner = await TeamCluster.start(["A", "B", "C"]);
    kv = await owner.connect(kind === "a cluster" ? ADMIN : await owner.addApp("shop"));
  });
  afterAll(async () => {
    await kv.close();
    await owner.close();
    fs.rmSync(folder, { recursive: true });
  });
  return () => kv.prefix(`${prefixes++}:`);
}

/** How often a transaction runs, if `write` comes between its first read and its commit. */
export async function runsBeside(
  kv: KvClient,
  read: (tx: Transaction) => Promise<unknown>,
  write?: () => Promise<unknown>,
): Promise<number> {
  let runs = 0;
  await kv.transaction(async (tx) => {
    await read(tx);
    if (++runs === 1 && write) await outside(write);
    tx.put("result", "1");
  });
  return runs;
}

export function numbers(length: number): number[] {
  return Array.from({ length }, (_, index) => index);
}
