import fc from "fast-check";
import { expect, test } from "vitest";
import { Reservations } from "../../../../coordinator/core/transactions/reservations.ts";
import { RESERVATION_MS, RESERVATIONS_BYTES_MAX } from "../../../../shared/limits.ts";

const request = (names: readonly string[], count: number) =>
  ({ id: 1, op: "reserve", prefix: "q~", names, count }) as const;

test("a name has one owner for RESERVATION_MS, and is free again within three times that", () => {
  const step = fc.record({
    client: fc.nat(2),
    names: fc.subarray(["a", "b", "c", "d"]),
    count: fc.integer({ min: 1, max: 4 }),
    afterMs: fc.nat(RESERVATION_MS),
  });
  const property = fc.property(fc.array(step, { size: "medium" }), (steps) => {
    const reservations = new Reservations();
    const owners = new Map<string, { client: number; at: number }>();
    let now = 0;
    for (const { client, names, count, afterMs } of steps) {
      now += afterMs;
      const { granted } = reservations.reserve(client, request(names, count), now);
      expect(granted.length).toBeLessThanOrEqual(count);
      const decided = granted.length < count ? names : names.slice(0, (granted.at(-1) ?? 0) + 1);
      for (const [index, name] of decided.entries()) {
        const owner = owners.get(name);
        const heldMs = owner && owner.client !== client ? now - owner.at : Infinity;
        const isGranted = granted.includes(index);
        expect(isGranted ? heldMs >= RESERVATION_MS : heldMs < 3 * RESERVATION_MS).toBe(true);
        if (isGranted) owners.set(name, { client, at: now });
      }
    }
  });
  fc.assert(property);
});

test("at the memory limit, the oldest reservations end", () => {
  const reservations = new Reservations();
  reservations.reserve(1, request(["first"], 1), 0);
  for (let bytes = 0; bytes < RESERVATIONS_BYTES_MAX; bytes += 1_000)
    reservations.reserve(1, request([String(bytes).padEnd(1_000)], 1), 0);
  reservations.reserve(1, request(["last"], 1), 0);
  expect(reservations.reserve(2, request(["first", "last"], 2), 0).granted).toEqual([0]);
});
