import { expect, test } from "vitest";
import { TransitTime } from "../../../../coordinator/core/requests/transit-time.ts";

test("the delay of a request is measured against the fastest one", () => {
  const transit = new TransitTime();
  expect(transit.measure(5_000, 100)).toBe(0); // the clocks have nothing in common
  expect(transit.measure(6_000, 1_400)).toBeCloseTo(300, -1);
  expect(transit.measure(6_500, 1_600)).toBeCloseTo(0, 0);
});

test("if the clocks drift apart, requests do not look delayed", () => {
  const transit = new TransitTime();
  transit.measure(0, 0);
  const day = 86_400_000;
  for (let sentAt = 0; sentAt <= day; sentAt += 60_000)
    expect(transit.measure(sentAt, sentAt * 1.000_1)).toBeLessThan(1);
});
