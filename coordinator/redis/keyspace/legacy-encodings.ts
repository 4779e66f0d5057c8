// Two forms in which earlier versions have stored what Redis has in collections. They knew the
// scripts of these libraries, and ran no others. The next write stores a collection.
//
// - Symfony's locks are sorted sets: the score of each holder is the time at which it loses the
//   lock. Here, a text lists for each holder how many ms earlier than the key its time is over.
// - Laravel's throttles are hashes with `start`, `end` and `count`. Here, they are counters.
import type { Words } from "../arguments.ts";
import { binaryOf } from "../resp.ts";
import type { Item, Type, Value } from "./values.ts";

const LOCK = /^lock(?: \d+:\S*)+$/;
const THROTTLE = /^\d{1,15}$/;
const FIELDS = ["start", "end", "count"];

/**
 * The collection of this type that a string stands for. Undefined if it is a string.
 * @param names The fields that a command asks for. All others take a throttle for what it is.
 */
export function oldForm({ value, expiresAt }: Item, type: Type, names: Words = []): Value | undefined {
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
