// The leader's queues for locks (U5), on a clock that the test moves.
import { expect, test } from "vitest";
import { LockQueues } from "../../../../coordinator/core/requests/lock-queues.ts";
import { LOCK_POLL_MS, LOCK_QUEUES_BYTES_MAX } from "../../../../shared/limits.ts";
import { Timers } from "../../../../shared/timers.ts";
import { permutations } from "../../../models/subsets.ts";

/** Waiter n is on connection n, and has the name `n`. */
function bench() {
  const timers = new Timers(0);
  const answers: string[] = [];
  const answer = (client: number, _id: number, body: object): void =>
    void answers.push(`${client} ${(body as { isFirst: boolean }).isFirst ? "tries" : "waits"}`);
  const queues = new LockQueues(timers, { answer });
  const wait = (client: number, waitMs = LOCK_POLL_MS, key = "job"): void =>
    queues.wait(client, { id: 0, op: "waitlock", key, waiter: String(client), waitMs });
  const pass = (ms: number): void => {
    for (const end = timers.now + ms; timers.now < end;) timers.advance(timers.now + 10);
  };
  return { queues, wait, pass, told: () => answers.splice(0) };
}

test("a release wakes only the first waiter, at once, and its last holder queues behind the others", () => {
  const { queues, wait, told } = bench();
  for (const client of [1, 2, 3]) wait(client);
  expect(told()).toEqual(["1 tries"]);
  for (const [holder, next] of [
    [1, 2],
    [2, 3],
    [3, 1],
  ] as const) {
    queues.written("job", String(holder));
    expect(told()).toEqual([]);
    queues.written("job", null);
    wait(holder, 0);
    wait(holder);
    expect(told()).toEqual([`${next} tries`, `${holder} waits`]);
  }
});

test("a release between a failed attempt and the next request is not missed", () => {
  const { queues, wait, told } = bench();
  wait(1);
  queues.written("job", null);
  wait(1);
  wait(1);
  expect(told()).toEqual(["1 tries", "1 tries"]);
});

test("the first waiter tries now and then, because the lease may have expired", () => {
  const { wait, pass, told } = bench();
  for (const client of [1, 2, 1]) wait(client);
  pass(LOCK_POLL_MS);
  expect(told()).toEqual(["1 tries", "2 waits", "1 tries"]);
});

test.each(["leaves", "disconnects", "stalls"])("a waiter that %s holds nobody up for long", (how) => {
  const { queues, wait, pass, told } = bench();
  wait(1);
  if (how === "stalls") pass(900);
  wait(2);
  if (how === "leaves") wait(1, 0);
  else if (how === "disconnects") queues.disconnected(1);
  else pass(100);
  expect(told().at(-1)).toBe("2 tries");
});

test.each(["leaves", "disconnects", "stalls", "gets the lock", "moves to another connection, and stalls"])(
  "past their memory, the queues refuse waiters, and each one that %s frees all of its own",
  (how) => {
    const { queues, wait, pass } = bench();
    const key = "k".repeat(50_000);
    const fill = (): number => {
      for (let client = 0; ; client++)
        try {
          wait(client, 1, key);
        } catch (error) {
          expect(error).toMatchObject({ code: "OVERLOADED" });
          return client;
        }
    };
    const taken = fill();
    expect((taken * key.length) / LOCK_QUEUES_BYTES_MAX).toBeCloseTo(1, 1);
    for (let client = 0; client < taken; client++) {
      const waiter = String(client);
      if (how === "leaves") wait(client, 0, key);
      if (how === "disconnects") queues.disconnected(client);
      if (how === "gets the lock") queues.written(key, waiter);
      if (how.startsWith("moves")) queues.wait(taken + client, { id: 0, op: "waitlock", key, waiter, waitMs: 1 });
    }
    if (how.endsWith("stalls")) pass(1_100);
    expect(fill()).toBe(taken);
  },
);

test("waiters try in the order of their tickets, in whichever order they have arrived", () => {
  for (const tickets of permutations([1, 2, 3, 4])) {
    const { queues, wait, told } = bench();
    wait(0);
    queues.written("job", "0");
    queues.wait(9, { id: 0, op: "waitlock", key: "job", waiter: "9", waitMs: LOCK_POLL_MS, ticket: 0 });
    for (const ticket of tickets)
      queues.wait(ticket, { id: 0, op: "waitlock", key: "job", waiter: String(ticket), waitMs: LOCK_POLL_MS, ticket });
    told();
    for (const holder of [9, 1, 2, 3]) {
      queues.written("job", String(holder));
      queues.written("job", null);
    }
    expect(told()).toEqual(["1 tries", "2 tries", "3 tries", "4 tries"]);
  }
});
