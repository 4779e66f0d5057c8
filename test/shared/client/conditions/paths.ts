// Tries each condition on each path of a write. The leader decides by the condition whether it
// reads the key at all, and whether it fetches a large value, so a path can ignore one silently.
import { expect, test } from "vitest";
import {
  attempt,
  type Entry,
  type KvClient,
  type PutOptions,
  type Transaction,
} from "../../../../shared/client/client.ts";
import { ATOMIC_FIELDS, type Condition, CONDITIONS } from "../../../../shared/protocol/atomic.ts";

type ConditionalOption = Extract<keyof PutOptions, `if${string}`>;

interface Example {
  readonly wanted: (stored: Entry | null) => unknown;
  readonly holds: "if present" | "if absent" | "never";
}

/** A new condition, in the list or in the options, does not compile without an example. */
export const EXAMPLES: Readonly<Record<Condition | ConditionalOption, [Example, ...Example[]]>> = {
  ifVersion: [
    { wanted: (stored) => stored?.version ?? "1.1", holds: "if present" },
    { wanted: () => "1.999999999", holds: "never" },
    { wanted: () => null, holds: "if absent" },
  ],
  ifValue: [
    { wanted: (stored) => stored?.text() ?? "", holds: "if present" },
    { wanted: () => "", holds: "never" },
  ],
  ifAbsent: [{ wanted: () => true, holds: "if absent" }],
  ifPresent: [{ wanted: () => true, holds: "if present" }],
};

export const KEY = "key";
const NEW = "2";
const STORED = [undefined, "1", "large".repeat(14_000)];

type Path = (kv: KvClient, options: object) => Promise<unknown>;

async function only(results: Promise<PromiseSettledResult<unknown>[]>): Promise<void> {
  for (const result of await results) if (result.status === "rejected") throw result.reason;
}

/** A condition that does not hold is no conflict, so the function runs once. */
function once(kv: KvClient, write: (tx: Transaction) => void): Promise<void> {
  let runs = 0;
  return kv.transaction((tx) => {
    expect(++runs).toBe(1);
    write(tx);
  });
}

export const PATHS: Readonly<Record<"put" | "delete", Readonly<Record<string, Path>>>> = {
  put: {
    put: (kv, options) => kv.put(KEY, NEW, options),
    "put with inherited options": (kv, options) => kv.put(KEY, NEW, Object.create(options) as object),
    putJson: (kv, options) => kv.putJson(KEY, Number(NEW), options),
    putMany: (kv, options) => only(kv.putMany([[KEY, NEW]], options)),
    "atomic.put": (kv, options) => kv.atomic().put(KEY, NEW, options).commit(),
    "atomic.putJson": (kv, options) => kv.atomic().put("other", "").putJson(KEY, Number(NEW), options).commit(),
    "atomic.put with a message": (kv, options) => kv.atomic().add(kv.stream("log"), 1).put(KEY, NEW, options).commit(),
    "tx.put": (kv, options) => once(kv, (tx) => tx.put(KEY, NEW, options)),
    "tx.putJson": (kv, options) => once(kv, (tx) => tx.putJson(KEY, Number(NEW), options)),
  },
  delete: {
    delete: (kv, options) => kv.delete(KEY, options),
    "delete without found": (kv, options) => kv.delete(KEY, { ...options, found: false }),
    deleteMany: (kv, options) => only(kv.deleteMany([KEY], options)),
    "atomic.delete": (kv, options) => kv.atomic().delete(KEY, options).commit(),
    "atomic.delete beside a put": (kv, options) => kv.atomic().put("other", "").delete(KEY, options).commit(),
    "tx.delete": (kv, options) => once(kv, (tx) => tx.delete(KEY, options)),
  },
};

/** @param fresh Returns a client without keys. */
export function testConditions(fresh: () => KvClient): void {
  for (const op of ["put", "delete"] as const) {
    const conditions = CONDITIONS.filter((name) => (ATOMIC_FIELDS[op] as readonly string[]).includes(name));
    for (const [name, path] of Object.entries(PATHS[op]))
      test.each(conditions)(`${name} obeys %s`, async (condition) => {
        const tries = EXAMPLES[condition].flatMap((example) => STORED.map((text) => ({ ...example, text })));
        for (const { wanted, holds, text } of tries) {
          const kv = fresh();
          if (text !== undefined) await kv.put(KEY, text);
          const before = await kv.get(KEY);
          const result = await attempt(path(kv, { [condition]: wanted(before) }));
          const after = await kv.get(KEY);
          const label = `it holds ${holds}, and the value has ${text?.length ?? "no"} characters`;
          expect(result.ok, label).toBe(holds === (before ? "if present" : "if absent"));
          if (result.ok) expect(after?.text(), label).toBe(op === "put" ? NEW : undefined);
          else
            expect([after?.version, result.error.details["version"]], label).toEqual([
              before?.version,
              before?.version,
            ]);
        }
      });
  }
}
