// `follow --to` and `switchover` as processes, between two clusters in this process.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import os from "node:os";
import { fileURLToPath } from "node:url";
import { afterEach, beforeEach, expect, test } from "vitest";
import { FOLLOW_KEY } from "../../../coordinator/backup/checkpoint.ts";
import { programEnv } from "../../support/processes/node-process.ts";
import { startCluster, type TestCluster } from "../../support/test-cluster.ts";
import type { KvClient } from "../../../shared/client/client.ts";
import { openSession } from "../../../shared/client/connection/session.ts";
import type { FollowerStatus } from "../../../shared/protocol/answers/status.ts";
import { longTest } from "../../support/long.ts";
import { PATIENT } from "../../support/patient.ts";
import { slowLink } from "../../support/slow-link.ts";

const RUNTIME = fileURLToPath(new URL("../../../runtime", import.meta.url));

let first: TestCluster;
let second: TestCluster;
let source: KvClient;
let target: KvClient;
const children: ChildProcess[] = [];

beforeEach(async () => {
  [first, second] = [await startCluster(), await startCluster()];
  [source, target] = [await first.connect(PATIENT), await second.connect(PATIENT)];
});
afterEach(async () => {
  for (const child of children.splice(0)) child.kill("SIGKILL");
  await Promise.all([first.close(), second.close()]);
});

function start(command: string, from = first.addresses.join(), ...more: string[]) {
  const args = [RUNTIME, command, "--connect", from, "--to", second.addresses.join(), ...more];
  const child = spawn(process.execPath, args, { cwd: os.tmpdir(), env: programEnv() });
  children.push(child);
  const started = { child, out: "", errors: "", status: once(child, "close").then(([status]) => status as number) };
  child.stdout.on("data", (text: Buffer) => (started.out += text.toString()));
  child.stderr.on("data", (text: Buffer) => (started.errors += text.toString()));
  return started;
}

async function followers(): Promise<readonly FollowerStatus[]> {
  await using session = await openSession(first.addresses.join(), PATIENT);
  return (await session.call({ op: "status" })).followers ?? [];
}
const behindMs = async () => (await followers())[0]?.behindMs;

async function contents(kv: KvClient) {
  const found = new Map<string, unknown>();
  for await (const key of kv.scan()) {
    const entry = await kv.get(key);
    found.set(key, [entry?.isText, Buffer.from(entry?.bytes ?? []).toString("base64"), entry?.expiresAt]);
  }
  return found;
}

test("a switchover over a slow link ends with every key in the second cluster, and without a follower", async () => {
  await source.putMany(
    Array.from({ length: 100 }, (_, index) => [`page:${index}`, `"${index}"`.repeat(1_000)] as const),
  );
  await source.put("bytes", new Uint8Array([0, 255]), { ttlMs: 3_600_000 });
  for (const key of ["holdfast:switchover:1", "holdfast:applications:2999"])
    await source.put(key, "", { ttlMs: 3_600_000 });
  await source.stream("chat").add("before");
  using link = await slowLink(first.addresses.join(), 250);
  const follow = start("follow", link.address);
  await expect.poll(() => target.get(FOLLOW_KEY)).not.toBeNull();
  await source.stream("chat").add("meanwhile");
  await source.delete("page:0");
  await source.put("page:1", "changed");
  const switchover = start("switchover", link.address, "--json");
  expect(await switchover.status, switchover.errors).toBe(0);
  expect(await contents(target)).toEqual(await contents(source));
  expect(JSON.parse(switchover.out)).toMatchObject({ status: "ok", followerEnded: true });
  expect(await follow.status).toBe(0);
  const again = start("switchover");
  expect([await again.status, again.errors]).toEqual([2, expect.stringContaining("is no copy")]);
});

test("a switchover waits while the follower is stopped, and while the first cluster is written", async () => {
  await source.put("a", "1");
  const stopped = start("follow");
  await expect.poll(behindMs).toBe(0);
  expect((await target.get("a"))?.text()).toBe("1");
  stopped.child.kill();
  await stopped.status;
  await source.put("b", "2");
  const switchover = start("switchover");
  await expect.poll(() => switchover.errors).toContain("waiting for follow --to");
  await source.put("c", "3");
  await expect.poll(() => switchover.errors).toContain("stop the applications");
  start("follow");
  expect(await switchover.status, switchover.errors).toBe(0);
  expect(await contents(target)).toEqual(await contents(source));
});

test("a follower keeps its name, is behind while the second cluster is down, and still stops", async () => {
  await target.put(FOLLOW_KEY, " the name of another container");
  const follow = start("follow");
  await expect.poll(followers).toEqual([{ name: "the name of another container", behindMs: 0 }]);
  await second.stopNode("A");
  await expect.poll(behindMs).toBeGreaterThan(0); // although nothing has changed
  await source.put("a", "1");
  follow.child.kill();
  expect(await follow.status).toBe(0);
});

longTest("a value that needs longer on the link than the leader may be silent still arrives", async () => {
  await source.put("large", "x".repeat(1_000_000));
  using link = await slowLink(first.addresses.join(), 50);
  start("follow", link.address);
  await expect.poll(behindMs).toBe(0);
  expect((await target.get("large"))?.bytes.length).toBe(1_000_000);
});
