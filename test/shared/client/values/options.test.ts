import { afterAll, beforeAll, expect, test } from "vitest";
import type { KvClient } from "../../../../shared/client/client.ts";
import { PATIENT } from "../../../support/patient.ts";
import { startCluster, type TestCluster } from "../../../support/test-cluster.ts";

let cluster: TestCluster;
let kv: KvClient;

beforeAll(async () => {
  cluster = await startCluster();
  kv = await cluster.connect(PATIENT);
});
afterAll(() => cluster.close());

test.each<[string, (given: number) => Promise<unknown>]>([
  ["limit", (limit) => kv.scan({ limit }).next()],
  ["pageKeys", (pageKeys) => kv.scanPage({ pageKeys })],
  ["an increment", (by) => kv.increment("a", by)],
  ["an atomic increment", async (by) => kv.atomic().increment("a", by).commit()],
  ["waitMs", (waitMs) => kv.lock("job", { waitMs })],
])("the refusal of %s names a wrong type, or else the number", async (_name, call) => {
  await expect(call("2" as unknown as number)).rejects.toThrow(", not string;");
  await expect(call(-0.5)).rejects.toThrow(", not -0.5;");
});
