// Seeded pseudo-random numbers, so that a simulation can be replayed.
//
// Each link, disk, client and fault has a stream of its own, derived from the seed and its name. So
// one more message shifts only the delays of its link, and not the rest of the run.
import { hash } from "node:crypto";

export type Random = () => number;

/** Numbers in [0, 1), by xorshift32. The same on every machine. */
export function seeded(seed: number): Random {
  let state = (Math.imul(seed, 0x9e37_79b1) ^ 0x85eb_ca6b) >>> 0 || 1;
  const next = (): number => {
    state ^= state << 13;
    state >>>= 0;
    state ^= state >>> 17;
    state ^= state << 5;
    state >>>= 0;
    return state / 2 ** 32;
  };
  for (let count = 0; count < 8; count++) next();
  return next;
}

/** Returns the stream of a name. A later call with the same name continues that stream. */
export type Streams = (name: string) => Random;

export function streamsOf(seed: number): Streams {
  const streams = new Map<string, Random>();
  return (name) => {
    const stream = streams.get(name) ?? seeded(hash("sha256", `${seed}:${name}`, "buffer").readUInt32LE());
    streams.set(name, stream);
    return stream;
  };
}

export function chance(random: Random, probability: number): boolean {
  return random() < probability;
}

/** An integer from `from` to `to`, both included. */
export function between(random: Random, from: number, to: number): number {
  return from + Math.floor(random() * (to - from + 1));
}

export function pick<T>(random: Random, items: readonly [T, ...T[]]): T;
export function pick<T>(random: Random, items: readonly T[]): T | undefined;
export function pick<T>(random: Random, items: readonly T[]): T | undefined {
  return items[Math.floor(random() * items.length)];
}

export function uuid(random: Random): string {
  const digits = Array.from({ length: 32 }, () => Math.floor(random() * 16).toString(16)).join("");
  return [digits.slice(0, 8), digits.slice(8, 12), digits.slice(12, 16), digits.slice(16, 20), digits.slice(20)].join(
    "-",
  );
}
