// Reads the unique entries that `find` only guesses. In a transaction, each read is a checked key,
// and those are limited. So after the first guesses, only entries that exist are read through it.
import { NO_OPTIONS } from "../options.ts";
import type { Client } from "./client.ts";
import { PlainView, type Value, type View } from "./views.ts";

const CHECKED_GUESSES_MAX = 32;

interface Known {
  guesses: number;
  /** What the transaction has guessed or written, and so reads at no further cost. */
  readonly keys: Set<string>;
}

const KNOWN = new WeakMap<View, Known>();

function knownTo(view: View): Known {
  const known = KNOWN.get(view) ?? { guesses: 0, keys: new Set() };
  KNOWN.set(view, known);
  return known;
}

export function noteUniqueEntry(view: View, key: string): void {
  knownTo(view).keys.add(key);
}

export async function readGuess(client: Client, view: View, key: string): Promise<Value | undefined> {
  if (view instanceof PlainView) return await view.get(key);
  const known = knownTo(view);
  const isChecked = known.keys.has(key) || known.guesses++ < CHECKED_GUESSES_MAX;
  if (!isChecked && !(await new PlainView(client, NO_OPTIONS).get(key))) return undefined;
  known.keys.add(key);
  return await view.get(key);
}
