// What the ids of a client tell the leader about the order of its writes (C25).
import { expect, onTestFinished, test } from "vitest";
import { connect, type KvClient } from "../../../../../shared/client/client.ts";
import { PATIENT } from "../../../../support/patient.ts";
import { FakeServer } from "../../fake-server.ts";

async function idsSentBy(write: (kv: KvClient) => Promise<void>): Promise<string[]> {
  const server = await FakeServer.start(({ answer }) => answer({ version: "3.1" }));
  onTestFinished(() => server.stop());
  await using kv = await connect(server.address, PATIENT);
  await write(kv);
  return server.asked.flatMap(({ message }) => (message["operation"] as string | undefined) ?? []);
}

test("all writes share one name and counter, and only those of a transaction are unordered", async () => {
  const ids = await idsSentBy(async (kv) => {
    await kv.put("a", "1");
    await kv.prefix("shop:").put("a", "1");
    await kv.transaction((tx) => tx.put("a", "1"));
    await kv.atomic().put("a", "1").commit();
    await kv.putMany([["a", "1"]]);
  });
  const client = ids[0]?.split("#")[0];
  expect(ids).toEqual(["#1", "#2", "!3", "#4", "#5"].map((end) => `${client}${end}`));
});

test("a row of a bulk call that waits for capacity has a lower number than a later call", async () => {
  const ids = await idsSentBy(async (kv) => {
    const others = Array.from({ length: 4_096 }, (_, index) => `other ${index}`);
    await Promise.all([kv.deleteMany([...others, "a"], { found: false }), kv.put("a", "1")]);
  });
  expect(ids.slice(-2).map((id) => id.split("#")[1])).toEqual(["4097", "4098"]);
});
