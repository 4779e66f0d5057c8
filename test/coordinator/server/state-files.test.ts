// What a coordinator does if it cannot write its files. The tests put a directory in the place of a
// file. Then writing fails as on a full disk, even for root.
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { CoordinatorFiles } from "../../../coordinator/server/state-files.ts";
import { readClusterFile } from "../../../shared/client/connection/cluster-file.ts";
import type { ClusterFile } from "../../../shared/model/cluster-state.ts";
import type { LocalVoterFile } from "../../../coordinator/core/election/local-voter.ts";
import type { ClusterId } from "../../../shared/model/record.ts";

let folder: string;
let file: string;
let warnings: string[];
let files: CoordinatorFiles;

beforeEach(async () => {
  folder = mkdtempSync(path.join(os.tmpdir(), "holdfast-files-"));
  file = path.join(folder, "cluster.json");
  warnings = [];
  files = await CoordinatorFiles.open(file, (text) => void warnings.push(text));
});

afterEach(async () => {
  await files.close();
  rmSync(folder, { recursive: true, force: true });
});

const content = (cluster: string, address = "127.0.0.1:5001"): ClusterFile => ({
  format: 1,
  cluster: cluster as ClusterId,
  addresses: [address],
});

/**
 * The temporary file that is written before it replaces `of`. A directory at this path makes
 * writing fail.
 */
const obstacle = (of: string): string => `${of}.${process.pid}.new`;

test("if the cluster file cannot be written, that is reported once and retried until it works", async () => {
  mkdirSync(obstacle(file));
  files.saveCluster(content("a"), true);
  files.saveCluster(content("a", "127.0.0.1:5002"));
  expect(warnings).toEqual([expect.stringMatching(/Cannot write .*cluster\.json: .*--join 127\.0\.0\.1:5001$/)]);
  rmSync(obstacle(file), { recursive: true });
  await expect.poll(() => existsSync(file)).toBe(true);
  expect(readClusterFile(file)).toEqual(content("a", "127.0.0.1:5002"));
  expect(warnings.slice(1)).toEqual([expect.stringContaining("was written")]);
});

test("C0: the file of another cluster is never replaced, and creating a cluster then fails", () => {
  writeFileSync(file, JSON.stringify(content("first")));
  expect(() => files.saveCluster(content("second"), true)).toThrow("another coordinator has just created a cluster");
  files.saveCluster(content("second"));
  expect(warnings).toHaveLength(1);
  expect(readClusterFile(file)).toEqual(content("first"));
  expect(readdirSync(folder).filter((name) => name.endsWith(".new"))).toEqual([]);
});

test("if the voter record cannot be written, that is reported, and it is written as soon as that works again", () => {
  const record: LocalVoterFile = { format: 1, seat: "coordinator:1", cluster: "a" as ClusterId };
  const voter = `${file}.voter`;
  mkdirSync(obstacle(voter));
  expect([files.saveVoter(record), files.saveVoter(record)]).toEqual([false, false]);
  expect(existsSync(voter)).toBe(false);
  rmSync(obstacle(voter), { recursive: true });
  expect(files.saveVoter(record)).toBe(true);
  expect(JSON.parse(readFileSync(voter, "utf8"))).toEqual({ ...record, checksum: expect.any(String) });
  expect(warnings).toEqual([expect.stringContaining("cannot vote"), expect.stringContaining("can vote again")]);
});

test("V5: the voter record of an earlier cluster is ignored", () => {
  const record: LocalVoterFile = { format: 1, seat: "coordinator:1", cluster: "a" as ClusterId };
  files.saveVoter(record);
  expect(files.readVoter("a" as ClusterId)).toEqual(record);
  expect(files.readVoter("b" as ClusterId)).toBeUndefined();
  expect(files.readVoter(undefined)).toBeUndefined();
});

test.each(["the next check", "the end"])("deleted files are written again at %s", async (when) => {
  const record: LocalVoterFile = { format: 1, seat: "coordinator:1", cluster: "a" as ClusterId };
  files.saveCluster(content("a"), true);
  files.saveVoter(record);
  for (const name of readdirSync(folder)) rmSync(path.join(folder, name), { recursive: true });
  if (when === "the end") await files.close();
  await expect.poll(() => existsSync(`${file}.voter`)).toBe(true);
  expect(readClusterFile(file)).toEqual(content("a"));
  const next = await CoordinatorFiles.open(file, () => {});
  // The lock is restored, too, so that no other coordinator can use this vote.
  expect(next.readVoter("a" as ClusterId)).toEqual(when === "the end" ? record : undefined);
  await next.close();
});

test("no flipped bit of a vote is believed, but a vote of 0.6.0 is, which has no checksum", () => {
  const record: LocalVoterFile = { format: 1, seat: "coordinator:1", cluster: "a" as ClusterId };
  files.saveVoter(record);
  const bytes = readFileSync(`${file}.voter`);
  for (let bit = 0; bit < 8 * bytes.length; bit++) {
    writeFileSync(`${file}.voter`, bytes.with(bit >> 3, bytes[bit >> 3]! ^ (1 << (bit % 8))), { flag: "r+" });
    expect(files.readVoter(record.cluster), `bit ${bit}`).toBeUndefined();
  }
  writeFileSync(`${file}.voter`, JSON.stringify(record));
  expect(files.readVoter(record.cluster)).toEqual(record);
});

test("a running coordinator reports a damaged file, and writes it again", async () => {
  files.saveCluster(content("a"), true);
  writeFileSync(file, readFileSync(file, "utf8").replace(":5001", ":5003"));
  await expect.poll(() => warnings).toEqual([expect.stringContaining("cluster.json is damaged")]);
  expect(readClusterFile(file)).toEqual(content("a"));
});

test("a deleted directory is not recreated", async () => {
  files.saveCluster(content("a"), true);
  rmSync(folder, { recursive: true });
  await files.close();
  expect(existsSync(folder)).toBe(false);
});
