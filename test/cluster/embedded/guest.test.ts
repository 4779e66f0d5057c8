// An embedded store is a guest in its process: what it leaves alone, and when the process ends.
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { newAppToken } from "../../../shared/net/auth.ts";
import { LONG, longTest } from "../../support/long.ts";
import { killProcess } from "../../support/processes/node-process.ts";
import { useOwnFolders } from "../../support/processes/own-folder.ts";
import { runApplication, startApplication } from "./applications.ts";

useOwnFolders();

const APP_TOKEN = newAppToken().token;

test("it adds only a listener for `exit` to its process, which ends by itself after the last operation", async () => {
  const output = await runApplication(
    `import { realpathSync } from "node:fs";
     import { createRequire } from "node:module";
     import net from "node:net";
     import v8 from "node:v8";
     const state = () => ({
       listeners: process.eventNames().filter((name) => name !== "exit").map((name) => [String(name), process.listenerCount(name)]),
       flags: v8.cachedDataVersionTag(),
       environment: { ...process.env },
       globals: Reflect.ownKeys(globalThis).map(String).filter((name) => !/lmdb|holdfast|undici/.test(name)),
     });
     const before = JSON.stringify(state());
     const exitListeners = process.listenerCount("exit");
     const sockets = [];
     const { listen } = net.Server.prototype;
     net.Server.prototype.listen = function (where, ...rest) {
       const file = where.path.replace(/^\\/proc\\/self\\/fd\\/\\d+/, (link) => realpathSync(link));
       sockets.push(file.replace(/^\\0holdfast-.*/, "abstract").replace(/.*\\/data\\//, "").replace(/-held-[^.]+/, " record").replace(/-\\w+/, "-claim"));
       return listen.call(this, where, ...rest);
     };
     net.Socket.prototype.connect = () => sockets.push("a connection");
     const kv = await open();
     await kv.lock("held");
     for await (const _ of kv.watch()) break;
     const loaded = Object.keys(createRequire(import.meta.url).cache);
     const heavy = loaded.filter((file) => /node_modules.(fastify|pino|prom-client|commander|ajv)\\b/.test(file));
     const isSame = JSON.stringify(state()) === before || [before, state()];
     const added = process.listenerCount("exit") - exitListeners;
     const named = sockets.filter((name) => name !== "abstract");
     // Nothing awaits these, and the client is never closed.
     kv.put("a", "1").then(() => kv.get("a")).then((entry) => {
       console.log(JSON.stringify({ value: entry.text(), isSame, added, named, heavy }));
     });`,
    ["env", `HOLDFAST_TOKEN=${APP_TOKEN}`, "HOLDFAST_CONNECT=not an address"],
  );
  expect(JSON.parse(output)).toEqual({
    value: "1",
    isSame: true,
    added: 1,
    named: ["up", "up/A"].flatMap((at) => ["lock-claim", "lock", "lock record"].map((name) => `${at}/${name}.sock`)),
    heavy: [],
  });
});

test("a process ends as soon as its last watch has", async () => {
  const output = await runApplication(
    `import timers from "node:timers";
     // A periodic check closes an unused link after 10 s. Without it, such a link would stay for ever.
     const { setInterval: start } = timers;
     timers.setInterval = (run, ms) => start(run, ms < 500 ? ms : 3_600_000);
     const kv = await open();
     await kv.put("a", "1");
     await new Promise((resolve) => setTimeout(resolve, 10));
     for await (const _ of kv.watch()) break;
     (await kv.live()).close();
     process.on("exit", () => console.log("ended"));`,
    ["timeout", "60"],
  );
  expect(output).toBe("ended");
});

test("a watch keeps its process alive, another process is refused, and a killed one blocks nothing", async () => {
  const first = startApplication(
    `const kv = await open();
     await kv.put("a", "1");
     process.on("beforeExit", () => console.error("it was about to end"));
     for await (const { key } of kv.watch()) console.log(key);`,
  );
  await first.ready;
  const second = startApplication(
    `console.log(await open({ timeoutMs: 1 }).catch(({ code, message }) => code + " " + message));
     console.log((await (await open()).get("a")).text());`,
  );
  expect((await second.ready).line).toMatch(
    /^LOCKED another process .*has opened .*data\. .*shared: true.*`npx holdfast up`/,
  );
  expect(await killProcess(first)).toMatchObject({ signal: "SIGKILL", stderr: "" });
  expect(await second.ended).toMatchObject({ code: 0, stdout: expect.stringMatching(/\n1\n$/) });
});

if (LONG)
  test.each([
    ["a live copy", "const it = await kv.live(); const end = () => it.close();"],
    [
      "a stream's reader",
      'const it = kv.stream("s").read(); it[Symbol.asyncIterator]().next(); const end = () => it.close();',
    ],
    [
      "a wait for a lock",
      'const held = await kv.lock("l"); kv.lock("l", { waitMs: 60_000 }); const end = () => held.release();',
    ],
    [
      "a BullMQ worker",
      `const { Worker } = await import(new URL("node_modules/holdfast/node_modules/bullmq/dist/cjs/index.js", import.meta.url));
     const { bullmqBackend } = await import("holdfast/bullmq");
     const it = new Worker("q", async () => {}, { connection: {} }, bullmqBackend(kv)); const end = () => it.close();`,
    ],
  ])("%s keeps its process alive until it ends", async (_what, code) => {
    const ending = 'setTimeout(() => (console.log("alive"), end()), 3_000).unref();';
    expect(await runApplication(`const kv = await open(); ${code} ${ending}`)).toBe("alive");
  });

longTest("the process lives through a stop of several seconds, as in a debugger", async () => {
  const application = startApplication(
    `const kv = await open();
     let isOver = false;
     process.on("SIGCONT", () => setTimeout(() => (isOver = true), 500));
     console.log("ready");
     let last;
     for (let count = 1; !isOver; count++) if ((last = await kv.increment("count")).value !== count) throw last;
     console.log(last.version);`,
  );
  await application.ready;
  application.child.kill("SIGSTOP");
  await sleep(6_000);
  application.child.kill("SIGCONT");
  expect(await application.ended).toMatchObject({ code: 0, stdout: expect.stringMatching(/^ready\n1\./) });
});

longTest("many opens and closes leak no descriptors, threads, timers or memory", async () => {
  const output = await runApplication(
    `import fs from "node:fs";
     import { createHook } from "node:async_hooks";
     const timers = new Set();
     createHook({ init: (id, type) => type === "Timeout" && timers.add(id), destroy: (id) => timers.delete(id) }).enable();
     const cycles = async (count) => {
       for (let round = 0; round < count; round++) {
         const kv = await open();
         await Promise.all([kv.increment("a"), kv.live(), kv.atomic().put("b", "1").put("c", "1").commit()]);
         await kv.get("a");
         await kv.close();
       }
       await new Promise((resolve) => setTimeout(resolve, 1_000));
       await new Promise(setImmediate);
       gc();
       gc(); // waits until the first one has freed its buffers, which it does in the background
       const [descriptors, threads] = ["fd", "task"].map((name) => fs.readdirSync("/proc/self/" + name).length);
       const maps = fs.readFileSync("/proc/self/maps", "utf8").includes(".mdb");
       const { heapUsed, arrayBuffers } = process.memoryUsage();
       return { counts: { descriptors, threads, timers: timers.size, maps }, bytes: heapUsed + arrayBuffers };
     };
     console.log(JSON.stringify([await cycles(10), await cycles(30)]));`,
    ["sh", "-c", 'exec "$0" --expose-gc "$@"'],
  );
  const [before, after] = JSON.parse(output) as { counts: object; bytes: number }[];
  expect(after?.counts).toEqual({ ...before?.counts, timers: 0, maps: false });
  // A store that is still referenced takes 8 MB.
  expect(Number(after?.bytes) - Number(before?.bytes)).toBeLessThan(8e6);
});

test("the store does not keep the large text from which a value was cut", async () => {
  const output = await runApplication(
    `const kv = await open();
     const usedBytes = () => (gc(), process.memoryUsage().heapUsed);
     const before = usedBytes();
     for (let n = 0; n < 100; n++) {
       const value = (n + "x".repeat(500_000)).slice(0, 40);
       await kv.delete("key" + n); // the leader caches the key from now on
       await (n % 2 === 0 ? kv.put("key" + n, value) : kv.atomic().put("key" + n, value).commit());
     }
     console.log(usedBytes() - before);`,
    ["sh", "-c", 'exec "$0" --expose-gc "$@"'],
  );
  expect(Number(output)).toBeLessThan(15e6);
});

longTest("a worker thread can open a store, unless another thread has", async () => {
  const output = await runApplication(
    `import { once } from "node:events";
     import { isMainThread, parentPort, Worker, workerData } from "node:worker_threads";
     const inWorker = async (options) => {
       const worker = new Worker(new URL(import.meta.url), { workerData: options });
       worker.on("message", console.log);
       await once(worker, "exit");
     };
     if (isMainThread) {
       await inWorker();
       const kv = await open();
       await inWorker({ timeoutMs: 100 });
       console.log((await kv.increment("count")).value);
     } else {
       const counted = open(workerData).then((kv) => kv.increment("count"));
       parentPort.postMessage(await counted.then(({ value }) => value, ({ code }) => code));
     }`,
  );
  expect(output.split("\n")).toEqual(["1", "LOCKED", "2"]);
});

test("the workers of node:cluster do not share the lock of a directory", async () => {
  const output = await runApplication(
    `import cluster from "node:cluster";
     import { once } from "node:events";
     if (cluster.isPrimary) {
       const workers = [];
       while (workers.length < 2) {
         workers.push(cluster.fork());
         console.log((await once(workers.at(-1), "message"))[0]);
       }
       for (const worker of workers) worker.kill();
     } else {
       const { lockDirectory } = await import("./node_modules/holdfast/dist/shared/process/directory-lock.js");
       process.send(await lockDirectory(".").then(() => "locked", () => "refused"));
     }`,
  );
  expect(output).toBe("locked\nrefused");
});

test("scans, watches and readers work where the built-in prototypes are frozen", async () => {
  const output = await runApplication(
    `const kv = await open();
     await kv.put("a", "1");
     await kv.stream("feed").add("hi");
     for await (const key of kv.scan({ prefix: "a" })) console.log(key);
     for await (const { entry } of kv.watch({ prefix: "a" })) if (entry) break;
     for await (const { value } of kv.stream("feed").read({ after: 0, wait: false })) console.log(value);`,
    ["env", "NODE_OPTIONS=--frozen-intrinsics --no-warnings"],
  );
  expect(output).toBe("a\nhi");
});
