// A copied data directory becomes a part of a new cluster, and keeps its contents.
import { cp, readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { decodeState, encodeState } from "../../../../shared/model/cluster-state.ts";
import type { ClusterId, NodeId, OwnerId } from "../../../../shared/model/record.ts";
import { moveToCluster } from "../../../../storage-node/engine/directory/copied-data.ts";
import { FORMAT_FILE } from "../../../../storage-node/engine/directory/format-file.ts";
import { ENGINE_LIMITS } from "../../../../storage-node/engine/engine.ts";
import { emptySummary } from "../../../../storage-node/engine/slot-summary.ts";
import { Table } from "../../../../storage-node/engine/table/table.ts";
import { SLOT, value, write } from "../../../contract/engine-fixtures.ts";
import { DiskHarness, removeDirectory, temporaryDirectory } from "../../../support/engine/harness.ts";
import { stateWith } from "../../../support/states.ts";

const OLD = "11111111-1111-4111-8111-111111111111" as ClusterId;
const NEW = "22222222-2222-4222-8222-222222222222" as ClusterId;

let directory: string;
let copy: string;

beforeEach(async () => {
  directory = await temporaryDirectory();
  copy = await temporaryDirectory();
});
afterEach(async () => {
  await removeDirectory(directory);
  await removeDirectory(copy);
});

test("a copy keeps its data, and all nodes of the copy agree on the new ids", async () => {
  const original = await DiskHarness.open({ directory });
  const { incarnation } = original.engine.recovered.identity;
  const known = decodeState(stateWith(1));
  const state = encodeState({ ...known, members: known.members.map((member) => ({ ...member, incarnation })) });
  await original.settled(
    original.engine.append([
      { type: "identity", identity: { incarnation, cluster: OLD, id: "A" as NodeId, seed: 1 } },
      { type: "promise", epoch: 4, owner: "o" as OwnerId },
      { type: "accept", ballot: [4, 2], state },
      write("apple", value(1)),
      write("pear", value(2, null)),
    ]),
  );
  await original.compact();
  await original.settled(original.engine.append([write("plum", value(3))]));
  await cp(directory, copy, { recursive: true, filter: (name) => !name.endsWith(".sock") });
  await moveToCluster(copy, NEW);
  await moveToCluster(copy, NEW); // it may have been interrupted
  const copied = await DiskHarness.open({ directory: copy });
  const { identity, voter } = copied.engine.recovered;
  expect(identity).toMatchObject({ cluster: NEW, id: "A", seed: 1 });
  expect(identity.incarnation).not.toBe(incarnation);
  expect(JSON.parse(await readFile(join(copy, FORMAT_FILE), "utf8"))).toMatchObject({
    incarnation: identity.incarnation,
  });
  expect(voter).toMatchObject({ promised: 4, ballot: [4, 2] });
  const { cluster, members } = decodeState(voter?.state ?? "");
  expect(cluster).toBe(NEW);
  expect(members.map((member) => member.incarnation)).toEqual([identity.incarnation]);
  expect(copied.engine.list(SLOT, undefined, 9).map(({ key, record }) => [key, record.value])).toEqual([
    ["apple", "value 1"],
    ["pear", null],
    ["plum", "value 3"],
  ]);
  await copied.close();
  expect(original.engine.recovered.identity.incarnation).toBe(incarnation);
  await original.close();
});

test("a copy whose parts do not fit together is refused, and stays as it is", async () => {
  const harness = await DiskHarness.open({ directory });
  await harness.settled(harness.engine.append([write("apple", value(1))]));
  await harness.compact();
  await harness.close();
  const table = Table.open(join(directory, "table"), ENGINE_LIMITS);
  await table.commit({ summaries: [[SLOT, { ...emptySummary(), keys: 2 }]] });
  await table.close();
  const before = await readFile(join(directory, FORMAT_FILE), "utf8");
  await expect(moveToCluster(directory, NEW)).rejects.toThrow("changed while it was copied");
  expect(await readFile(join(directory, FORMAT_FILE), "utf8")).toBe(before);
});
