// The transactions that only Holdfast is measured with. Each gets the key that its workload chose.
import type { KvClient, StandardSchema } from "../../../shared/client/client.ts";

export type Transact = (key: string, value: string) => Promise<unknown>;
export type TransactionName = keyof typeof TRANSACTIONS;

interface Note {
  readonly id: string;
  readonly author: string;
  readonly text: string;
}

/** The keys of each partition that `scan` and `tx.scan` read. */
export const RANGE_KEYS = 10;
const schema: StandardSchema<Note> = { "~standard": { version: 1, validate: (value) => ({ value: value as Note }) } };

/** Reads a range, and writes another key of its partition. */
function scanning(kv: KvClient, isChecked: boolean): Transact {
  return (key, value) =>
    kv.transaction(async (tx) => {
      const range = { prefix: `${key}~`, to: "total" };
      let count = 0;
      for await (const _key of isChecked ? tx.scan(range) : kv.outside(() => kv.scan(range))) count++;
      if (count !== RANGE_KEYS) throw new Error(`${key} has ${count} keys`);
      tx.put(`${key}~total`, value);
    });
}

export const TRANSACTIONS = {
  "get and put": (kv) => (key, value) => kv.transaction((tx) => tx.get(key).then(() => tx.put(key, value))),
  "put only": (kv) => (key, value) => kv.transaction((tx) => tx.put(key, value)),
  insert: (kv) => {
    const notes = kv.collection("notes", { schema, indexes: { byAuthor: { by: ["author"] } } });
    const prepared = notes.prepare();
    return (author, text) => prepared.then(() => notes.insert({ author, text }));
  },
  update: (kv) => {
    const notes = kv.collection("edited", { schema });
    const prepared = notes.prepare();
    let edits = 0;
    return async (id, text) => {
      await prepared;
      const author = `${process.pid} ${++edits}`;
      return (await notes.update(id, { author })) ?? (await notes.put({ id, author, text }));
    };
  },
  scan: (kv) => scanning(kv, false),
  "tx.scan": (kv) => scanning(kv, true),
} satisfies Readonly<Record<string, (kv: KvClient) => Transact>>;
