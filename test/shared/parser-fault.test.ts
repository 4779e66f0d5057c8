// If the parser of a request throws an unexpected error, only that request fails. A failed
// assertion about the state of the process still ends the process.
import { describe, expect, test } from "vitest";
import { Coordinator } from "../../coordinator/core/coordinator.ts";
import { AssertionError } from "../../shared/assert.ts";
import type { Incarnation, OwnerId } from "../../shared/model/record.ts";
import { HELLO } from "../../shared/protocol/version.ts";
import { StorageNode } from "../../storage-node/core/node.ts";
import { MemoryDisk, MemoryEngine } from "../support/engine/memory-engine.ts";

type Line = Readonly<Record<string, unknown>>;

const UUID = "00000000-0000-4000-8000-00000000000a";

function node(): (line: Line) => readonly object[] {
  const events = { durable: () => {}, failed: () => {} };
  const core = new StorageNode(new MemoryEngine(new MemoryDisk(UUID as Incarnation), events), () => 0);
  return (line) => core.handle({ type: "lines", peer: 1, lines: [line, { id: 8, op: "ping" }] });
}

function coordinator(): (line: Line) => readonly object[] {
  const options = {
    owner: UUID as OwnerId,
    address: "127.0.0.1:7401",
    clusterFile: undefined,
    join: [],
    voterFile: undefined,
    voterId: "coordinator:1",
    valueBytesMax: 100,
    http: () => undefined,
    uuid: () => UUID,
    newToken: () => ({ token: "", hash: "" }),
    random: () => 0,
    wallClock: () => 0,
  };
  const core = new Coordinator(options, 0);
  return (line) =>
    core.handle(
      [line, { id: 8, op: "ping" }].map((each) => ({ type: "line", client: 1, line: each }) as const),
      0,
    );
}

/** A request with fields that throw when they are read: one for each server's parser. */
function throwing(error: Error): Line {
  const field = {
    get(): never {
      throw error;
    },
  };
  return Object.defineProperties({ id: 7, ...HELLO }, { cluster: field, compact: field });
}

describe.each([
  ["storage node", node],
  ["coordinator", coordinator],
])("a %s", (_name, start) => {
  test("refuses the request as failed, logs why, and answers the next one", () => {
    const effects = start()(throwing(new RangeError("too deep")));
    expect(effects).toMatchObject([
      { type: "fault", text: expect.stringContaining("too deep") as string },
      { type: "answer", message: { id: 7, status: "error", code: "BAD_REQUEST", outcome: "failed" } },
      { type: "answer", message: { id: 8, status: "ok" } },
    ]);
  });

  test("ends if an assertion about its own state fails", () => {
    expect(() => start()(throwing(new AssertionError("broken")))).toThrow("broken");
  });
});
