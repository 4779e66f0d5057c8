// A worker thread is terminated while one of its writes is in the thread pool. strace suspends that
// write, until the test ends strace.
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { afterEach, expect, test } from "vitest";
import { segmentName } from "../../../storage-node/engine/wal/segments.ts";
import { until } from "../../support/polling.ts";
import type { NodeProcess } from "../../support/processes/node-process.ts";
import { folder, useOwnFolders } from "../../support/processes/own-folder.ts";
import { runtime } from "../up/commands.ts";
import { runApplication, startApplication } from "./applications.ts";

/** Only root may attach to any process. */
const asRoot = test.skipIf(process.getuid?.() !== 0);

const KEYS = `const keys = Array.from({ length: 100 }, (_, number) => "order:" + number);`;
const TRY_OPEN = `await open({ timeoutMs: 100 }).then(() => "opened", (error) => error.code)`;
const SUCCESSOR = `${KEYS}
  const kv = await open();
  const found = await kv.getMany(keys);
  await kv.close();
  console.log(found.filter(({ value }) => value?.text() === "paid").length);`;

const WRITES = {
  // Each `open` adds a file to the log, and a few of those start a checkpoint.
  table: { call: "fdatasync", file: "data.mdb", code: "for (;; kv = await open()) await kv.close();" },
  log: { call: "pwrite64", file: "/log-", code: `for (;;) await kv.put("large", "x".repeat(500_000));` },
};

/** Lets the suspended write continue. */
let resume = async (): Promise<void> => {};

useOwnFolders();
afterEach(() => resume());

/** Resolves when the thread has closed its sockets. */
async function terminateDuring(write: keyof typeof WRITES): Promise<NodeProcess> {
  const { call, file, code } = WRITES[write];
  const application = startApplication(`${KEYS}
    import fs from "node:fs";
    import { setTimeout as sleep } from "node:timers/promises";
    import { isMainThread, Worker } from "node:worker_threads";
    const until = async (isTrue) => { while (!isTrue()) await sleep(10); };
    setInterval(() => {}, 1000);
    if (isMainThread) {
      const worker = new Worker(new URL(import.meta.url));
      await until(() => fs.existsSync("terminate"));
      void worker.terminate();
      await until(() => fs.existsSync("open"));
      console.error(${TRY_OPEN});
    } else {
      let kv = await open();
      await Promise.all(keys.map((key) => kv.put(key, "paid")));
      console.log(fs.readlinkSync("/proc/thread-self"));
      await until(() => fs.existsSync("write"));
      ${code}
    }`);
  const [pid, , worker] = (await application.ready).line.split("/");
  const pool = fs.readdirSync(`/proc/${pid}/task`).filter((thread) => thread !== pid && thread !== worker);
  const logs = Array.from({ length: 9 }, (_, index) => segmentName(index + 1));
  const files = ["table/data.mdb", ...logs].map((name) => path.join(folder, "data/up/A", name));
  const only = files.filter((name) => name.includes(file)).flatMap((name) => ["-P", name]);
  const delay = ["-e", `trace=${call}`, "-e", `inject=${call}:delay_enter=600s`];
  const strace = spawn("strace", [...only, ...delay, "-p", pool.join()]);
  const ended = once(strace, "close");
  resume = async () => {
    strace.kill("SIGKILL");
    await ended;
  };
  let trace = "";
  strace.stderr.on("data", (text) => (trace += String(text)));
  await until("strace", () => trace.split("attached").length > pool.length);
  fs.writeFileSync(path.join(folder, "write"), "");
  await until("the write", () => trace.includes(`${call}(`));
  fs.writeFileSync(path.join(folder, "terminate"), "");
  await until("the end of the sockets", () => !allNames().join().includes(".sock"));
  return application;
}

function allNames(): string[] {
  return fs.readdirSync(path.join(folder, "data"), { recursive: true, encoding: "utf8" });
}

async function expectIntact(): Promise<void> {
  expect(await runtime(["verify", "data"])).toMatchObject({ status: 0 });
  expect(allNames().join()).not.toContain("lock-");
}

asRoot.each(["table", "log"] as const)("no successor starts during a thread's last write to the %s", async (write) => {
  const application = await terminateDuring(write);
  expect(await runApplication(`console.log(${TRY_OPEN});`)).toBe("LOCKED");
  fs.writeFileSync(path.join(folder, "open"), "");
  await expect.poll(application.said).toBe("LOCKED\n");
  await resume();
  expect(await runApplication(SUCCESSOR)).toBe("100");
  await expectIntact();
});

asRoot("a successor that cannot see the thread reads its last commit", async () => {
  await terminateDuring("table");
  // In another pid namespace, a record names no live thread, which is the same as no record.
  for (const name of allNames()) if (name.includes("lock-thread")) fs.rmSync(path.join(folder, "data", name));
  const { child, ended } = startApplication(SUCCESSOR);
  await until("LMDB in the successor", () => fs.readFileSync(`/proc/${child.pid}/maps`, "utf8").includes("data.mdb"));
  await resume();
  expect(await ended).toMatchObject({ stdout: "100\n", stderr: "" });
  await expectIntact();
});
