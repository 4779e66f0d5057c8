// Runs the measurement of a large cluster with few keys. Nothing here is timed.
import os from "node:os";
import { afterEach, expect, test } from "vitest";
import { connect } from "../../../shared/client/client.ts";
import { PATIENT } from "../../support/patient.ts";
import { closeClusters } from "../../support/processes/cluster-process.ts";
import { parseFlags } from "../flags.ts";
import { keyOf } from "../load/workload.ts";
import { startHoldfast } from "../systems/holdfast-store.ts";
import { lackOfRoom } from "./disk.ts";
import { scale } from "./scale.ts";

afterEach(() => closeClusters());

test("the size is ten million keys, or one number in --keys", () => {
  expect(parseFlags(["--only", "scale"])).toMatchObject({ growth: { keys: [10_000_000] } });
  expect(parseFlags(["--only", "scale", "--keys", "500"])).toMatchObject({ growth: { keys: [500] } });
  for (const keys of ["100,200", "9"]) expect(parseFlags(["--only", "scale", "--keys", keys])).toBeTypeOf("string");
});

test("a size that does not fit on the disk is refused", () => {
  expect(lackOfRoom(os.tmpdir(), 1e15)).toMatch(/keys need [\d.]+ GB of disk, but .* has [\d.]+ GB free/);
});

test("every step reports its figures, and the checks find a key that is lost at the kill", async () => {
  const store = await startHoldfast(3);
  await using kv = await connect(store.cluster.address, PATIENT);
  const kill = store.cluster.kill.bind(store.cluster);
  store.cluster.kill = async (id, signal) => {
    await kv.delete(keyOf(7));
    return await kill(id, signal);
  };
  const figures = await scale(store, 1_000, () => {});

  const named = Object.fromEntries(figures.map((figure) => [figure.name, figure]));
  const measured = [
    "load, the second 100 keys",
    "load, the last 100 keys",
    "node A, disk after the load",
    "return after kill -9, until the node serves",
    "return after kill -9, until it has caught up",
    "full backup, time",
    "full backup, size",
    "addnode, time",
    "addnode, rate",
    ...(process.platform === "linux" ? ["node B", "the leader"] : []).map(
      (server) => `${server}, private memory at the peak of the load`,
    ),
  ];
  for (const name of measured) expect(named[name]?.value, name).toBeGreaterThan(0);
  const lost = { note: expect.stringMatching(/^999 keys, replicas differ in 0 .* 1 wrong values/), broken: true };
  expect(figures.filter(({ name }) => name.startsWith("wrong"))).toMatchObject([
    { name: "wrong after the load", value: 0 },
    { name: "wrong after the return", ...lost },
    { name: "wrong or missing in the backup", value: 1, broken: true },
    { name: "wrong after addnode", ...lost },
  ]);
});
