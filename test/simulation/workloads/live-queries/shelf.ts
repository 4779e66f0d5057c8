// The keys and records of one writer, and their true history. The writer repeats each step until it
// is confirmed. So its shelf goes through known states, each of which began within a known
// interval.
import type { KvClient, StandardSchema, Transaction } from "../../../../shared/client/client.ts";
import { monotonicMs } from "../../../../shared/process/clock.ts";
import { between, chance, pick, type Random } from "../../world/random.ts";
import { insist } from "../collections/library-calls.ts";

/** In three folders, so that a query needs several feeds. */
export const KEYS = ["a:0", "a:1", "a:2", "b/0", "b/1", "c"];
export const ROWS = Array.from({ length: 8 }, (_, number) => `rows:~${number}`);
export const RECORDS = Array.from({ length: 5 }, (_, number) => `record ${number}`);
export const GROUPS = ["even", "odd"];
/** One commit writes them all, with one expiry. */
export const EXPIRING = ["a:expiring", "b/expiring", "record expiring"];

/** The number of the step that has written each key or record. */
export type Contents = ReadonlyMap<string, number>;

export interface Step {
  readonly contents: Contents;
  readonly begunAtMs: number;
  confirmedAtMs: number;
}

interface Item {
  readonly id: string;
  readonly group: string;
  readonly step: number;
}

const schema: StandardSchema<Item> = { "~standard": { version: 1, validate: (value) => ({ value: value as Item }) } };
const BY_GROUP = { group: { by: ["group"] } } as const;

export function itemsOf(kv: KvClient) {
  return kv.collection("items", { schema, indexes: BY_GROUP });
}

/** Builds a further index, and drops it again. */
export async function buildIndex(kv: KvClient): Promise<void> {
  const indexes = { ...BY_GROUP, step: { sort: ["step"] } } as const;
  await insist(() => kv.collection("items", { schema, indexes }).prepare());
  await insist(() => itemsOf(kv).prune());
}

export function groupOf(step: number): string {
  return GROUPS[step % GROUPS.length]!;
}

export function isRecord(name: string): boolean {
  return name.startsWith("record");
}

export class Shelf {
  readonly steps: Step[] = [{ contents: new Map(), begunAtMs: -Infinity, confirmedAtMs: -Infinity }];
  /** Also its tenant. Its keys begin with it. */
  readonly name: string;

  constructor(name: string) {
    this.name = name;
  }

  /** @param isOfRow It writes one row, which only a query that follows that row notices. */
  async write(kv: KvClient, random: Random, isOfRow = false): Promise<void> {
    const number = this.steps.length;
    const kind = isOfRow ? "plain" : pick(random, ["plain", "plain", "plain", "commit", "commit", "expiring"]);
    const draw = (names: readonly string[]): [string, boolean] => [pick(random, names)!, chance(random, 0.65)];
    const changes = new Map(
      kind === "expiring"
        ? EXPIRING.map((name) => [name, true])
        : kind === "plain"
          ? [draw(isOfRow ? ROWS : [...KEYS, ...ROWS])]
          : [KEYS, KEYS, ROWS, RECORDS].map(draw),
    );
    const expiry = kind === "expiring" ? { ttlMs: between(random, 50, pick(random, [800, 800, 3_000])!) } : {};
    const contents = new Map(this.steps.at(-1)!.contents);
    for (const [name, isPut] of changes) void (isPut ? contents.set(name, number) : contents.delete(name));
    const step = { contents, begunAtMs: monotonicMs(), confirmedAtMs: Infinity };
    this.steps.push(step);

    const apply = async (tx?: Transaction): Promise<void> => {
      const [items, target] = [itemsOf(kv).tenant(this.name), tx ?? kv];
      for (const [id, isPut] of changes)
        if (!isRecord(id))
          await (isPut ? target.put(this.name + id, `${number}`, expiry) : target.delete(this.name + id));
        else if (isPut) await items.put({ id, group: groupOf(number), step: number }, { tx, ...expiry });
        else await items.delete(id, { tx });
    };
    await insist(() => (kind === "plain" ? apply() : kv.transaction(apply)));
    step.confirmedAtMs = monotonicMs();
  }
}
