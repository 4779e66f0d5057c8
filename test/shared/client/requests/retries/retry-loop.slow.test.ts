import { expect, test } from "vitest";
import { connect } from "../../../../../shared/client/client.ts";
import { PATIENT } from "../../../../support/patient.ts";
import { until } from "../../../../support/polling.ts";
import { FakeServer } from "../../fake-server.ts";

test.each(["CONDITION_FAILED", "OUT_OF_BOUNDS", "NOT_FOUND"] as const)(
  "C3: a refused write is not retried after a later call was answered with %s",
  async (code) => {
    const server = await FakeServer.start(({ message, refuse }) => {
      if (message.op === "put") refuse("OVERLOADED");
    });
    try {
      await using kv = await connect(server.address, PATIENT);
      const refused = kv.put("a", "1").catch((error: unknown) => error);
      const later = {
        CONDITION_FAILED: () => kv.delete("a", { ifValue: "1" }),
        OUT_OF_BOUNDS: () => kv.atomic().increment("a", -1, { min: 0 }).commit(),
        NOT_FOUND: () => kv.get("a"),
      }
        [code]()
        .catch(() => {});
      await until("both calls to arrive", () => server.asked.length >= 2);
      // This outlasts the backoff of the put, which then waits only for the later call.
      await expect(kv.delete("b", { timeoutMs: 300 })).rejects.toThrow("in time");
      server.asked[1]!.refuse(code);
      await later;
      expect(await refused).toMatchObject({ code: "OVERLOADED" });
      expect(server.of("put")).toHaveLength(1);
    } finally {
      await server.stop();
    }
  },
);
