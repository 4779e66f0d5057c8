// The last connections of a node are kept for coordinators and other nodes.
import { expect, test } from "vitest";
import { REVISION } from "../../shared/protocol/version.ts";
import { isInReserve, ReservedConnection } from "../../storage-node/connection-reserve.ts";

test.each([
  [100, 75],
  [10_000, 9_744],
])("of %i connections, clients may read on %i", (connectionsMax, usable) => {
  const at = (size: number): boolean => isInReserve({ connections: { size }, connectionsMax } as never);
  expect([at(usable), at(usable + 1)]).toEqual([false, true]);
});

test.each(["read", "reads"])("a library's hello gets no incarnation there, and its `%s` ends the connection", (op) => {
  const sent: unknown[] = [];
  const socket = { send: (line: object) => sent.push(line), close: () => sent.push("closed") };
  for (const clientId of [undefined, "library"]) {
    const connection = new ReservedConnection(socket as never);
    expect([connection.admits([{ op: "hello", clientId }]), connection.admits([{ op: "ping" }])]).toEqual([true, true]);
    connection.send({ revision: REVISION, incarnation: "i" });
    expect(
      connection.admits([
        { id: 1, op: "ping" },
        { id: 2, op },
      ]),
    ).toBe(false);
    const hello = { incarnation: clientId ? undefined : "i" };
    expect(sent.splice(0)).toMatchObject([hello, { id: 2, code: "OVERLOADED" }, "closed"]);
  }
});
