// Program order among one client's operations on the same key.

import { expect, test } from "vitest";
import type { FailedEnd, Place } from "../../../../../shared/client/requests/queues/per-key-ordering.ts";
import { KeyOrder } from "../../../../../shared/client/requests/queues/per-key-ordering.ts";
import { seededRandom } from "../../../../support/random.ts";
import { SEED } from "../../../../support/seed.ts";

const write = true;
const read = false;
const one = { name: "connection 1" };
const two = { name: "connection 2" };

test("operations on one key follow each other on one connection without waiting for answers", () => {
  const order = new KeyOrder();
  const [a, b] = [order.enter("k", write), order.enter("k", write)];
  expect(b.maySend(one)).toBe(false); // the first is not sent yet
  a.sent(one);
  expect([b.maySend(one), b.maySend(two)]).toEqual([true, false]);
});

test("operations on other keys never wait, and reads do not wait for reads", () => {
  const order = new KeyOrder();
  const [a, b, c] = [order.enter("k", read), order.enter("k", read), order.enter("other", write)];
  expect([a, b, c].map((place) => place.maySend(one))).toEqual([true, true, true]);
});

test("a read that takes another connection waits until earlier writes are settled", () => {
  const order = new KeyOrder();
  const [a, b, c] = [order.enter("k", write), order.enter("k", write), order.enter("k", read)];
  for (const place of [a, b, c]) {
    expect(place.maySend(one)).toBe(true);
    place.sent(one);
  }
  const d = order.enter("k", read);
  expect(d.maySend(two)).toBe(false);
  for (const place of [a, b]) place.leave("effect");
  expect(d.maySend(two)).toBe(true);
});

test("a write waits for the answer to an earlier read, unless the leader is in this process", () => {
  const maySend = [one, { isLocal: true }].map((connection) => {
    const order = new KeyOrder();
    order.enter("k", read).sent(connection);
    return order.enter("k", write).maySend(connection);
  });
  expect(maySend).toEqual([false, true]);
});

test("the ninth running write of a key does not wait for a read", () => {
  const maySend = [7, 8].map((running) => {
    const order = new KeyOrder();
    for (let sent = 0; sent < running; sent++) order.enter("k", write).sent(one);
    order.enter("k", read).sent(one);
    return order.enter("k", write).maySend(one);
  });
  expect(maySend).toEqual([false, true]);
});

test("a write is retried only when no later one is in flight", () => {
  const order = new KeyOrder();
  const [a, b] = [order.enter("k", write), order.enter("k", write)];
  a.sent(one);
  b.sent(one);
  a.returned();
  expect(a.maySend(one)).toBe(false);
  b.returned();
  expect([a.maySend(one), b.maySend(one)]).toEqual([true, false]);
});

test("a later operation only overtakes if it had an effect, and a read does not overtake a read", () => {
  const order = new KeyOrder();
  const [a, b, c, d] = [
    order.enter("k", write),
    order.enter("k", read),
    order.enter("k", read),
    order.enter("k", write),
  ];
  d.leave("none");
  expect([a, b, c].map(({ overtaken }) => overtaken)).toEqual([false, false, false]);
  c.leave("effect");
  expect([a, b].map(({ overtaken }) => overtaken)).toEqual([true, false]);
});

/**
 * What is overtaken when an operation and a write behind it were sent together, and both failed.
 */
function overtaken(writes: boolean, end: FailedEnd, later: FailedEnd): boolean {
  const order = new KeyOrder();
  const [first, second] = [order.enter("k", writes), order.enter("k", write)];
  for (const place of [first, second]) place.sent(one);
  first.returned(end);
  second.returned(later);
  return first.overtaken;
}

test.each([
  // A read that is sent again would return the later write.
  ["lost", read, true],
  ["refused", read, true],
  ["turned away", read, false],
  // A write that is sent again would undo it, unless the leader checks for the first attempt.
  ["lost", write, false],
  ["refused", write, true],
  ["turned away", write, false],
] as const)("a %s operation (write: %s) is overtaken by a later write that was lost: %s", (end, writes, expected) => {
  expect(overtaken(writes, end, "lost")).toBe(expected);
  expect(overtaken(writes, end, "refused")).toBe(false);
});

test("a transaction that was lost is not sent again behind a later write that was lost", () => {
  const order = new KeyOrder();
  const change = (key: string): { readonly op: "put"; readonly key: string; readonly value: string } => ({
    op: "put",
    key,
    value: "1",
  });
  const transaction = order.enterAll({ checks: [], changes: [change("k"), change("l")] });
  const put = order.enter("k", write);
  for (const place of [transaction, put]) place.sent(one);
  for (const place of [transaction, put]) place.returned("lost");
  expect([transaction.overtaken, put.overtaken]).toEqual([true, false]);
});

test("a write that was lost once is never overtaken by a lost one, whatever its retry is refused with", () => {
  const order = new KeyOrder();
  const [first, second] = [order.enter("k", write), order.enter("k", write)];
  for (const place of [first, second]) place.sent(one);
  for (const place of [first, second]) place.returned("lost");
  first.sent(two);
  first.returned("refused");
  expect(first.overtaken).toBe(false);
});

test("a key without operations is evicted", () => {
  const order = new KeyOrder();
  const places = [order.enter("k", write), order.enter("k", read), order.enter("l", write)];
  expect(order.size).toBe(2);
  for (const place of places) place.leave("effect");
  expect(order.size).toBe(0);
});

test("a hundred thousand operations on one key take no longer than on many keys", () => {
  // If each one checked all the others, this would take a minute.
  for (const writes of [write, read]) {
    const order = new KeyOrder();
    const places = Array.from({ length: 100_000 }, () => order.enter("k", writes));
    const sendAll = (): boolean =>
      places.every((place) => {
        const mayGo = place.maySend(one);
        place.sent(one);
        return mayGo;
      });
    expect(sendAll()).toBe(true);
    for (const place of places) place.returned(); // the connection was lost
    expect(sendAll()).toBe(true);
    for (const place of places) place.leave("effect");
    expect(order.size).toBe(0);
  }
});

/** Sends an operation as the client does: now, or as soon as its place allows it. */
function run(place: Place, via: object, sent: () => void): void {
  if (place.maySend(via)) {
    sent();
    place.sent(via); // this may start the next operation at once
  } else place.onChange(() => run(place, via, sent));
}

test("with random answers, no operation waits for ever, and writes are sent in order", () => {
  const random = seededRandom(SEED);
  for (let round = 0; round < 300; round++) {
    const order = new KeyOrder();
    const sentWrites: number[] = [];
    const pending = new Set<Place>();
    const count = 1 + Math.floor(random() * 12);
    const connections = [one, two];
    for (let n = 0; n < count; n++) {
      const writes = random() < 0.6;
      const place = order.enter("k", writes);
      run(place, connections[Math.floor(random() * 2)] as object, () => {
        pending.add(place);
        if (writes) sentWrites.push(n);
      });
      // Some of the operations in flight are answered in between.
      for (const settled of pending) if (random() < 0.3 && pending.delete(settled)) settled.leave("effect");
    }
    for (let iterations = 0; order.size > 0; iterations++) {
      expect(iterations, `stuck, seed ${SEED} round ${round}`).toBeLessThan(100);
      for (const settled of pending) if (pending.delete(settled)) settled.leave("effect");
    }
    expect(sentWrites, `seed ${SEED} round ${round}`).toEqual(sentWrites.toSorted((a, b) => a - b));
  }
});
