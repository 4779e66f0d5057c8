// How `up` and `down` find a running cluster, even if its files are deleted meanwhile.
import { once } from "node:events";
import fs from "node:fs";
import { connect, createServer } from "node:net";
import os from "node:os";
import path from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import {
  ControlSocket,
  endDeletedClusters,
  findRunningCluster,
  peekRunningCluster,
} from "../../../../coordinator/cli/up/control-socket.ts";

const RUNNING = { address: "127.0.0.1:7401", nodes: [] };
const IGNORED = {
  stop: () => {},
  restart: () => Promise.resolve([]),
  add: () => Promise.resolve("D"),
  deleted: () => {},
};

let directory = "";
let control: ControlSocket | undefined;
let deletions = 0;

beforeEach(async () => {
  directory = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-control-"));
  fs.mkdirSync(path.join(directory, "A"));
  fs.writeFileSync(path.join(directory, "A", "format.json"), "{}");
  deletions = 0;
  control = await ControlSocket.open(directory, {
    stop: () => {},
    restart: () => Promise.resolve([]),
    add: () => Promise.resolve("D"),
    deleted: () => {
      deletions++;
      setImmediate(() => control?.close()); // like a process that ends
    },
  });
  control?.publish(RUNNING);
});
afterEach(() => {
  control?.close();
  fs.rmSync(directory, { recursive: true, force: true });
});

test("a client that disconnects early does no harm", async () => {
  const socket = connect(path.join(directory, "control.sock")).on("error", () => {});
  await new Promise((resolve) => socket.once("readable", resolve)); // unread data: the other side gets ECONNRESET
  socket.destroy();
  expect(await findRunningCluster(directory)).toMatchObject(RUNNING);
});

test("if only the socket file is deleted, the cluster is still found", async () => {
  fs.rmSync(path.join(directory, "control.sock"));
  expect(await endDeletedClusters(directory)).toEqual([]);
  expect(await peekRunningCluster(directory)).toMatchObject(RUNNING);
  expect(deletions).toBe(0);
});

test("if the directory is deleted, the cluster ends as soon as a client connects", async () => {
  fs.rmSync(directory, { recursive: true });
  expect(await endDeletedClusters(directory)).toMatchObject([RUNNING]);
  expect(deletions).toBe(1);
  expect(await endDeletedClusters(directory)).toEqual([]);
});

test("a socket that the system does not let us use is left alone, because a cluster may run behind it", async () => {
  const other = path.join(directory, "other");
  const file = path.join(other, "control.sock");
  fs.mkdirSync(other);
  fs.symlinkSync(file, file); // like a socket of another user, but also for root: the error is ELOOP
  await expect(ControlSocket.open(other, IGNORED)).rejects.toThrow("cannot find out whether a cluster runs in");
  await expect(findRunningCluster(other)).rejects.toThrow("ELOOP");
  expect(fs.lstatSync(file).isSymbolicLink()).toBe(true);
});

test("exactly one of several supervisors replaces the socket of a killed one", async () => {
  const file = path.join(directory, "control.sock");
  fs.linkSync(file, `${file}.dead`);
  control?.close();
  fs.renameSync(`${file}.dead`, file);
  const all = await Promise.all([1, 2, 3].map(() => ControlSocket.open(directory, IGNORED)));
  const winners = all.filter((one) => one !== undefined);
  for (const one of winners) one.close();
  expect(winners).toHaveLength(1);
});

test("a supervisor of an earlier release, which has no lock, keeps its socket", async () => {
  control?.close();
  const earlier = createServer().listen(path.join(directory, "control.sock"));
  await once(earlier, "listening");
  expect(await ControlSocket.open(directory, IGNORED)).toBeUndefined();
  await once(earlier.close(), "close");
  control = await ControlSocket.open(directory, IGNORED);
  expect(control).toBeDefined();
});
