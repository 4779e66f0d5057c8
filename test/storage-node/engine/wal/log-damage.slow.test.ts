// Recovery from a log that was cut at any place, or has any byte changed. Records before the damage
// are never lost or changed.
//
// - Damage at the very end comes from a power cut. That part is cut off, and reported.
// - If complete batches follow the damage, acknowledged writes may be lost, so the log has a gap.
import { beforeAll, describe, expect, test } from "vitest";
import type { WalRecord } from "../../../../storage-node/engine/engine.ts";
import { openDiskEngine } from "../../../../storage-node/engine/disk-engine.ts";
import { readLog, type Recovered } from "../../../../storage-node/engine/wal/recovery.ts";
import { readBatch } from "../../../../storage-node/engine/wal/format.ts";
import { SimulatedFiles } from "../../../support/engine/files.ts";
import { removeDirectory, Reports, SMALL_LIMITS, temporaryDirectory } from "../../../support/engine/harness.ts";
import { randomRecord, recordsOf } from "../../../support/engine/model.ts";
import { seededRandom } from "../../../support/random.ts";

/** A segment of the log. */
interface Written {
  readonly path: string;
  readonly bytes: Buffer;
  /** `position`: the number of records before the batch. */
  readonly batches: readonly { readonly at: number; readonly end: number; readonly position: number }[];
  readonly end: number;
}

let directory: string;
let records: WalRecord[];
let segments: Written[];

function batchesOf(path: string, bytes: Buffer): Written {
  const number = Number(path.slice(-10));
  const batches: { at: number; end: number; position: number }[] = [];
  let at = 0;
  for (;;) {
    const found = readBatch(bytes, at, number);
    if (found.kind !== "batch") break;
    batches.push({ at, end: found.next, position: found.header.position });
    at = found.next;
  }
  return { path, bytes, batches, end: at };
}

beforeAll(async () => {
  directory = await temporaryDirectory();
  const files = new SimulatedFiles(1);
  const reports = new Reports();
  const limits = { ...SMALL_LIMITS, segmentBytesFirst: 1024, segmentBytesMax: 2048, batchBytesMax: 512 };
  const engine = await openDiskEngine({ directory, files, events: reports.events, limits });
  const random = seededRandom(5);
  records = [];
  while (records.length < 60) {
    const record = randomRecord(random, records.length + 1);
    if (record.type !== "write" || (typeof record.record.value === "string" && record.record.value.length < 40)) {
      records.push(record);
      await reports.settled(engine.append([record]));
    }
  }
  const disk = files.killed();
  await engine.crash();
  await removeDirectory(directory);
  segments = disk
    .paths()
    .filter((path) => path.includes("log-"))
    .map((path) => batchesOf(path, disk.bytes(path)));
});

/** Runs the recovery on a log with these segments. */
async function replay(
  contents: ReadonlyMap<string, Buffer>,
): Promise<Recovered & { replayed: WalRecord[]; said: string[] }> {
  const files = new SimulatedFiles(1);
  for (const [path, bytes] of contents) files.put(path, bytes);
  const replayed: WalRecord[] = [];
  const from = { applied: 0, batch: 0, position: 0 };
  const take = (payload: Buffer): void => void replayed.push(...recordsOf(payload));
  const said: string[] = [];
  let nowMs = 0;
  const now = (): number => (nowMs += 600); // the time that each segment takes
  const recovered = await readLog({ files, directory, from, replay: take, log: (message) => said.push(message), now });
  return { ...recovered, replayed, said };
}

function whole(): Map<string, Buffer> {
  return new Map(segments.map(({ path, bytes }) => [path, bytes]));
}

/** The segment with the last batch. */
function lastUsed(): Written {
  const used = segments.filter(({ batches }) => batches.length > 0).at(-1);
  if (!used) throw new Error("the log has no batches");
  return used;
}

/** The result if these records are lost. Each batch has one. */
function without(from: number, count: number): object {
  return { gaps: [{ from, to: from + count }], replayed: records.toSpliced(from, count), position: records.length };
}

describe("recovery", () => {
  test("an undamaged log is replayed completely", async () => {
    expect(segments.filter(({ batches }) => batches.length > 0).length).toBeGreaterThan(2);
    const recovered = await replay(whole());
    expect(recovered.replayed).toEqual(records);
    expect(recovered.said[0]).toMatch(/^replaying the log: 2 of \d+ segments, \d+ records$/);
    expect(recovered).toMatchObject({
      tailCut: false,
      gaps: [],
      position: records.length,
      records: records.length,
      batch: records.length,
    });
  });

  test("if the last segment was cut at any byte, all batches before the cut are replayed, and the damage is reported", async () => {
    const last = lastUsed();
    for (let length = 0; length < last.end + 32; length++) {
      const recovered = await replay(whole().set(last.path, last.bytes.subarray(0, length)));
      const lost = last.batches.filter(({ end }) => end > length);
      expect(recovered.replayed, `cut at ${length}`).toEqual(records.slice(0, lost[0]?.position ?? records.length));
      expect(recovered, `cut at ${length}`).toMatchObject({ tailCut: true, gaps: [] });
    }
  });

  test("a changed byte in the last batch cuts that batch off, and one in an earlier batch is a gap", async () => {
    const last = lastUsed();
    for (let at = 0; at < last.end + 32; at++) {
      const bytes = Buffer.from(last.bytes);
      bytes[at] = (bytes[at] ?? 0) ^ (1 << (at % 8));
      const hit = last.batches.findIndex(({ end }) => at < end);
      const damaged = replay(whole().set(last.path, bytes));
      if (hit >= 0 && hit < last.batches.length - 1) {
        expect(await damaged, `byte ${at}`).toMatchObject(without(last.batches[hit]!.position, 1));
        continue;
      }
      const recovered = await damaged;
      expect(recovered.replayed, `byte ${at}`).toEqual(
        records.slice(0, hit < 0 ? records.length : last.batches[hit]?.position),
      );
      expect(recovered, `byte ${at}`).toMatchObject({ tailCut: true, gaps: [] });
    }
  });

  test("a changed byte in the first segment is a gap, because later segments follow", async () => {
    const [first] = segments;
    if (!first) throw new Error("the log has no segments");
    for (let at = 0; at < first.end + 32; at++) {
      const bytes = Buffer.from(first.bytes);
      bytes[at] = (bytes[at] ?? 0) ^ 0x55;
      const damaged = replay(whole().set(first.path, bytes));
      const hit = first.batches.find(({ end }) => at < end);
      if (hit) expect(await damaged, `byte ${at}`).toMatchObject(without(hit.position, 1));
      // Only the terminator is damaged. Nothing is missing, because the next segment has the next
      // batch.
      else expect(await damaged, `byte ${at}`).toMatchObject({ replayed: records, gaps: [] });
    }
  });

  test("a missing segment is a gap", async () => {
    const middle = segments[1];
    if (!middle) throw new Error("the log has only one segment");
    const rest = whole();
    rest.delete(middle.path);
    expect(await replay(rest)).toMatchObject(without(middle.batches[0]!.position, middle.batches.length));
  });

  test("old batches in a reused file are never replayed", async () => {
    const [first] = segments;
    const last = lastUsed();
    if (!first) throw new Error("the log has no segments");
    const reused = Buffer.concat([last.bytes.subarray(0, last.end + 32), first.bytes.subarray(0, first.end + 32)]);
    const recovered = await replay(whole().set(last.path, reused));
    expect(recovered.replayed).toEqual(records);
    expect(recovered.tailCut).toBe(false);
  });

  test("if an earlier recovery has cut a segment off, and later segments follow, that is not an error", async () => {
    const last = lastUsed();
    const cut = last.batches.at(-1);
    if (!cut) throw new Error("the segment has batches");
    const torn = Buffer.from(last.bytes);
    torn.fill(0xaa, cut.at + 40);
    const files = new SimulatedFiles(2);
    const place = await temporaryDirectory();
    try {
      const moved = (path: string): string => path.replace(directory, place);
      const reports = new Reports();
      const fresh = await openDiskEngine({ directory: place, files, events: reports.events, limits: SMALL_LIMITS });
      await fresh.crash();
      const disk = files.killed();
      for (const { path, bytes } of segments) disk.put(moved(path), path === last.path ? torn : bytes);
      for (let round = 1; round <= 3; round++) {
        const again = await openDiskEngine({
          directory: place,
          files: disk,
          events: reports.events,
          limits: SMALL_LIMITS,
        });
        expect(again.position, `round ${round}`).toBe(cut.position + round - 1);
        // Reported until a checkpoint has deleted the damaged segment.
        expect(again.tailCut, `round ${round}`).toBe(true);
        await reports.settled(again.append([{ type: "fence", group: 0, epoch: round }]));
        if (round === 3) await again.checkpoint();
        await again.close();
      }
      const healed = await openDiskEngine({
        directory: place,
        files: disk,
        events: reports.events,
        limits: SMALL_LIMITS,
      });
      expect(healed.tailCut).toBe(false);
      await healed.close();
    } finally {
      await removeDirectory(place);
    }
  });
});
