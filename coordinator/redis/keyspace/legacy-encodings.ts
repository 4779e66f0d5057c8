// Reads two string encodings that earlier releases stored in place of collections, when they
// emulated the scripts of these libraries. The next write stores a real collection.
//
// - A Symfony lock is a sorted set whose scores are the holders' expiry times. The string lists,
//   for each holder, how many ms before the key it expires.
// - A Laravel throttle is a hash with `start`, `end` and `count`. The string is the count.
import type { Args } from "../arguments.ts";
import { binaryOf } from "../resp.ts";
import type { Item, Type, Value } from "./values.ts";

const LOCK = /^lock(?: \d+:\S*)+$/;
const THROTTLE = /^\d{1,15}$/;
const FIELDS = ["start", "end", "count"];

/**
 * The collection of this type that a string encodes. Undefined for an ordinary string.
 * @param names The fields that the command names. Other commands see a throttle as a string.
 */
export function legacyCollection({ value, expiresAt }: Item, type: Type, names: Args = []): Value | undefined {
  if (expiresAt === undefined || typeof value !== "string") return undefined;
  if (type === "zset" && LOCK.test(value)) return holdersIn(value, Number(expiresAt));
  const isThrottle = type === "hash" && names.length > 0 && names.every((name) => FIELDS.includes(name));
  if (!isThrottle || !THROTTLE.test(value)) return undefined;
  const end = String(Math.floor(Number(expiresAt) / 1_000));
  return new Map(Object.entries({ start: "0", end, count: value }));
}

function holdersIn(lock: string, endMs: number): Map<string, number> {
  const holders = lock.split(" ").slice(1);
  return new Map(
    holders.map((each) => {
      const [earlierMs = "", owner = ""] = each.split(/:(.*)/s);
      return [binaryOf(decodeURIComponent(owner)), endMs - Number(earlierMs)];
    }),
  );
}
