// Each client writes to its own shelf, under one prefix or two, and has live queries on all shelves.
// Every result and every error of a function is judged. When the writes have stopped, each query
// must become current.
import type { KvClient, Transaction } from "../../../../shared/client/client.ts";
import { isRetryable } from "../../../../shared/client/requests/retries/retry-transient.ts";
import { between, chance, pick, type Random } from "../../world/random.ts";
import { type Application, type ApplicationContext, sleep } from "../application.ts";
import { insist } from "../collections/library-calls.ts";
import { Judge } from "./judge.ts";
import { ask, drawOverlappingScans, drawQuestion, type Question, type Reading, scanUpToNow } from "./readings.ts";
import { buildIndex, itemsOf, Shelf } from "./shelf.ts";

const STEPS = 25;
const LAST_STEPS = 8;
/** Then single rows change, because a further write could make up for a missed one. */
const ROW_ROUNDS = 4;
const VIEWERS = 2;
const PREFIXES = [[""], [""], ["", "b/"], ["a/", "b/"]];
/** Until the faults have healed. A later reconnect would hide a missed change. */
const HEAL_MS = 3_000;
const POLL_MS = 250;
const MEET_MS = 50;
/** An expired key waits for the sweep. */
const POLLS_MAX = 160;

class Thrown extends Error {
  readonly readings: readonly Reading[];

  constructor(readings: readonly Reading[]) {
    super("the function has thrown");
    this.readings = readings;
  }
}

/** A client's part of the keys under one prefix. */
interface Room {
  readonly kv: KvClient;
  readonly own: Shelf;
  /** Of all clients. */
  readonly shelves: readonly Shelf[];
}

export class LiveQueries implements Application {
  readonly keys = [];
  violation: string | undefined;
  readonly #world: ApplicationContext["world"];
  readonly #wrongClocks: boolean;
  /** By prefix. The shelves of two prefixes have the same names. */
  readonly #shelves: ReadonlyMap<string, Shelf[]>;
  readonly #arrivals = new Map<string, number>();
  #clients = 0;

  constructor({ world, wrongClocks }: ApplicationContext) {
    this.#world = world;
    this.#wrongClocks = wrongClocks;
    this.#shelves = new Map(pick(world.stream("prefixes"), PREFIXES)!.map((prefix) => [prefix, []]));
  }

  begin(root: KvClient, number: number, random: Random): () => Promise<void> {
    const isFirst = ++this.#clients === 1;
    const rooms = [...this.#shelves].map(([prefix, shelves]): Room => {
      const own = new Shelf(`s${number}`);
      shelves.push(own);
      return { kv: prefix === "" ? root : root.prefix(prefix), own, shelves };
    });
    const pauseMsMax = pick(random, [0, 30, 200])!;
    const write = async (steps: number, isOfRow = false): Promise<void> => {
      for (let left = steps; left > 0; left--) {
        const { kv, own } = pick(random, rooms)!;
        await own.write(kv, random, isOfRow);
        await sleep(random() * pauseMsMax);
      }
    };
    return async () => {
      if (isFirst) for (const { kv } of rooms) await insist(() => itemsOf(kv).prepare());
      await this.#meet("prepared");
      const stop = new AbortController();
      const viewers = Array.from({ length: VIEWERS }, (_, at) =>
        this.#view(rooms[at % rooms.length]!, this.#world.stream(`viewer ${at} of ${number}`), stop.signal),
      );
      await Promise.all([write(STEPS), isFirst && chance(random, 0.4) && buildIndex(rooms[0]!.kv)]);
      await this.#meet("written");
      this.#world.areFaultsPaused = true;
      await sleep(HEAL_MS);
      for (let round = 0; round <= ROW_ROUNDS; round++) {
        await (round === 0 ? write(LAST_STEPS) : write(1, true));
        await this.#meet(`finished ${round}`);
        for (let polls = 0; !viewers.every(({ isCurrent }) => isCurrent()) && !this.violation; await sleep(POLL_MS))
          if (++polls === POLLS_MAX) this.violation = `W16: a live query of client ${number} stays out of date`;
        await this.#meet(`current ${round}`);
      }
      stop.abort();
      await Promise.all(viewers.map(({ ended }) => ended));
    };
  }

  async #meet(place: string): Promise<void> {
    this.#arrivals.set(place, (this.#arrivals.get(place) ?? 0) + 1);
    while (this.#arrivals.get(place)! < this.#clients) await sleep(MEET_MS);
  }

  /** After an error, it begins a new query. */
  #view(room: Room, random: Random, signal: AbortSignal): { ended: Promise<void>; isCurrent: () => boolean } {
    const judge = new Judge(room.shelves, this.#wrongClocks);
    const { read, everyMs } = drawQuery(room, random);
    const loopMs = pick(random, [0, 0, 300])!;
    let last: readonly Reading[] | undefined;
    const got = (readings: readonly Reading[]): void => {
      this.violation ??= judge.check(readings);
      last = readings;
    };
    const follow = async (): Promise<void> => {
      let before: string | undefined;
      try {
        for await (const readings of room.kv.watchQuery(read, { signal, everyMs })) {
          if (JSON.stringify(readings) === before) this.violation ??= `W16: a result is repeated: ${before}`;
          before = JSON.stringify(readings);
          got(readings);
          await sleep(loopMs);
        }
      } catch (error) {
        if (error instanceof Thrown) got(error.readings);
        else if (before !== undefined || !isRetryable(error))
          this.violation ??= `W16: a loop ends with ${String(error)}`;
      }
    };
    const followAll = async (): Promise<void> => {
      while (!signal.aborted) await follow().then(() => sleep(random() * 500, signal));
    };
    return { ended: followAll(), isCurrent: () => last !== undefined && judge.isCurrent(last) };
  }
}

interface Query {
  readonly read: (tx: Transaction) => Promise<Reading[]>;
  readonly everyMs?: number;
}

function drawQuery({ kv, shelves }: Room, random: Random): Query {
  const names = shelves.map(({ name }) => name);
  const [kind, shelf] = [pick(random, ["branching", "branching", "overlapping", "timed"]), pick(random, names)!];
  if (kind === "overlapping") {
    const scans = drawOverlappingScans(random, shelf);
    return { read: (tx) => Promise.all(scans.map((question) => ask(kv, tx, question))) };
  }
  const read = drawBranching(kv, names, random);
  if (kind === "branching") return { read };
  const reverse = chance(random, 0.5);
  return {
    read: async (tx) => [await ask(kv, tx, scanUpToNow(shelf, reverse)), ...(await read(tx))],
    everyMs: pick(random, [200, 1_000])!,
  };
}

/** What it has seen decides what it reads next, so its runs keep meeting new keys. */
function drawBranching(kv: KvClient, shelves: readonly string[], random: Random): Query["read"] {
  const questions = (length: number): Question[] => Array.from({ length }, () => drawQuestion(random, shelves));
  const first = questions(between(random, 1, 6));
  const branches = Array.from({ length: between(random, 1, 6) }, () => questions(between(random, 1, 4)));
  const [thinkMs, mayThrow] = [pick(random, [0, 0, 20, 150])!, chance(random, 0.25)];
  return async (tx) => {
    const readings = await Promise.all(first.map((question) => ask(kv, tx, question)));
    for (const question of branches[sumOf(readings) % branches.length]!) {
      await sleep(thinkMs);
      readings.push(await ask(kv, tx, question));
    }
    if (mayThrow && sumOf(readings) % 4 === 0) throw new Thrown(readings);
    return readings;
  };
}

function sumOf(readings: readonly Reading[]): number {
  return Buffer.from(readings.map(({ seen }) => seen).join()).reduce((sum, byte) => sum + byte, 0);
}
