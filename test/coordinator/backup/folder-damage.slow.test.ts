// Random histories, then random damage to their folder. The oracle is the true history: a restore
// is refused, or has exactly the state of the mark that it names.
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { gzipSync } from "node:zlib";
import fc from "fast-check";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { FolderSink } from "../../../coordinator/backup/folder-sink.ts";
import { LONG } from "../../support/long.ts";
import {
  backupNames,
  BEGIN,
  histories,
  HOUR_MS,
  put,
  restored,
  type TrueMark,
  writeHistory,
} from "./backup-folders.ts";

const HISTORIES = LONG ? 30 : 6;
const DAMAGES_EACH = 5;

interface BackupFile {
  readonly name: string;
  readonly bytes: Buffer;
}

interface Target extends BackupFile {
  readonly place: number;
  readonly number: number;
  readonly shift: number;
  readonly other: BackupFile;
  readonly foreign: BackupFile;
}

type Contents = Record<string, Buffer | string | null>;
type Damage = typeof damage extends fc.Arbitrary<infer Drawn> ? Drawn : never;

interface Truth {
  /** Of the files before the damage. */
  readonly names: readonly string[];
  readonly marks: readonly TrueMark[];
  readonly foreignMarks: readonly TrueMark[];
}

let root = "";
beforeEach(() => {
  root = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-damage-"));
  vi.useFakeTimers({ toFake: ["Date"] });
});
afterEach(() => {
  vi.useRealTimers();
  fs.rmSync(root, { recursive: true, force: true });
});

const timeOf = (name: string) => Date.parse(name.slice(0, 24).replace(/T(\d\d)-(\d\d)-/, "T$1:$2:"));
const isFull = (name: string) => name.includes("whole");
const shifted = (name: string, ms: number) =>
  new Date(timeOf(name) + ms).toISOString().replaceAll(":", "-") + name.slice(24);
const changed = (bytes: Buffer, change: (copy: Buffer) => unknown) => {
  const copy = Buffer.from(bytes);
  change(copy);
  return copy;
};

/** Each returns the files that it changes: their new bytes, or null for a deleted one. */
const DAMAGES: Record<string, (target: Target) => Contents> = {
  delete: ({ name }) => ({ [name]: null }),
  empty: ({ name }) => ({ [name]: "" }),
  truncate: ({ name, bytes, place }) => ({ [name]: bytes.subarray(0, place) }),
  "truncate at a line": ({ name, bytes, place }) => ({ [name]: bytes.subarray(0, bytes.lastIndexOf(10, place) + 1) }),
  gzip: ({ name, bytes }) => ({ [name]: null, [`${name}.gz`]: gzipSync(bytes) }),
  "gzip in place": ({ name, bytes }) => ({ [name]: gzipSync(bytes) }),
  "append zeros": ({ name, bytes, number }) => ({ [name]: Buffer.concat([bytes, Buffer.alloc(number % 9_000)]) }),
  "append half a transaction": ({ name, bytes }) => ({
    [name]: `${bytes.toString()}{"key":"a","deleted":true}\n{"at":"20`,
  }),
  "append itself": ({ name, bytes }) => ({ [name]: Buffer.concat([bytes, bytes]) }),
  rename: ({ name, bytes, shift }) => ({ [name]: null, [shifted(name, shift)]: bytes }),
  duplicate: ({ name, bytes, shift }) => ({ [shifted(name, shift)]: bytes }),
  "add a foreign file": ({ foreign }) => ({ [foreign.name]: foreign.bytes }),
  "replace with a foreign file": ({ name, foreign }) => ({ [name]: foreign.bytes }),
  swap: ({ name, bytes, other }) => ({ [name]: other.bytes, [other.name]: bytes }),
  "flip a bit": ({ name, bytes, place, number }) => ({
    [name]: changed(bytes, (copy) => (copy[place] = copy.readUInt8(place) ^ (1 << (number % 8)))),
  }),
  "zero a range": ({ name, bytes, place, number }) => ({
    [name]: changed(bytes, (copy) => copy.fill(0, place, Math.min(copy.length, place + 1 + (number % 200)))),
  }),
  "remove a line": ({ name, bytes, number }) => {
    const lines = bytes.toString().split(/(?<=\n)/);
    return { [name]: lines.toSpliced(number % lines.length, 1).join("") };
  },
};
/** They can leave well-formed lines between the right marks, which only a checksum exposes. */
const NEED_CHECKSUMS = ["flip a bit", "remove a line", "swap"];
const HARMLESS = ["append zeros", "append half a transaction"];

const uniform = fc.noBias(fc.nat());
const damage = fc.record({
  kind: fc.noBias(fc.constantFrom(...Object.keys(DAMAGES))),
  file: uniform,
  place: uniform,
  number: uniform,
  shift: fc.constantFrom(-HOUR_MS - 7, -7, 7, HOUR_MS + 7),
});

function filesIn(folder: string) {
  return backupNames(folder).map((name) => ({ name, bytes: fs.readFileSync(path.join(folder, name)) }));
}

/** Writes the files with the damages into a new folder. @returns the names that were harmed */
function writeDamaged(folder: string, files: BackupFile[], foreignFiles: BackupFile[], damages: Damage[]) {
  const contents: Contents = Object.fromEntries(files.map(({ name, bytes }) => [name, bytes]));
  const harmed = [];
  for (const { kind, file, place, number, shift } of damages) {
    const { name, bytes } = files[file % files.length]!;
    const [other, foreign] = [files[number % files.length]!, foreignFiles[number % foreignFiles.length]!];
    const changes = DAMAGES[kind]!({ name, bytes, place: place % bytes.length, number, shift, other, foreign });
    Object.assign(contents, changes);
    if (!HARMLESS.includes(kind)) harmed.push(...Object.keys(changes));
  }
  fs.mkdirSync(folder);
  for (const [name, bytes] of Object.entries(contents))
    if (bytes !== null) fs.writeFileSync(path.join(folder, name), bytes);
  return harmed;
}

/**
 * The times of the files that decide a restore: from its full backup up to the moment. In a gap, or
 * after the last mark, the next full backup shows that no incremental file is missing.
 */
function neededRange({ names, marks }: Truth, at: number): [number, number] {
  const fulls = names.filter(isFull).map(timeOf);
  const nextFull = fulls.find((time) => time > at) ?? Infinity;
  const isInGap = !marks.some((mark) => mark.at >= at && mark.at < nextFull);
  return [fulls.findLast((time) => time <= at)!, isInGap ? nextFull : at];
}

async function checkRestores(folder: string, truth: Truth, harmed: readonly string[]) {
  const { marks, foreignMarks } = truth;
  const intact: TrueMark[] = [];
  for (const at of [...marks.flatMap((mark) => [mark.at, mark.at + 500]), Infinity]) {
    const { refusal, isLast, ...found } = await restored(folder, at);
    const wanted = marks.findLast((mark) => mark.at <= at)!;
    const [from, to] = neededRange(truth, at);
    if (!harmed.some((name) => timeOf(name) >= from && timeOf(name) <= to)) expect(refusal ?? found).toEqual(wanted);
    if (refusal !== undefined) continue;
    expect(found).toEqual([...marks, ...foreignMarks].find(({ cursor }) => cursor === found.cursor));
    expect(found.at).toBeLessThanOrEqual(at);
    const isOwn = marks.some(({ cursor }) => cursor === found.cursor);
    if (isOwn && found.at! < wanted.at) expect(isLast, "an older mark is called the last one").toBe(true);
    intact.push(found as TrueMark);
  }
  return intact;
}

/** A follower continues the folder, or starts a full backup. It loses no mark that was intact. */
async function checkResuming(folder: string, marks: readonly TrueMark[], intact: readonly TrueMark[]) {
  vi.setSystemTime(BEGIN + 100 * HOUR_MS);
  const sink = new FolderSink(folder, Infinity, () => {});
  try {
    const since = await sink.open();
    if (since === undefined) await sink.begin();
    await sink.write([put("new", "1")]);
    await sink.mark("2.0-5f0c2a91");
    const state = new Map(since === undefined ? [] : marks.find(({ cursor }) => cursor === since)!.state);
    expect((await restored(folder, Infinity)).state).toEqual(state.set("new", { value: "1" }));
  } finally {
    await sink.close();
  }
  for (const mark of new Map(intact.map((each) => [each.at, each])).values())
    expect(await restored(folder, mark.at)).toMatchObject(mark);
}

test("a restore from a damaged folder is exact or refused, and a follower makes the folder restorable", async () => {
  const trials = fc.array(fc.array(damage, { minLength: 1, maxLength: 2 }), {
    minLength: DAMAGES_EACH,
    maxLength: DAMAGES_EACH,
  });
  const property = fc.asyncProperty(histories, trials, async (history, damagesOfTrials) => {
    const place = fs.mkdtempSync(path.join(root, "run-"));
    const marks = await writeHistory(path.join(place, "own"), history);
    const foreignHistory = { ...history, steps: history.steps.slice(0, 4).toReversed() };
    const foreignMarks = await writeHistory(path.join(place, "foreign"), foreignHistory, {
      cluster: "0a1b2c3d",
      begin: BEGIN + 333,
    });
    const [files, foreignFiles] = [filesIn(path.join(place, "own")), filesIn(path.join(place, "foreign"))];
    const truth = { names: files.map(({ name }) => name), marks, foreignMarks };
    await checkRestores(path.join(place, "own"), truth, []);
    for (const [index, drawn] of damagesOfTrials.entries()) {
      const damages = drawn.map((each) =>
        history.oldSteps > 0 && NEED_CHECKSUMS.includes(each.kind) ? { ...each, kind: "truncate" } : each,
      );
      const folder = path.join(place, String(index));
      const harmed = writeDamaged(folder, files, foreignFiles, damages);
      try {
        await checkResuming(folder, [...marks, ...foreignMarks], await checkRestores(folder, truth, harmed));
      } catch (cause) {
        const done = `${damages.map(({ kind }) => kind).join(" and ")}: ${harmed.join(", ")}`;
        throw new Error(`${done}, of ${truth.names.join(", ")}: ${String(cause)}`, { cause });
      }
    }
    fs.rmSync(place, { recursive: true });
  });
  await fc.assert(property, { numRuns: HISTORIES, includeErrorInReport: true });
});

test("without checksums, a destroyed mark is not mistaken for a quiet time", async () => {
  const step = { changes: [], afterMs: 1_000, before: "nothing" as const };
  const marks = await writeHistory(root, { steps: [step, step, step], oldSteps: Infinity });
  const [{ name, bytes }] = filesIn(root) as [BackupFile];
  const second = bytes.indexOf("\n") + 1;
  fs.writeFileSync(path.join(root, name), bytes.fill(0, second, second + 10));
  expect((await restored(root, marks[1]!.at)).refusal).toContain("line 2 is not an entry");
});
