// Which writes a storage node accepts (N4), what its reads return (N5), and when it answers (N8).
import { describe, expect, test } from "vitest";
import { SLOTS } from "../../../shared/limits.ts";
import { KEY, NodeBench, read, SLOT, step, write, FIRST, type Message } from "../../support/node-bench.ts";

const STORED = { status: "ok", results: [{ status: "ok" }] };
const OTHER = (SLOT + 1) % SLOTS;
const ABSENT = { status: "ok", version: [0, 0], value: null, expiresAt: 0 };

function superseded(current: readonly number[]): Message {
  return { results: [{ status: "error", code: "SUPERSEDED", current }] };
}

function value(node: NodeBench): unknown {
  return node.ask([read()])[0]?.["value"];
}

describe("N4, compared with a durable version", () => {
  test("N4: a higher version is stored, and acknowledged when it is durable", () => {
    const node = NodeBench.member();
    node.ask([write([1, 5], "old")]);
    expect(node.line([write([1, 6], "new")])).toEqual([]);
    expect(node.disk.register(SLOT, KEY)?.value).toBe("old");
    expect(node.sync()).toMatchObject([STORED]);
    expect(node.disk.register(SLOT, KEY)?.value).toBe("new");
  });

  test("N4: an equal version is acknowledged at once and writes nothing", () => {
    const node = NodeBench.member();
    node.ask([write([1, 5])]);
    const { position } = node.disk;
    expect(node.line([write([1, 5])])).toMatchObject([STORED]);
    node.sync();
    expect(node.disk.position).toBe(position);
  });

  test("N4: a lower version is refused as superseded, and changes nothing", () => {
    const node = NodeBench.member();
    node.ask([write([1, 5], "kept")]);
    expect(node.line([write([1, 4], "late")])).toMatchObject([superseded([1, 5])]);
    node.sync();
    expect(value(node)).toBe("kept");
  });

  test("N4: versions are compared by epoch first", () => {
    const node = NodeBench.member();
    node.ask([write([1, 900], "old epoch")]);
    expect(node.ask([write([2, 1], "new epoch", [2, 0])], 2)).toMatchObject([{ status: "ok" }]);
    expect(node.ask([write([1, 901], "late", [2, 0])], 2)).toMatchObject([{ code: "SUPERSEDED", current: [2, 1] }]);
  });

  test("N4: a tombstone supersedes older values", () => {
    const node = NodeBench.member();
    node.ask([write([1, 5], null)]);
    expect(node.ask([write([1, 4], "late")])).toMatchObject([{ code: "SUPERSEDED", current: [1, 5] }]);
    expect(node.ask([read()])).toEqual([{ status: "ok", version: [1, 5], value: null, expiresAt: 0 }]);
  });
});

describe("N4, compared with a version that is not durable yet", () => {
  test("N4: a higher version replaces a pending one, and both are acknowledged when they are durable", () => {
    const node = NodeBench.member();
    node.line([write([1, 5], "old")]);
    expect(node.line([write([1, 6], "new")])).toEqual([]);
    expect(node.sync()).toMatchObject([STORED, STORED]);
    expect(value(node)).toBe("new");
  });

  test("N4: an equal version waits for the pending one and writes nothing", () => {
    const node = NodeBench.member();
    const { position } = node.disk;
    node.line([write([1, 5])]);
    expect(node.line([write([1, 5])])).toEqual([]);
    expect(node.sync()).toMatchObject([STORED, STORED]);
    expect(node.disk.position).toBe(position + 1);
  });

  test("N4, N8: a lower version is refused when the pending one is durable", () => {
    const node = NodeBench.member();
    node.line([write([1, 5], "kept")]);
    expect(node.line([write([1, 4], "late")])).toEqual([]);
    expect(node.sync()).toMatchObject([STORED, superseded([1, 5])]);
    expect(value(node)).toBe("kept");
  });

  test("N4: writes of one key in one line are compared in order", () => {
    const node = NodeBench.member();
    const results = node.ask([write([1, 5], "kept"), write([1, 4], "late"), write([1, 6], "last")]);
    expect(results).toMatchObject([{ status: "ok" }, { code: "SUPERSEDED", current: [1, 5] }, { status: "ok" }]);
    expect(value(node)).toBe("last");
  });

  test("N4: a write that was lost in a crash can be sent again with the same version", () => {
    const node = NodeBench.member();
    node.line([write([1, 5], "again")]);
    node.crash();
    expect(node.ask([read()])).toEqual([ABSENT]);
    expect(node.ask([write([1, 5], "again")])).toEqual([{ status: "ok" }]);
    node.crash();
    expect(value(node)).toBe("again");
  });

  test("N4: a durable write survives a crash, and still supersedes older ones", () => {
    const node = NodeBench.member();
    node.ask([write([1, 5], "kept")]);
    node.crash();
    expect(node.line([write([1, 4], "late")])).toMatchObject([superseded([1, 5])]);
    expect(value(node)).toBe("kept");
  });
});

describe("N5", () => {
  test("N5: a read returns the durable value while a newer one is pending", () => {
    const node = NodeBench.member();
    node.ask([write([1, 5], "durable")]);
    node.line([write([1, 6], "pending")]);
    expect(node.line([read()])).toMatchObject([{ results: [{ version: [1, 5], value: "durable" }] }]);
    expect(node.send({ op: "read", key: KEY })).toMatchObject([{ version: [1, 5], value: "durable" }]);
    node.sync();
    expect(value(node)).toBe("pending");
  });

  test("N5: digests and lists only have durable writes", () => {
    const node = NodeBench.member();
    node.line([write([1, 5])]);
    const digest = { op: "digest", slots: [SLOT], stamps: [FIRST] };
    const list = { op: "list", slots: [SLOT], stamps: [FIRST], limit: 10 };
    expect(node.line([digest, list])).toMatchObject([
      { results: [{ slots: [[0, 0, 0, 0, 0, [0, 0]]] }, { entries: [] }] },
    ]);
    node.sync();
    expect(node.ask([list])).toMatchObject([{ entries: [[SLOT, KEY, [1, 5], 0, 0]] }]);
  });
});

describe("N8", () => {
  test("N8: a line is answered as a whole, when all its writes are durable", () => {
    const node = NodeBench.member();
    expect(node.line([read(), write([1, 5])])).toEqual([]);
    expect(node.sync()).toMatchObject([{ results: [{ version: [0, 0] }, { status: "ok" }] }]);
  });

  test("N8: if all writes of a line are stored, the answer is one ok, and otherwise it has every result", () => {
    const node = NodeBench.member();
    node.line([write([1, 5]), write([1, 6])]);
    expect(node.sync()).toEqual([{ id: expect.any(Number) as number, status: "ok" }]);
    const answers = node.line([write([1, 6]), write([1, 4])]);
    expect(answers).toMatchObject([{ results: [{ status: "ok" }, { code: "SUPERSEDED" }] }]);
  });

  test("N8: if the results of the reads are too long for a line, the answer has only the first ones", () => {
    const node = NodeBench.member();
    node.ask([write([1, 5], "v".repeat(200 * 1024))]);
    const versionOnly = { ...read(), versionOnly: true };
    const [answer] = node.line([versionOnly, read(), read(), versionOnly]);
    expect(answer).toMatchObject({ results: [{ version: [1, 5] }, { version: [1, 5] }] });
    expect(answer?.["results"]).toHaveLength(2);
    node.ask([write([1, 6], "v".repeat(1024 * 1024))]);
    expect(node.line([read(), read()])).toMatchObject([{ results: [{ version: [1, 6] }] }]);
  });

  test("N8: requests to a slot wait until its new role is durable", () => {
    const node = NodeBench.member();
    node.line([step("drop", [1, 2])]);
    expect(node.line([read([1, 2])])).toEqual([]);
    expect(node.send({ op: "read", key: KEY })).toEqual([]);
    expect(node.sync()).toMatchObject([
      { results: [{ status: "ok" }] },
      { results: [{ code: "NOT_OWNER" }] },
      { code: "NOT_OWNER" },
    ]);
  });

  test("N8: the roles that a node reports are durable", () => {
    const node = NodeBench.member();
    node.line([step("drop", [1, 2])]);
    expect(node.line([{ op: "roles" }])).toEqual([]);
    expect(node.sync()[1]).toMatchObject({ results: [{ roles: [{ role: "none", stamp: [1, 2], slots: [SLOT] }] }] });
  });

  test("N8: lines are answered in order", () => {
    const node = NodeBench.member();
    node.line([write([1, 5])]);
    node.line([write([1, 6])]);
    node.line([write([1, 5])]);
    const ids = node.sync().map((answer) => answer["id"] as number);
    expect(ids).toHaveLength(3);
    expect(ids).toEqual(ids.toSorted((a, b) => a - b));
  });
});

test("N5: a read with versionOnly returns the durable version, or (0,0) if there is none", () => {
  const node = NodeBench.member();
  const versionOnly = { ...read(), versionOnly: true };
  expect(node.ask([versionOnly])).toEqual([{ status: "ok", version: [0, 0] }]);
  node.ask([write([1, 5], "old")]);
  node.line([write([1, 6], "new")]);
  expect(node.line([versionOnly])).toMatchObject([{ results: [{ status: "ok", version: [1, 5] }] }]);
  node.sync();
  expect(node.ask([versionOnly])).toEqual([{ status: "ok", version: [1, 6] }]);
});

describe("a request with the wrong slot for its key", () => {
  const misplaced = { ...write([1, 5]), slot: OTHER };
  const refused = { code: "BAD_REQUEST", message: `slot: the key belongs to slot ${SLOT}, not ${OTHER}` };

  test("is refused if it is a write, whether the key is absent, pending or durable in its own slot", () => {
    const node = NodeBench.member([SLOT, OTHER]);
    expect(node.ask([misplaced])).toMatchObject([refused]);
    expect(node.line([write([1, 4])])).toEqual([]);
    expect(node.line([misplaced])).toMatchObject([{ results: [refused] }]);
    node.sync();
    expect(node.ask([misplaced])).toMatchObject([refused]);
    expect(node.ask([read()])).toMatchObject([{ status: "ok", version: [1, 4] }]);
  });

  test("is refused if it is a read", () => {
    const node = NodeBench.member([SLOT, OTHER]);
    for (const versionOnly of [true, false])
      expect(node.ask([{ ...read(), slot: OTHER, versionOnly }])).toMatchObject([refused]);
  });
});
