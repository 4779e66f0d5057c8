// Chooses the operations of a workload. The choice is seeded, so that every store gets the same
// ones.
import type { Caller } from "./caller.ts";
import { keyChooser, valueOf, type Workload } from "./workload.ts";

/** Sends the next operation. */
export type Issuer = (caller: Caller) => Promise<unknown>;

const MIXED_95_PUTS = 20;
const MIXED_50_PUTS = 2;

export function issuerOf(asked: Workload, seed: number): Issuer {
  const { work } = asked;
  const key = keyChooser(asked, seed);
  const value = valueOf(asked.valueBytes, asked.character);
  const putOneIn = (puts: number): Issuer => {
    let turn = 0;
    return (caller) => (turn++ % puts === 0 ? caller.put(key(), value) : caller.get(key()));
  };
  switch (work) {
    case "put":
      return (caller) => caller.put(key(), value);
    case "get":
      return (caller) => caller.get(key());
    case "mixed-95":
      return putOneIn(MIXED_95_PUTS);
    case "mixed-50":
      return putOneIn(MIXED_50_PUTS);
    case "replace":
      return (caller) => caller.replace(key(), value);
    case "increment":
      return (caller) => caller.increment(`counter:${key()}`); // the plain keys hold text
    case "get and put":
    case "put only":
    case "insert":
    case "update":
    case "scan":
    case "tx.scan":
      return (caller) => caller.transact(work, key(), value);
  }
}
