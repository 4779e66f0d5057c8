import { describe, expect, test } from "vitest";
import { parseCursor } from "../../../../coordinator/core/scan/scan.ts";
import { Process } from "../../../simulation/world/process.ts";
import { World, type Message } from "../../../simulation/world/world.ts";
import { simulateSlots } from "../../../simulation/mutants/switches.ts";

simulateSlots(64);

const ADDRESSES = ["127.0.0.1:5001", "127.0.0.1:5002", "127.0.0.1:5003", "127.0.0.1:5004"];

function cluster(seed: number, nodes = 3, disabledRules: ReadonlySet<string> = new Set()): World {
  const world = new World(seed, { disabledRules });
  for (const address of ADDRESSES) world.addNode(address);
  world.startCoordinator();
  for (let index = 0; index < nodes; index++) {
    const added = world.ask({ op: "addnode", node: "ABCD".charAt(index), address: ADDRESSES[index] });
    expect(added).toMatchObject({ status: "ok", phase: "done" });
  }
  return world;
}

/** Sends all requests at once and waits for their answers. */
function askAll(world: World, requests: readonly Message[]): Message[] {
  const answers: Message[] = [];
  for (const request of requests) world.request(request, (answer) => answers.push(answer));
  world.runUntil(() => answers.length === requests.length);
  return answers;
}

function putAll(world: World, keys: readonly string[]): void {
  const answers = askAll(
    world,
    keys.map((key) => ({ op: "put", key, value: `value of ${key}` })),
  );
  for (const answer of answers) expect(answer).toMatchObject({ status: "ok" });
}

function numbered(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `${prefix}${index}`);
}

interface Pages {
  readonly keys: string[];
  pages: number;
}

/** Follows the cursor to the end. @param between Runs before each page but the first */
function scanAll(world: World, request: Message, between: (page: number) => void = () => undefined): Pages {
  const found: Pages = { keys: [], pages: 0 };
  let cursor: unknown;
  do {
    if (found.pages > 0) between(found.pages);
    const page = world.ask({ op: "scan", ...request, ...(cursor === undefined ? {} : { cursor }) });
    expect(page, String(page["message"])).toMatchObject({ status: "ok" });
    found.keys.push(...(page["keys"] as string[]));
    found.pages++;
    cursor = page["cursor"];
  } while (cursor !== undefined);
  return found;
}

const sorted = (keys: readonly string[]): string[] => [...keys].sort();

test("a scan of an empty cluster is one empty page", () => {
  const world = cluster(1, 1);
  expect(world.ask({ op: "scan" })).toEqual({ id: expect.any(Number) as number, status: "ok", keys: [] });
});

test("C12: a scan with a prefix gets small values with the listing, and reads large ones", () => {
  const world = cluster(1);
  const values = { "k:small": "s".repeat(2_048), "k:large": "l".repeat(2_049) };
  for (const [key, value] of Object.entries(values)) world.ask({ op: "put", key, value });
  world.runFor(1_000);
  let [requests, listings] = ["", ""];
  world.network.intercept = ({ message }) => {
    const text = JSON.stringify(message);
    if (message["ops"] ?? message["reads"]) requests += text;
    else if (text.includes('"sizes"')) listings += text;
    return undefined;
  };
  const entries = world.ask({ op: "scan", prefix: "k:", values: true })["entries"] as Message[];
  expect(Object.fromEntries(entries.map(({ key, value }) => [key, value]))).toEqual(values);
  expect(Object.keys(values).filter((key) => requests.includes(key))).toEqual(["k:large"]);
  expect(Object.values(values).filter((value) => listings.includes(value))).toEqual([values["k:small"]]);
});

test("every key appears exactly once, whatever the size of the pages", () => {
  const world = cluster(2);
  const keys = numbered("key ", 400);
  putAll(world, keys);
  for (const limit of [17, 100, 1000]) {
    const { keys: found, pages } = scanAll(world, { limit });
    expect(sorted(found)).toEqual(sorted(keys));
    expect(pages).toBeLessThanOrEqual(Math.ceil(keys.length / limit) + 1);
  }
});

test("a scan with a prefix lists all keys that begin with it, and no others", () => {
  const world = cluster(3);
  const users = ["user:", ...numbered("user:", 40), "user:é", "user:\u{1F34E}", "user:\uFF21"];
  putAll(world, [...users, ...numbered("use", 30), ...numbered("userx", 30), "v"]);
  expect(sorted(scanAll(world, { prefix: "user:", limit: 9 }).keys)).toEqual(sorted(users));
  expect(scanAll(world, { prefix: "nobody" }).keys).toEqual([]);
});

test("the order of the keys is the same with every page size, and a page is never longer than its limit", () => {
  const world = cluster(4);
  putAll(world, numbered("k", 300));
  const whole = scanAll(world, { limit: 1000 }).keys;
  expect(scanAll(world, { limit: 13 }).keys).toEqual(whole);
  expect(world.ask({ op: "scan", limit: 13 })["keys"]).toEqual(whole.slice(0, 13));
});

test("deleted keys are not listed, and a scan gets past many tombstones", () => {
  const world = cluster(5);
  const keys = numbered("gone ", 250);
  putAll(world, [...keys, "kept"]);
  askAll(
    world,
    keys.map((key) => ({ op: "delete", key })),
  );
  expect(scanAll(world, { limit: 1 }).keys).toEqual(["kept"]);
});

test("C6: if one of three nodes is dead, a scan still lists every key, and with two dead it fails", () => {
  const world = cluster(6);
  const keys = numbered("key ", 200);
  putAll(world, keys);
  world.crashNode("127.0.0.1:5002");
  expect(sorted(scanAll(world, { limit: 50 }).keys)).toEqual(sorted(keys));
  world.crashNode("127.0.0.1:5003");
  expect(world.ask({ op: "scan", timeoutMs: 3000 })).toMatchObject({
    status: "error",
    code: "NO_QUORUM",
    outcome: "failed",
  });
});

test("C6: a scan is right even if a replica was down during writes and deletes", () => {
  const world = cluster(7);
  putAll(world, numbered("old ", 60));
  world.crashNode("127.0.0.1:5003");
  putAll(world, numbered("new ", 60));
  askAll(
    world,
    numbered("old ", 30).map((key) => ({ op: "delete", key })),
  );
  world.startNode("127.0.0.1:5003");
  world.runUntil(() => world.ask({ op: "status" })["underReplicatedSlots"] === 0);
  const expected = [...numbered("new ", 60), ...numbered("old ", 60).slice(30)];
  for (const dead of ["127.0.0.1:5001", "127.0.0.1:5002"]) {
    world.crashNode(dead);
    expect(sorted(scanAll(world, { limit: 20 }).keys)).toEqual(sorted(expected));
    world.startNode(dead);
  }
});

test("a cursor is still valid after the coordinator has restarted and won a new epoch", () => {
  const world = cluster(8);
  const keys = numbered("key ", 150);
  putAll(world, keys);
  const { keys: found } = scanAll(world, { limit: 40 }, () => {
    world.crashCoordinator();
    world.startCoordinator();
    world.runUntil(() => world.coordinator?.role === "leader");
  });
  expect(sorted(found)).toEqual(sorted(keys));
});

test("a scan during writes lists every key that is never deleted exactly once", () => {
  for (const seed of [11, 12]) {
    const world = cluster(seed);
    const kept = numbered("kept ", 150);
    putAll(world, [...kept, ...numbered("coming and going ", 100)]);
    let writes = 0;
    const write = (): void => {
      const index = Math.floor(world.random() * 150);
      const change =
        world.random() < 0.5
          ? { op: "put", key: `kept ${index}`, value: `again ${++writes}` }
          : world.random() < 0.5
            ? { op: "delete", key: `coming and going ${index}` }
            : { op: "put", key: `coming and going ${index}`, value: "back" };
      world.request(change, write);
    };
    for (let client = 0; client < 20; client++) write();
    const { keys: found } = scanAll(world, { limit: 25 });
    expect(new Set(found).size, `seed ${seed}`).toBe(found.length);
    expect(sorted(found.filter((key) => key.startsWith("kept"))), `seed ${seed}`).toEqual(sorted(kept));
    expect(writes, `seed ${seed}`).toBeGreaterThan(20);
  }
});

test("M2, M4: a scan during a rebalance lists every key exactly once", () => {
  for (const seed of [21, 22]) {
    const world = cluster(seed);
    const keys = numbered("key ", 120);
    putAll(world, keys);
    const ended: Message[] = [];
    let found: Pages = { keys: [], pages: 0 };
    let scansWhileMoving = 0;
    const during = (change: Message): void => {
      ended.length = 0;
      world.request(change, (answer) => ended.push(answer));
      do {
        found = scanAll(world, { limit: 40, timeoutMs: 10_000 });
        expect(sorted(found.keys), `seed ${seed}`).toEqual(sorted(keys));
        scansWhileMoving++;
      } while (ended.length === 0);
      expect(ended[0], `seed ${seed}`).toMatchObject({ phase: "done" });
    };
    during({ op: "addnode", node: "D", address: ADDRESSES[3] });
    during({ op: "removenode", node: "A" });
    expect(scansWhileMoving).toBeGreaterThanOrEqual(2);
  }
});

test("M2: a page waits for a slot that is held, but not beyond its deadline", () => {
  const world = cluster(31);
  putAll(world, numbered("key ", 20));
  const timeoutMs = 40;
  const answers: Message[] = [];
  const ask = (): void => {
    const askedAt = world.timers.now;
    world.request({ op: "scan", limit: 5, timeoutMs }, (answer) => {
      answers.push(answer);
      if (answer["status"] !== "ok") expect(answer).toMatchObject({ code: "MOVING", outcome: "failed" });
      expect(world.timers.now - askedAt).toBeLessThan(timeoutMs + 30);
      if (!added) ask();
    });
  };
  let added = false;
  world.request({ op: "addnode", node: "D", address: ADDRESSES[3] }, () => {
    added = true;
  });
  for (let client = 0; client < 10; client++) ask();
  world.runUntil(() => added);
  expect(answers.filter(({ status }) => status === "ok").length).toBeGreaterThan(10);
});

test("if only one replica has a delete, scans and reads agree on whether the key exists", () => {
  const world = cluster(32);
  putAll(world, ["k"]);
  for (const address of ["127.0.0.1:5002", "127.0.0.1:5003"]) world.crashNode(address);
  expect(world.ask({ op: "delete", key: "k", timeoutMs: 100 })).toMatchObject({ status: "error" });
  for (const address of ["127.0.0.1:5002", "127.0.0.1:5003"]) world.startNode(address);
  world.runUntil(() => world.ask({ op: "stats" })["nodes"] === 3);
  world.runUntil(() => world.ask({ op: "scan" })["status"] === "ok");
  const listed = world.ask({ op: "scan" })["keys"];
  const read = world.ask({ op: "get", key: "k" });
  expect(listed).toEqual(read["status"] === "ok" ? ["k"] : []);
});

test("a cursor is refused if it does not come from a scan with the same prefix", () => {
  for (const text of ["", "17", "5000.3", "1.0", "1.2.other", "x.y.z", "1.99999999"]) {
    expect(() => parseCursor(text, "user:"), text).toThrow(/cursor/);
  }
  expect(parseCursor("17.40.user:1.2", "user:")).toEqual({ position: { slot: 17, key: "user:1.2" }, spread: 40 });
  const world = cluster(33, 1);
  expect(world.ask({ op: "scan", cursor: "never" })).toMatchObject({ code: "BAD_REQUEST" });
});

/**
 * B and A have a key, and its delete has only reached A. B is down for a moment. So A and C have no
 * value, and the delete may still fail.
 * @returns what a scan and a later read say
 */
function scanDuringDelete(disabledRules: readonly string[], isNewLeader: boolean): readonly unknown[] {
  const world = cluster(24, 3, new Set(disabledRules));
  const [a = "", b = "", c = ""] = ADDRESSES;
  const loseWritesTo = (...nodes: readonly string[]): void => {
    world.network.intercept = ({ to, message }) =>
      nodes.includes(to) && JSON.stringify(message).includes("list~") ? "lost" : undefined;
  };
  loseWritesTo(c);
  expect(world.ask({ op: "put", key: "list~1", value: "v" })).toMatchObject({ status: "ok" });
  loseWritesTo(b, c);
  expect(world.ask({ op: "delete", key: "list~1", timeoutMs: 100 })).toMatchObject({ outcome: "unknown" });
  world.crashNode(b);
  const changeLeader = (): void => {
    world.crashCoordinator();
    world.startCoordinator();
    world.runUntil(() => world.leader !== undefined);
  };
  if (isNewLeader) changeLeader();
  world.network.intercept = undefined;
  const { keys } = world.ask({ op: "scan", prefix: "list~" });
  world.crashNode(a);
  world.startNode(b);
  changeLeader();
  const { code, value } = world.ask({ op: "get", key: "list~1" });
  return [keys, code ?? value];
}

test.each([false, true])("C12: a key that a scan does not find stays absent (new leader: %s)", (isNewLeader) => {
  expect(scanDuringDelete([], isNewLeader)).toEqual([[], "NOT_FOUND"]);
});

test("without C12, it comes back", () => {
  expect(scanDuringDelete(["C12"], false)).toEqual([[], "v"]);
});

describe("a scan of keys with the same partition key", () => {
  const keys = Array.from({ length: 60 }, (_, index) => `list~${String(index).padStart(3, "0")}`);
  const everywhere = (key: string, index: number): string => `other ${index}${key}`;

  test("is sorted, in both directions, with every page size", () => {
    const world = cluster(20);
    putAll(world, [...keys.toReversed(), ...keys.map(everywhere), "list", "list}~"]);
    for (const limit of [1, 7, 1000]) {
      expect(scanAll(world, { prefix: "list~", limit }).keys).toEqual(keys);
      expect(scanAll(world, { prefix: "list~", limit, reverse: true, values: true }).keys).toEqual(keys.toReversed());
    }
    expect(scanAll(world, { prefix: "list~04" }).keys).toEqual(keys.slice(40, 50));
    const range = { prefix: "list~", from: "010", to: "013" };
    expect(scanAll(world, range).keys).toEqual(keys.slice(10, 13));
    expect(scanAll(world, { ...range, reverse: true, limit: 2 }).keys).toEqual(keys.slice(10, 13).toReversed());
    const entry = { key: "list~012", value: "value of list~012", version: expect.any(String) as string };
    expect(world.ask({ op: "scan", ...range, reverse: true, limit: 1, values: true })).toMatchObject({
      sorted: true,
      entries: [entry],
    });
  });

  test("takes one round for a page, also behind deletes that a quorum has", () => {
    const world = cluster(21);
    putAll(world, keys);
    for (const key of keys.slice(0, 40)) world.ask({ op: "delete", key });
    world.runFor(10_000);
    const asked: Message[] = [];
    world.network.intercept = ({ message }) => {
      for (const op of (message["ops"] ?? message["reads"] ?? []) as readonly unknown[]) asked.push({ op });
      return undefined;
    };
    const { keys: found } = world.ask({ op: "scan", prefix: "list~", limit: 10, values: true });
    expect(found).toEqual(keys.slice(40, 50));
    expect(asked.filter(({ op }) => (op as Message)["range"] !== undefined)).toHaveLength(2);
    expect(asked).toHaveLength(2);
  });

  test("is one slot to list for a watcher, too", () => {
    const world = cluster(25);
    putAll(world, keys);
    const slots = new Set<unknown>();
    world.network.intercept = ({ message }) => {
      for (const op of (message["ops"] ?? []) as readonly Message[])
        if (op["prefix"] === "list~") for (const slot of op["slots"] as readonly number[]) slots.add(slot);
      return undefined;
    };
    const found: unknown[] = [];
    const watcher = new Process("watcher", world.timers);
    watcher.start();
    world.network.connect(watcher, "127.0.0.1:7401", {
      up: (connection) => connection.send(watcher, { id: 1, op: "watch", prefix: "list~" }),
      line: (_connection, message) => found.push(...((message["changes"] ?? []) as readonly Message[])),
      down: () => undefined,
    });
    world.runUntil(() => found.length === keys.length);
    expect(slots.size).toBe(1);
  });

  test("waits if 64 others are running, and is not refused", () => {
    const world = cluster(26, 1);
    putAll(world, keys);
    const answers = askAll(
      world,
      Array.from({ length: 300 }, () => ({ op: "scan", prefix: "list~", limit: 1 })),
    );
    for (const answer of answers) expect(answer).toMatchObject({ status: "ok", keys: keys.slice(0, 1) });
  });

  test("shows a value that is due to expire until it expires, and not afterwards", () => {
    const world = cluster(22);
    for (const key of keys) world.ask({ op: "put", key, value: "v", ttlMs: 5_000 });
    const [first] = world.ask({ op: "scan", prefix: "list~", values: true })["entries"] as Message[];
    expect(first).toMatchObject({ key: "list~000", ttlMs: expect.any(Number) as number });
    world.runFor(5_000);
    expect(world.ask({ op: "scan", prefix: "list~" })).toMatchObject({ keys: [] });
  });

  test.each([
    [{ prefix: "list", reverse: true }, "need a prefix with a partition key and its ~"],
    [{ prefix: "~list", from: "a" }, "need a prefix with a partition key and its ~"],
    [{ reverse: true }, "need a prefix with a partition key and its ~"],
    [{ prefix: "list~", from: "b", to: "a" }, "from: must not come after to"],
    [{ prefix: `${"x".repeat(1_000)}~`, to: "y".repeat(100) }, "to: is longer than a key can be after this prefix"],
    [{ prefix: "list~", cursor: "7.down.list~1" }, "cursor: is from a scan in another direction"],
    [{ prefix: "list~", cursor: "7.up.list~1", reverse: true }, "cursor: is from a scan in another direction"],
    [{ prefix: "list~", cursor: "7.up.other~1" }, "must come from an earlier page of a scan with the same prefix"],
  ])("refuses %j", (request, expected) => {
    const answer = cluster(23, 1).ask({ op: "scan", ...request });
    expect(answer).toMatchObject({ code: "BAD_REQUEST", message: expect.stringContaining(expected) as string });
  });
});
