// Which clients a coordinator and a node accept. cluster/releases/ runs the real ones.
import { describe, expect, test } from "vitest";
import { HELLO, REVISION } from "../../../shared/protocol/version.ts";
import { World } from "../../simulation/world/world.ts";
import { NodeBench } from "../../support/node-bench.ts";
import { simulateSlots } from "../../simulation/mutants/switches.ts";

simulateSlots(64);

type Hello = Readonly<Record<string, unknown>>;

function askCoordinator(hello: Hello): unknown {
  const world = new World(7);
  world.startCoordinator();
  return world.ask({ op: "hello", ...hello });
}

function askNode(hello: Hello): unknown {
  return NodeBench.member().settle({ op: "hello", ...hello });
}

describe.each([
  ["a coordinator", askCoordinator],
  ["a node", askNode],
])("%s", (_, ask) => {
  test.each<[string, Hello]>([
    ["this release", HELLO],
    ["the previous release", { revision: REVISION - 1 }],
    ["the next release", { revision: REVISION + 1 }],
    ["0.11.0, which sends no revision", { versions: [2, 2] }],
  ])("tells its revision to a client of %s", (_release, hello) => {
    expect(ask(hello)).toMatchObject({ status: "ok", revision: REVISION });
  });

  test.each<[string, Hello]>([
    ["is older than the previous release", { ...HELLO, revision: REVISION - 2 }],
    ["does not know that values expire", { versions: [1, 1], compact: true }],
  ])("refuses a client that %s, and says to upgrade the client", (_what, hello) => {
    const message: unknown = expect.stringContaining("upgrade the client");
    expect(ask(hello)).toMatchObject({ code: "BAD_REQUEST", message, final: true });
  });
});
