// Measures live queries on `open`, while ten writers move money between the accounts that they
// read: how old a result is, whether one is torn, and what the viewers cost the writers.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { open } from "../../coordinator/embedded/embedded.ts";
import type { KvClient, Transaction } from "../../shared/client/client.ts";
import { medianOf } from "./report/average.ts";
import { mustBeZero, OURS, ratioOfRounds, type Single } from "./report/figures.ts";

const WRITERS = 10;
const ACCOUNTS = Array.from({ length: 2 * WRITERS }, (_, number) => `account:${number}`);
const VIEWERS = 200;
const ROUNDS = 4;
const TURN_MS = 2_000;

interface Turn {
  readonly viewers: number;
  /** Of all writers together. */
  readonly writesPerSecond: number;
}

interface Measured {
  readonly rate: number;
  /** From the call of a write until the first viewer has a result with it. */
  readonly delayMs: number;
  readonly torn: number;
}

export async function liveQueries(note: (line: string) => void): Promise<Single[]> {
  const turns: readonly Turn[] = [
    { viewers: 1, writesPerSecond: 50 },
    { viewers: 1, writesPerSecond: 500 },
    { viewers: 0, writesPerSecond: Infinity },
    { viewers: VIEWERS, writesPerSecond: Infinity },
  ];
  const measured = turns.map((): Measured[] => []);
  for (let round = 0; round < ROUNDS; round++) {
    note(`live queries · round ${round + 1} of ${ROUNDS} …`);
    const order = [...turns.entries()];
    for (const [at, turn] of round % 2 === 0 ? order : order.reverse()) measured[at]?.push(await onNewStore(turn));
  }
  const [slow = [], fast = [], alone = [], watched = []] = measured;
  const delayOf = (all: readonly Measured[]): number => Math.round(medianOf(all.map(({ delayMs }) => delayMs)));
  const ratesOf = (all: readonly Measured[]): number[] => all.map(({ rate }) => rate);
  const torn = measured.flat().reduce((sum, one) => sum + one.torn, 0);
  const name = `${OURS}: live queries`;
  return [
    { name: `${name}, median delay at 50 writes a second`, value: delayOf(slow), unit: "ms" },
    { name: `${name}, median delay at 500 writes a second`, value: delayOf(fast), unit: "ms" },
    { name: `${name}, writes without a viewer`, value: Math.round(medianOf(ratesOf(alone))), unit: "/s" },
    ratioOfRounds(`${name}, writes with ${VIEWERS} viewers, compared with that`, ratesOf(watched), ratesOf(alone)),
    mustBeZero(`${name}, torn results`, torn, "results"),
  ];
}

async function onNewStore(turn: Turn): Promise<Measured> {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-live-"));
  try {
    await using kv = await open(folder);
    return await measure(kv, turn);
  } finally {
    fs.rmSync(folder, { recursive: true });
  }
}

async function readBalances(tx: Transaction): Promise<number[]> {
  return await Promise.all(ACCOUNTS.map(async (key) => Number((await tx.get(key))?.text() ?? 0)));
}

/** Writer n moves 1 from account 2n + 1 to account 2n, so that balance counts its writes. */
async function measure(kv: KvClient, { viewers, writesPerSecond }: Turn): Promise<Measured> {
  const calledAtMs = Array.from({ length: WRITERS }, (): number[] => []);
  const shown = calledAtMs.map(() => 0);
  const delaysMs: number[] = [];
  let torn = 0;
  const stop = new AbortController();
  const view = async (_: unknown, viewer: number): Promise<void> => {
    for await (const balances of kv.watchQuery(readBalances, { signal: stop.signal })) {
      if (balances.reduce((sum, one) => sum + one) !== 0) torn++;
      for (const [writer, times] of viewer === 0 ? calledAtMs.entries() : []) {
        for (const atMs of times.slice(shown[writer], balances[2 * writer])) delaysMs.push(performance.now() - atMs);
        shown[writer] = balances[2 * writer] ?? 0;
      }
    }
  };
  const write = async (times: number[], writer: number): Promise<void> => {
    const [to = "", from = ""] = ACCOUNTS.slice(2 * writer);
    const periodMs = (1_000 * WRITERS) / writesPerSecond;
    for (let atMs = performance.now() + (writer * periodMs) / WRITERS; !stop.signal.aborted; atMs += periodMs) {
      if (atMs > performance.now()) await sleep(atMs - performance.now());
      times.push(performance.now());
      await kv.atomic().increment(to, 1).increment(from, -1).commit();
    }
  };
  const running = Promise.all([...Array.from({ length: viewers }, view), ...calledAtMs.map(write)]);
  await sleep(TURN_MS);
  stop.abort();
  await running;
  return { rate: (1_000 * calledAtMs.flat().length) / TURN_MS, delayMs: medianOf(delaysMs), torn };
}
